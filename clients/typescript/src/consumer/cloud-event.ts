// Tells the relay's CloudEvents envelope from a producer's own event, and opens it. contributing/packages.md has the rules.

import { asObject, asString, type JsonObject, parse, rawMembers } from "./json.js";
import type { Contents } from "./transport.js";

const CONTENT_TYPE = "application/cloudevents+json";
const DEFAULT_SOURCE_PREFIX = "/outbox/";
const TIME = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{6}Z$/;

/** The fields that the relay writes before the data, in its order. */
const FIELDS = [
  "specversion",
  "id",
  "source",
  "type",
  "datacontenttype",
  "time",
  "traceparent",
  "tracestate",
  "correlationid",
  "partitionkey",
];

/** Fields, and the message attributes that they stand for. */
const ATTRIBUTES = {
  id: "message_id",
  type: "message_type",
  correlationid: "correlation_id",
  traceparent: "traceparent",
  tracestate: "tracestate",
};

/** Opens the relay's envelope. A producer's own event stays whole, and is read only if the message has lost its attributes. */
export function readCloudEvent(sent: Contents): Contents {
  const event = sent.body.includes('"specversion"') ? asObject(parse(sent.body)) : undefined;
  if (typeof event?.specversion !== "string" || typeof event.id !== "string") return sent;
  const isOurs = !sent.isFromBus && isEnvelope(event, sent);
  if (!isOurs && sent.attributes.message_id !== undefined) return sent;

  const attributes = { ...sent.attributes };
  for (const [field, attribute] of Object.entries(ATTRIBUTES)) {
    const value = asString(event[field]);
    if (value !== undefined) attributes[attribute] ??= value;
  }
  const messageGroup = asString(event.partitionkey);
  if (!isOurs) return { body: sent.body, attributes, messageGroup };

  attributes.content_type = asString(event.datacontenttype) ?? "application/json";
  if ("data_base64" in event) attributes.content_transfer_encoding = "base64";
  return { body: payload(event, sent.body, attributes.content_transfer_encoding === "base64"), attributes, messageGroup };
}

function isEnvelope(event: JsonObject, { body, attributes }: Contents): boolean {
  const expected = { content_type: CONTENT_TYPE, message_id: event.id, message_type: event.type };
  if (Object.entries(expected).some(([name, value]) => (attributes[name] ?? value) !== value)) return false;
  const [data, ...others] = Object.keys(event).filter((name) => !(FIELDS.includes(name) && typeof event[name] === "string"));
  if (others.length > 0 || (data !== "data" && data !== "data_base64")) return false;
  // Every real event has a source, so this is a shortened envelope unless its producer declared it.
  if (typeof event.source !== "string") return attributes.content_type === undefined;
  if (event.source.startsWith(DEFAULT_SOURCE_PREFIX)) return true;
  // A forwarder that drops the attributes may also reformat the JSON.
  return TIME.test(asString(event.time) ?? "") && (attributes.message_id === undefined || hasTheRelaysLayout(body));
}

function hasTheRelaysLayout(body: string): boolean {
  const members = rawMembers(body);
  const fields = FIELDS.filter((name) => members.has(name)).map((name) => `"${name}":${members.get(name)?.trim()},`);
  return body.startsWith(`{${fields.join("")}"data`);
}

function payload(envelope: JsonObject, body: string, isBase64: boolean): string {
  const field = "data_base64" in envelope ? "data_base64" : "data";
  const text = asString(envelope[field]);
  if (text !== undefined && (isBase64 || isQuoted(text, asString(envelope.datacontenttype)))) return text;
  return rawMembers(body).get(field) ?? "";
}

/** Whether the relay would have put this payload into a JSON string. */
function isQuoted(text: string, contentType: string | undefined): boolean {
  return contentType === undefined ? parse(text) === undefined : !/^[^/;]*\/([^;]*\+)?json\s*(;|$)/i.test(contentType);
}
