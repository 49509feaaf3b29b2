// Loads AWS's SDK, which is optional. Bundlers accept a missing package only if it is imported directly in a `try`.

import { SetupError } from "./errors.js";

export async function loadSqs() {
  try {
    return await import("@aws-sdk/client-sqs");
  } catch (error) {
    throw explain(error, "install @aws-sdk/client-sqs");
  }
}

export async function loadS3() {
  try {
    return await import("@aws-sdk/client-s3");
  } catch (error) {
    throw explain(error, "install @aws-sdk/client-s3 to read bodies from S3");
  }
}

function explain(cause: unknown, advice: string): unknown {
  return (cause as NodeJS.ErrnoException).code?.endsWith("MODULE_NOT_FOUND") ? new SetupError(advice, { cause }) : cause;
}
