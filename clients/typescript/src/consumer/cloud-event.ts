// Opens the envelope of a destination with `"envelope": "cloudevents"`.

import { asObject, asString, parse, rawMembers } from "./json.js";
import type { Contents } from "./transport.js";

/** The message attribute for each field of the event. */
const ATTRIBUTES = {
  id: "message_id",
  type: "message_type",
  correlationid: "correlation_id",
  traceparent: "traceparent",
  tracestate: "tracestate",
};

/** Undefined if the body is not the relay's envelope. */
export function openCloudEvent({ body, attributes }: Contents): (Contents & { messageGroup: string | undefined }) | undefined {
  const event = body.includes('"specversion"') ? asObject(parse(body)) : undefined;
  if (typeof event?.specversion !== "string" || typeof event.id !== "string") return undefined;
  // A CloudEvent with another id is the producer's own payload.
  if (attributes.message_id !== undefined && attributes.message_id !== event.id) return undefined;

  const contentType = asString(event.datacontenttype) ?? "application/json";
  const opened: Record<string, string> = { ...attributes, content_type: contentType };
  for (const [field, attribute] of Object.entries(ATTRIBUTES)) {
    const value = asString(event[field]);
    if (value !== undefined) opened[attribute] ??= value;
  }
  const messageGroup = asString(event.partitionkey);
  if (typeof event.data_base64 === "string") {
    return { body: event.data_base64, attributes: { ...opened, content_transfer_encoding: "base64" }, messageGroup };
  }
  const isJson = /[/+]json\s*(;|$)/i.test(contentType) && opened.content_transfer_encoding !== "base64";
  const data = typeof event.data === "string" && !isJson ? event.data : rawMembers(body).get("data");
  return { body: data ?? "", attributes: opened, messageGroup };
}
