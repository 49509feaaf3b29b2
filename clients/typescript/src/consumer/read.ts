import type { AwsClient } from "../aws-client.js";
import { UnreadableMessageError } from "../errors.js";
import { UUID } from "../message-id.js";
import { inboxId } from "../source.js";
import { readCloudEvent } from "./cloud-event.js";
import { asObject, asString, type JsonObject, parsePayload } from "./json.js";
import { fetchBody } from "./pointer.js";
import { isBusEvent, unwrapRecord } from "./transport.js";

export interface ReadOptions {
  /** The bucket of the destination's `claim_check`. Without it, a message whose body is in S3 is unreadable. */
  bucket?: string | undefined;
  /** The `S3Client` for that bucket. The default is one with the SDK's default settings. */
  s3?: AwsClient | undefined;
}

export interface ReceivedMessage {
  /** The same in every copy of the message, unlike the id that SQS gives it. */
  messageId: string;
  /** The name of the outbox that it came from, if the relay serves many. */
  source: string | undefined;
  /** The id by which to drop duplicates. Two sources may use the same `messageId`, so it is derived from both. */
  inboxId: string;
  messageType: string | undefined;
  messageGroup: string | undefined;
  /** The headers and the relay's own attributes, such as `correlation_id`, `content_type` and `traceparent`. */
  attributes: Record<string, string>;
  /** The payload's bytes. */
  body: Buffer;
  text(): string;
  /** An integer beyond `Number.MAX_SAFE_INTEGER` becomes a string, so that it keeps its digits. */
  json<T = unknown>(): T;
}

/**
 * Reads a message from an SQS record of Lambda, a message of `ReceiveMessage` or sqs-consumer, an SNS record of Lambda, or an
 * EventBridge event. It may fetch the body from S3, so call it before you open a transaction.
 */
export async function readMessage(record: object, { bucket, s3 }: ReadOptions = {}): Promise<ReceivedMessage> {
  if (Array.isArray(record)) {
    throw new UnreadableMessageError("no_message_id", "pass one record at a time, or use readEvents for the batch of a Custom Event Bus");
  }
  const fields: JsonObject = asObject(record) ?? {};
  const sent = unwrapRecord(fields);
  const size = sent.attributes.ExtendedPayloadSize;
  if (size !== undefined) sent.body = await fetchBody(sent.body, size, bucket, s3);
  const contents = readCloudEvent(sent);
  const { attributes } = contents;
  const messageId = messageIdIn(attributes);
  // In a detail alone, every key is the payload's.
  const ofSqs = isBusEvent(fields) ? undefined : asObject(fields.attributes ?? fields.Attributes);
  const isBase64 = attributes.content_transfer_encoding === "base64";
  const body = decode(contents.body, isBase64 ? "base64" : "utf8");
  // These two describe the transport, and would be wrong on a message that the consumer enqueues with the same headers.
  delete attributes.ExtendedPayloadSize;
  if (isBase64) delete attributes.content_transfer_encoding;

  return {
    messageId,
    source: attributes.outbox_source,
    inboxId: inboxId(attributes.outbox_source, messageId),
    messageType: attributes.message_type,
    messageGroup: contents.messageGroup ?? asString(ofSqs?.MessageGroupId),
    attributes,
    body,
    text: () => body.toString(),
    json<T>() {
      const value = parsePayload(body.toString());
      if (value === undefined) throw new UnreadableMessageError("body", "the message's body is not JSON");
      return value as T;
    },
  };
}

/**
 * Reads what an event bus gives to Lambda, in order: one event, or an array from a Custom Event Bus. It throws when it reaches an
 * unreadable event. Let every error end the function, or the batch counts as delivered.
 */
export async function* readEvents(event: object): AsyncIterable<ReceivedMessage> {
  for (const each of busEventsIn(event)) yield await readMessage(each);
}

export function busEventsIn(event: object, expected = "EventBridge events"): object[] {
  const events: object[] = Array.isArray(event) ? event : [event];
  if (!events.every((it) => isBusEvent(asObject(it) ?? {}))) {
    throw new TypeError(`expected ${expected}: check the function's trigger, and that the subscriber's transformer is RAW`);
  }
  return events;
}

function decode(text: string, encoding: "base64" | "utf8"): Buffer {
  const bytes = Buffer.from(text, encoding);
  // Buffer skips or replaces whatever it can't decode.
  if (bytes.toString(encoding) !== text) throw new UnreadableMessageError("body", `the message's body is not valid ${encoding}`);
  return bytes;
}

export function messageIdIn({ message_id: messageId }: Record<string, string>): string {
  if (messageId === undefined) {
    throw new UnreadableMessageError(
      "no_message_id",
      'the record has no message_id: pass one record at a time, and if you poll, request the message attributes "All". ' +
        `On a bus, the destination's detail must be "wrapped" or "payload_with_id", and a rule's input path must keep the whole detail`,
    );
  }
  // A forwarder may write a UUID without hyphens, as a URN or in braces.
  const uuid = messageId.replace(/^(\w{8})(\w{4})(\w{4})(\w{4})(\w{12})$/, "$1-$2-$3-$4-$5").replace(/^urn:uuid:|^\{(.*)\}$/, "$1");
  if (!UUID.test(uuid)) {
    throw new UnreadableMessageError("message_id_not_uuid", "the message_id is not a UUID: check whether another sender uses this queue");
  }
  return uuid.toLowerCase();
}
