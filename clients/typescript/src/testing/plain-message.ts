// Completes a plain message as the database would, so that a consumer's test needs no producer.

import { isUtf8 } from "node:buffer";
import { randomUUID } from "node:crypto";
import { parse } from "../consumer/json.js";
import { type Message, toArguments } from "../message.js";
import type { EnqueuedMessage } from "./enqueued-message.js";

export type PlainMessage = Omit<Message, "destination"> & { destination?: string | undefined };

/** The characters that SQS accepts. */
const SENDABLE = /^[\t\n\r -\uFFFD\u{10000}-\u{10FFFF}]*$/u;

export function asEnqueued(message: PlainMessage): EnqueuedMessage {
  const row = toArguments({ ...message, destination: message.destination ?? "test" }, undefined);
  const headers: EnqueuedMessage["headers"] = { ...row.headers };
  const bytes = row.payload_base64 === undefined ? undefined : Buffer.from(row.payload_base64, "base64");
  const isBinary = bytes !== undefined && ("content_transfer_encoding" in headers || !staysText(bytes, row.content_type));
  if (isBinary) headers.content_transfer_encoding = "base64";

  return {
    id: "1",
    messageId: row.message_id?.toLowerCase() ?? randomUUID(),
    destination: row.destination,
    messageType: row.message_type,
    payload: message.payload,
    body: bytes ?? Buffer.from(row.payload ?? "", headers.content_transfer_encoding === "base64" ? "base64" : "utf8"),
    messageGroup: row.message_group ?? null,
    headers,
    availableAt: message.availableAt ?? null,
    correlationId: row.correlation_id ?? null,
    contentType: row.content_type ?? (isBinary ? "application/octet-stream" : "application/json"),
    traceparent: row.traceparent ?? null,
    tracestate: row.tracestate ?? null,
  };
}

/** The rules are those of `outbox.encode_bytes`. */
function staysText(bytes: Buffer, contentType: string | undefined): boolean {
  const text = bytes.toString();
  const isTextType = contentType === undefined ? parse(text) !== undefined : /^text\/|[/+](json|xml) *(;|$)/i.test(contentType);
  return isTextType && isUtf8(bytes) && SENDABLE.test(text) && !text.startsWith("\\x");
}
