// Fetches a body that the relay has stored in S3.

import { isUtf8 } from "node:buffer";
import type { AwsClient } from "../aws-client.js";
import { UnreadableMessageError } from "../errors.js";
import { loadS3 } from "../optional.js";
import { asObject, asString, parse } from "./json.js";

let defaultClient: AwsClient | undefined;

/** Anyone who may send to the queue can name any bucket in a pointer. So the body is read only from the consumer's own. */
export async function fetchBody(pointer: string, size: string, bucket: string | undefined, s3: AwsClient | undefined): Promise<string> {
  const parsed = parse(pointer);
  const place = Array.isArray(parsed) && parsed.length === 2 && typeof parsed[0] === "string" ? asObject(parsed[1]) : undefined;
  const key = asString(place?.s3Key);
  if (key === undefined || typeof place?.s3BucketName !== "string" || !/^\d{1,19}$/.test(size)) {
    throw new UnreadableMessageError("malformed_pointer", "the message has ExtendedPayloadSize, but its body is not an S3 pointer");
  }
  if (!bucket) throw new UnreadableMessageError("body_in_s3", "the message's body is in S3: pass the option bucket to Inbox or readMessage");
  if (place.s3BucketName !== bucket) throw new UnreadableMessageError("body_in_s3", `the body is in another bucket than ${bucket}`);

  const sdk = await loadS3();
  if (!s3) defaultClient ??= new sdk.S3Client();
  const object = await (s3 ?? defaultClient)?.send(new sdk.GetObjectCommand({ Bucket: bucket, Key: key }));
  const bytes = await (object as { Body: { transformToByteArray(): Promise<Uint8Array> } }).Body.transformToByteArray();
  if (bytes.length !== Number(size)) {
    throw new UnreadableMessageError("body_in_s3", "the S3 object's size differs from ExtendedPayloadSize: was it overwritten?");
  }
  if (!isUtf8(bytes)) throw new UnreadableMessageError("body", "the S3 object is not UTF-8: was it overwritten?");
  return Buffer.from(bytes).toString();
}
