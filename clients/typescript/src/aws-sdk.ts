// Loads AWS's SDK, which is optional.

import { explain, exportsOf } from "./optional.js";

export async function loadSqs() {
  try {
    return exportsOf(await import("@aws-sdk/client-sqs"), "SendMessageCommand");
  } catch (error) {
    throw explain(error, "install @aws-sdk/client-sqs");
  }
}

export async function loadS3() {
  try {
    return exportsOf(await import("@aws-sdk/client-s3"), "GetObjectCommand");
  } catch (error) {
    throw explain(error, "install @aws-sdk/client-s3 to read bodies from S3");
  }
}
