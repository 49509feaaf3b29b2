// Finds the active OpenTelemetry span without importing OpenTelemetry.
//
// Every copy of @opentelemetry/api 1.x shares its state under these two symbols. So this also works in a bundle, and when a
// Lambda layer brings the SDK.

import type { TraceContext } from "./message.js";

const API = Symbol.for("opentelemetry.js.api.1");
const SPAN = Symbol.for("OpenTelemetry Context Key SPAN");

type Span = { spanContext(): { traceId: string; spanId: string; traceFlags: number; traceState?: { serialize(): string } } };
type Api = { context?: { active(): { getValue(key: symbol): Span | undefined } } };

/** The W3C trace context of the active span, if there is one. */
export function activeTrace(): TraceContext | undefined {
  const api: Api | undefined = Reflect.get(globalThis, API);
  const span = api?.context?.active().getValue(SPAN)?.spanContext();
  // A tracer that is switched off makes spans whose ids are all zeros.
  if (!span || /^0+$/.test(span.traceId) || /^0+$/.test(span.spanId)) return undefined;
  const flags = span.traceFlags.toString(16).padStart(2, "0");
  return { traceparent: `00-${span.traceId}-${span.spanId}-${flags}`, tracestate: span.traceState?.serialize() || undefined };
}
