// A message, and its conversion to the arguments of the SQL functions. The database checks the limits.

import { types } from "node:util";
import { MessageRefusedError } from "./errors.js";
import { UUID } from "./message-id.js";
import type { TraceContext } from "./trace.js";

export interface Message {
  /** The name of a destination in the relay's settings. */
  destination: string;
  /** For example `order.placed.v1`. */
  messageType: string;
  /** A string is sent as it is, and bytes arrive as the same bytes. Anything else becomes JSON, with a `bigint` as a string. */
  payload: unknown;
  /** On FIFO targets, the messages of a group are sent in order. */
  messageGroup?: string | number | bigint | null | undefined;
  /** A UUID, usually from `messageIdFor`. The default is a new one. */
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

export type Arguments = ReturnType<typeof toArguments>;

/** The result has the keys that `outbox.enqueue_many` reads. `index` is the message's place in such a call. */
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

function refuse(field: string, problem: string): never {
  throw new MessageRefusedError(`${field} ${problem}`, field);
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

export function bytesOf(payload: unknown): Buffer | undefined {
  if (ArrayBuffer.isView(payload)) return Buffer.from(payload.buffer, payload.byteOffset, payload.byteLength);
  return types.isAnyArrayBuffer(payload) ? Buffer.from(payload) : undefined;
}

function payloadText(payload: unknown): string {
  if (typeof payload === "string") return text("payload", payload);
  if (payload === undefined) refuse("payload", "is missing");
  const json = toJson(payload);
  // Only a payload that became JSON is free of cycles, and safe to search.
  if (json === undefined ? isThenable(payload) : holdsThenable(payload))
    refuse("payload", "is or contains a promise: add the missing await");
  if (json === undefined) refuse("payload", "can't be turned into JSON: it is circular or a function, or its toJSON fails");
  if (json === "null" && payload !== null) refuse("payload", "must not be NaN, Infinity or an invalid Date");
  if (json === "{}" && kindOf(payload) !== "Object") refuse("payload", `would be empty as JSON, because its type is ${kindOf(payload)}`);
  return json;
}

/** The queries of Prisma and other libraries are not real Promises. */
function isThenable(value: unknown): boolean {
  return typeof (value as PromiseLike<unknown> | null)?.then === "function";
}

/** Searches the values that `JSON.stringify` visits. */
function holdsThenable(value: unknown): boolean {
  if (typeof value !== "object" || value === null) return false;
  if (isThenable(value)) return true;
  const shown: unknown = "toJSON" in value && typeof value.toJSON === "function" ? value.toJSON() : value;
  return typeof shown === "object" && shown !== null && (isThenable(shown) || Object.values(shown).some(holdsThenable));
}

/** For example "Object", "Map" or "Promise". */
function kindOf(value: unknown): string {
  return Object.prototype.toString.call(value).slice("[object ".length, -1);
}

export function toJson(value: unknown): string | undefined {
  try {
    return JSON.stringify(value);
  } catch {
    // A replacer is much slower, so only values that need one get it.
    return toJsonWithBigints(value);
  }
}

function toJsonWithBigints(value: unknown): string | undefined {
  try {
    return JSON.stringify(value, (_, member) => (typeof member === "bigint" ? String(member) : member));
  } catch {
    return undefined;
  }
}
