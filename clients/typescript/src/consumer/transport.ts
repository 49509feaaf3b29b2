// Finds the body and the attributes that the relay sent, whichever AWS services have wrapped them since.

import { isUint8Array } from "node:util/types";
import { UnreadableMessageError } from "../errors.js";
import { asObject, asString, type JsonObject, parse, rawMembers, withoutMember } from "./json.js";

/** The key that `"detail": "payload_with_id"` adds to a payload. */
const ADDED_KEY = "_outbox";

export interface Contents {
  body: string;
  attributes: Record<string, string>;
  messageGroup?: string | undefined;
  isFromBus?: boolean;
}

export function unwrapRecord(record: JsonObject): Contents {
  const notification = asObject(record.Sns);
  let contents: Contents;
  if (isBusEvent(record)) contents = { body: JSON.stringify(record), attributes: {} };
  else if (notification) contents = fromNotification(notification);
  else contents = fromSqs(record);

  // With a message_id, the body is the relay's own, even if it looks like a wrapper.
  if (contents.attributes.message_id === undefined) {
    const wrapper = asObject(parse(contents.body));
    if (wrapper?.Type === "Notification" && !isDetail(wrapper)) contents = fromNotification(wrapper);
  }
  if (contents.attributes.message_id === undefined) contents = fromBusEvent(contents.body) ?? contents;
  return contents;
}

/** Whether a bus delivered this, whole or cut down to its detail. */
export function isBusEvent(record: JsonObject): boolean {
  return "detail-type" in record || isDetail(record);
}

/** Whether this is an event's detail alone, as a rule with the input path `$.detail` delivers it. */
function isDetail(record: JsonObject): boolean {
  const isWrapped = Object.keys(record).length === 2 && "metadata" in record && "data" in record;
  return asObject(isWrapped ? record.metadata : record[ADDED_KEY])?.message_id !== undefined;
}

/** Lambda's records have names in lower case, and those of ReceiveMessage in upper case. */
function fromSqs(record: JsonObject): Contents {
  const entries = entriesOf(record.messageAttributes ?? record.MessageAttributes);
  if (!entries) throw new UnreadableMessageError("body", "the record's message attributes are malformed");
  const attributes = entries.flatMap(([name, attribute]) => {
    const value = asString(attribute.stringValue ?? attribute.StringValue) ?? binaryText(attribute.binaryValue ?? attribute.BinaryValue);
    return value === undefined ? [] : [[name, value]];
  });
  const body = record.Body ?? record.body;
  // A record with neither is no SQS record at all, which is reported as a missing message id.
  if (typeof body !== "string" && (body !== undefined || attributes.length > 0)) {
    throw new UnreadableMessageError("body", "the record's body is not a string: read the message before any middleware parses it");
  }
  return { body: body ?? "", attributes: Object.fromEntries(attributes) };
}

function fromNotification(notification: JsonObject): Contents {
  // A Binary value is in base64. It stays so unless it is text.
  const value = ({ Type, Value }: JsonObject): unknown => (Type === "Binary" ? (binaryText(Value) ?? Value) : Value);
  const attributes = entriesOf(notification.MessageAttributes)?.map(([name, attribute]) => [name, value(attribute)]);
  if (typeof notification.Message !== "string" || !attributes?.every(([, value]) => typeof value === "string")) {
    throw new UnreadableMessageError(
      "malformed_notification",
      "malformed SNS notification: Message and every Value in MessageAttributes must be strings",
    );
  }
  return { body: notification.Message, attributes: Object.fromEntries(attributes) };
}

/** The text in a Binary attribute, if it is one. The SDK gives bytes, and Lambda base64. */
function binaryText(value: unknown): string | undefined {
  if (isUint8Array(value)) return binaryText(Buffer.from(value).toString("base64"));
  if (typeof value !== "string") return undefined;
  const text = Buffer.from(value, "base64").toString();
  // Buffer skips or replaces whatever it can't decode.
  return Buffer.from(text).toString("base64") === value ? text : undefined;
}

/** Undefined if the attributes are malformed. */
function entriesOf(attributes: unknown): [string, JsonObject][] | undefined {
  const object = asObject(attributes ?? {});
  const entries = object && Object.entries(object).filter(([, attribute]) => attribute !== undefined);
  return entries?.every((entry): entry is [string, JsonObject] => asObject(entry[1]) !== undefined) ? entries : undefined;
}

function fromBusEvent(body: string): Contents | undefined {
  const event = asObject(parse(body));
  if (!event) return undefined;
  const isWhole = !isDetail(event);
  if (isWhole && !("detail-type" in event && asObject(event.detail))) return undefined;
  const detailJson = isWhole ? (rawMembers(body).get("detail") ?? "").trim() : body;
  const detail = rawMembers(detailJson);
  // The added key comes first, because a payload may have its own "metadata" and "data".
  const metadata = detail.get(ADDED_KEY) ?? detail.get("metadata");
  const data = detail.has(ADDED_KEY) ? withoutMember(detailJson, ADDED_KEY) : detail.get("data");
  if (data === undefined || !metadata?.trimStart().startsWith("{")) return undefined;
  // A number keeps its digits. The data is an object, or a string of base64.
  const text = (json: string): string => (json.trimStart().startsWith('"') ? JSON.parse(json) : json.trim());
  const attributes = [...rawMembers(metadata)].map(([name, value]) => [name, text(value)]);
  return { body: detail.has(ADDED_KEY) ? data : text(data), attributes: Object.fromEntries(attributes), isFromBus: true };
}
