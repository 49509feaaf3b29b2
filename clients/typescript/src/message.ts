// A message, and its conversion to the arguments of the SQL functions. The database checks the limits.

import { types } from "node:util";
import { MessageRefusedError } from "./errors.js";
import { UUID } from "./message-id.js";
import { bytesOf, isThenable, kindOf, refuse, toJson } from "./payload.js";

export interface Message<Type extends string = string, Payload = unknown> {
  /** The name of a destination in the relay's settings. */
  destination: string;
  /** For example `order.placed.v1`. */
  messageType: Type;
  /** A string is sent as it is, and bytes arrive as the same bytes. Anything else becomes JSON, with a `bigint` as a string. */
  payload: Payload;
  /** On FIFO targets, the messages of a group are sent in order. */
  messageGroup?: string | number | bigint | null | undefined;
  /** A UUID, for an event that you may enqueue twice. See `messageIdFor`. The default is a new one. */
  messageId?: string | null | undefined;
  /** Up to eight, sent as message attributes. */
  headers?: Record<string, string | number | undefined> | null | undefined;
  /** The earliest time to send it. */
  availableAt?: Date | null | undefined;
  /** Your own reference, which `outbox list` can search for. */
  correlationId?: string | number | bigint | null | undefined;
  /** The default is `application/json`, or `application/octet-stream` for bytes that are not JSON. */
  contentType?: string | null | undefined;
  /** The default is the active OpenTelemetry span. */
  traceparent?: string | null | undefined;
  tracestate?: string | null | undefined;
}

/** `Events` is the map from message type to payload type. It is `unknown` for an outbox that has none. */
export type TypeIn<Events> = unknown extends Events ? string : keyof Events & string;

export type PayloadIn<Events, Type> = unknown extends Events ? unknown : Events[Type & keyof Events];

/** A message of any type in the map, with that type's payload. */
export type MessageOf<Events> = { [Type in TypeIn<Events>]: Message<Type, PayloadIn<Events, Type>> }[TypeIn<Events>];

export const FIELDS = new Set<string>([
  "destination",
  "messageType",
  "payload",
  "messageGroup",
  "messageId",
  "headers",
  "availableAt",
  "correlationId",
  "contentType",
  "traceparent",
  "tracestate",
] satisfies (keyof Message)[]);

export type TraceContext = Pick<Message, "traceparent" | "tracestate">;
export type Arguments = ReturnType<typeof toArguments>;

/** The keys are those that `outbox.enqueue_many` reads, in the order of enqueue.sql. `index` is the message's place in such a call. */
export function toArguments(message: Message, activeTrace: TraceContext | undefined, index?: number) {
  if (typeof message !== "object" || message === null || Array.isArray(message) || isThenable(message)) {
    const place = index === undefined ? "the message" : `messages[${index}]`;
    throw new MessageRefusedError(`not enqueued: ${place} must be an object with destination, messageType and payload`);
  }
  try {
    return convert(message, activeTrace);
  } catch (error) {
    if (!(error instanceof MessageRefusedError)) throw error;
    const place = index === undefined ? "" : `messages[${index}].`;
    throw new MessageRefusedError(`not enqueued: ${place}${error.message}`, error.field);
  }
}

function convert(message: Message, activeTrace: TraceContext | undefined) {
  for (const field of Object.keys(message)) {
    if (!FIELDS.has(field)) refuse(field, `is unknown; allowed: ${[...FIELDS].join(", ")}`);
  }
  const bytes = bytesOf(message.payload);
  const trace = message.traceparent == null ? activeTrace : message;
  return {
    destination: text("destination", message.destination),
    message_type: text("messageType", message.messageType),
    payload: bytes ? undefined : payloadText(message.payload),
    payload_base64: bytes?.toString("base64"),
    message_group: optional(textOrNumber, "messageGroup", message.messageGroup),
    message_id: optional(uuid, "messageId", message.messageId),
    headers: optional(headers, "headers", message.headers),
    available_at: optional(time, "availableAt", message.availableAt),
    correlation_id: optional(textOrNumber, "correlationId", message.correlationId),
    traceparent: optional(text, "traceparent", trace?.traceparent),
    tracestate: optional(text, "tracestate", trace?.tracestate),
    content_type: optional(text, "contentType", message.contentType),
  };
}

function optional<T>(read: (field: string, value: unknown) => T, field: string, value: unknown): T | undefined {
  return value == null ? undefined : read(field, value);
}

export function text(field: string, value: unknown): string {
  if (typeof value !== "string") refuse(field, "must be a string");
  // Postgres can't store these, and some drivers would silently cut or replace them.
  if (value.includes("\0") || !value.isWellFormed()) refuse(field, "must not contain NUL or half of a surrogate pair");
  return value;
}

function textOrNumber(field: string, value: unknown): string {
  if (typeof value === "bigint" || Number.isFinite(value)) return String(value);
  if (typeof value !== "string") refuse(field, "must be a string or a number");
  return text(field, value);
}

export function uuid(field: string, value: unknown): string {
  if (typeof value !== "string" || !UUID.test(value)) refuse(field, "must be a UUID; messageIdFor derives one from your own key");
  return value;
}

export function time(field: string, value: unknown): string {
  if (!types.isDate(value) || Number.isNaN(value.getTime())) refuse(field, "must be a valid Date");
  // Postgres can't read other years in this format.
  if (value.getUTCFullYear() < 1 || value.getUTCFullYear() > 9999) refuse(field, "must be in the years 1 to 9999");
  return value.toISOString();
}

function headers(field: string, value: unknown): object | undefined {
  if (kindOf(value) !== "Object") refuse(field, "must be a plain object");
  const entries = Object.entries(value as object).filter(([, header]) => header !== undefined);
  for (const [name, header] of entries) {
    text(field, name);
    if (typeof header === "string") text(field, header);
    else if (!Number.isFinite(header)) refuse(field, "must have only strings and numbers as values");
  }
  return entries.length > 0 ? Object.fromEntries(entries) : undefined;
}

function payloadText(payload: unknown): string {
  if (payload === undefined) refuse("payload", "is missing");
  return typeof payload === "string" ? text("payload", payload) : toJson(payload);
}
