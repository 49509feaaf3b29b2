// Reads and sets the active OpenTelemetry span without importing OpenTelemetry.
//
// Every copy of @opentelemetry/api 1.x shares its state under these two symbols. So this also works in a bundle, and when a
// Lambda layer brings the SDK.

import type { JsonObject } from "./consumer/json.js";
import type { ReceivedMessage } from "./consumer/read.js";
import { isBusEvent } from "./consumer/transport.js";
import type { TraceContext } from "./message.js";

const API = Symbol.for("opentelemetry.js.api.1");
const SPAN = Symbol.for("OpenTelemetry Context Key SPAN");
const TRACEPARENT = /^(?!ff)([0-9a-f]{2})-(?!0{32})([0-9a-f]{32})-(?!0{16})([0-9a-f]{16})-([0-9a-f]{2})(-.*)?$/;
const KIND_CONSUMER = 4;
const STATUS_ERROR = 2;
const SPAN_METHODS = "setAttribute setAttributes addEvent addLink addLinks setStatus updateName recordException end".split(" ");

type SpanContext = { traceId: string; spanId: string; traceFlags: number; isRemote?: boolean; traceState?: { serialize(): string } };
type Span = {
  spanContext(): SpanContext;
  setAttribute(name: string, value: string): unknown;
  setStatus(status: { code: number }): unknown;
  end(): void;
};
type Context = { getValue(key: symbol): Span | undefined; setValue(key: symbol, span: Span): Context };
type Api = {
  context?: { active(): Context; with<T>(context: Context, work: () => T): T };
  trace?: { getTracer(name: string): { startSpan(name: string, options: object, context: Context): Span } };
};

/** The W3C trace context of the active span, if there is one. */
export function activeTrace(): TraceContext | undefined {
  const api: Api | undefined = Reflect.get(globalThis, API);
  const span = api?.context?.active().getValue(SPAN)?.spanContext();
  // A tracer that is switched off makes spans whose ids are all zeros.
  if (!span || /^0+$/.test(span.traceId) || /^0+$/.test(span.spanId)) return undefined;
  const flags = span.traceFlags.toString(16).padStart(2, "0");
  return { traceparent: `00-${span.traceId}-${span.spanId}-${flags}`, tracestate: span.traceState?.serialize() || undefined };
}

export function parseTraceparent(traceparent: string): SpanContext | undefined {
  const [, version, traceId, spanId, flags, rest] = TRACEPARENT.exec(traceparent) ?? [];
  if (!traceId || !spanId || !flags || (version === "00" && rest)) return undefined;
  return { traceId, spanId, traceFlags: Number.parseInt(flags, 16) };
}

/** What a span is about. */
interface Subject {
  message: ReceivedMessage;
  record: object;
  consumer: string;
  typeOf(error: unknown): string;
}

/** Runs a callback in the span. A database library may call it from another async context. */
export type InSpan = <T>(callback: () => T) => T;

/** Runs the work in a span of the message's trace, which links to the caller's span. Without either trace or OpenTelemetry, it just runs. */
export async function inTraceOf<T>({ message, record, consumer, typeOf }: Subject, work: (inSpan: InSpan) => Promise<T>): Promise<T> {
  const { attributes, messageId } = message;
  const { context, trace }: Api = Reflect.get(globalThis, API) ?? {};
  const sender = parseTraceparent(attributes.traceparent ?? "");
  const caller = context?.active().getValue(SPAN)?.spanContext();
  if (!context || !sender || caller?.traceId === sender.traceId) return work((callback) => callback());

  const parent = remoteSpan({ ...sender, isRemote: true, traceState: traceState(attributes.tracestate?.split(/\s*,\s*/) ?? []) });
  const system = systemOf(record as JsonObject);
  const options = {
    kind: KIND_CONSUMER,
    links: caller ? [{ context: caller }] : [],
    attributes: {
      "messaging.operation.name": "process",
      "messaging.operation.type": "process",
      "messaging.consumer.group.name": consumer,
      "messaging.message.id": messageId,
      ...(system && { "messaging.system": system }),
    },
  };
  const tracer = trace?.getTracer("outbox-relay-client");
  const span = tracer?.startSpan(`process ${consumer}`, options, context.active().setValue(SPAN, parent)) ?? parent;
  const inSpan: InSpan = (callback) => context.with(context.active().setValue(SPAN, span), callback);

  try {
    return await inSpan(() => work(inSpan));
  } catch (error) {
    span.setAttribute("error.type", typeOf(error));
    span.setStatus({ code: STATUS_ERROR }); // The error's text may quote the payload.
    throw error;
  } finally {
    span.end();
  }
}

/** The service that delivered the record. A message that was read earlier doesn't show it. */
function systemOf(record: JsonObject): string | undefined {
  if (isBusEvent(record)) return "aws.eventbridge";
  if ("Sns" in record) return "aws.sns";
  return "Body" in record || typeof record.body === "string" ? "aws_sqs" : undefined;
}

/** OpenTelemetry's `NonRecordingSpan`. */
function remoteSpan(spanContext: SpanContext): Span {
  const span = { spanContext: () => spanContext, isRecording: () => false };
  return Object.assign(span, ...SPAN_METHODS.map((name) => ({ [name]: () => span })));
}

/** OpenTelemetry's `TraceState`, from members such as `vendor=value`. */
function traceState(members: string[]) {
  const without = (key: string) => members.filter((member) => !member.startsWith(`${key}=`));
  return {
    get: (key: string) => members.find((member) => member.startsWith(`${key}=`))?.slice(key.length + 1),
    set: (key: string, value: string): object => traceState([`${key}=${value}`, ...without(key)]),
    unset: (key: string): object => traceState(without(key)),
    serialize: () => members.join(","),
  };
}
