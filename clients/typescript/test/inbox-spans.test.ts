// The span around a message's transaction.

import assert from "node:assert/strict";
import { after, beforeEach, test } from "node:test";
import { context, type SpanOptions, type SpanStatus, SpanStatusCode, trace } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import { readMessage } from "outbox-relay-client";
import { sqsRecord } from "outbox-relay-client/testing";
import { createConsumerDatabase, swallow } from "./support/consumer.js";
import { libraries } from "./support/libraries.js";

const SENDER = { traceId: "4bf92f3577b34da6a3ce929d0e0e4736", spanId: "00f067aa0ba902b7", traceFlags: 1 };
const OWN_SPAN_ID = "1111111111111111";
const traceparent = `00-${SENDER.traceId}-${SENDER.spanId}-01`;
const traced = (payload = "a") => sqsRecord({ messageType: "t", payload, traceparent });
const nothing = async () => {};
const pg = libraries.pg ?? assert.fail();

const database = await createConsumerDatabase();
after(() => database.drop());
await database.owner.query("CREATE TABLE once (n int UNIQUE INITIALLY DEFERRED); GRANT ALL ON once TO PUBLIC");

const ended: (SpanOptions & { status?: SpanStatus })[] = [];
beforeEach(() => ended.splice(0));

function startSpan(_name: string, options: SpanOptions = {}) {
  const noted: (typeof ended)[number] = { ...options };
  return Object.assign(trace.wrapSpanContext({ ...SENDER, spanId: OWN_SPAN_ID }), {
    setAttribute: (name: string, value: string) => Object.assign(noted.attributes ?? assert.fail(), { [name]: value }),
    setStatus: (status: SpanStatus) => Object.assign(noted, { status }),
    end: () => ended.push(noted),
  });
}
context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
trace.setGlobalTracerProvider({ getTracer: () => ({ startSpan, startActiveSpan: () => assert.fail() }) });

for (const [name, connect] of Object.entries(libraries)) {
  test(`${name}: a failed handler or commit fails the span, without the error's text`, async (t) => {
    const { inbox, sql } = await database.consumer(t, connect);
    const spanIds: unknown[] = [];
    await swallow(() => inbox.handle(traced("s3cret"), async (_, message) => [spanIds.push(trace.getActiveSpan()?.spanContext().spanId), BigInt(message.text())]));
    await swallow(() => inbox.handle(traced("s3cret"), async (tx) => sql(tx)`INSERT INTO once VALUES (1), (1) RETURNING n::text`));

    assert.deepEqual(spanIds, [OWN_SPAN_ID]);
    assert.deepEqual(ended.map(({ status }) => status), [{ code: SpanStatusCode.ERROR }, { code: SpanStatusCode.ERROR }]);
    assert.deepEqual(ended.map(({ attributes }) => attributes?.["error.type"]), ["SyntaxError", "23505"]);
    assert.doesNotMatch(JSON.stringify(ended), /s3cret/);
  });
}

test("a message and its duplicate each get a span", async (t) => {
  const { inbox } = await database.consumer(t, pg);
  const record = traced();
  assert.deepEqual([await inbox.handle(record, nothing), await inbox.handle(record, nothing)], ["handled", "duplicate"]);
  const attributes = {
    "messaging.system": "aws_sqs",
    "messaging.operation.name": "process",
    "messaging.operation.type": "process",
    "messaging.consumer.group.name": "billing",
    "messaging.message.id": (await readMessage(record)).messageId,
  };
  assert.deepEqual(ended.map((span) => [span.attributes, span.status]), [[attributes, undefined], [attributes, undefined]]);
});

test("only a message of another trace gets a span, which links to the caller", async (t) => {
  const { inbox } = await database.consumer(t, pg);
  const caller = { ...SENDER, traceId: "a".repeat(32) };
  await context.with(trace.setSpanContext(context.active(), caller), async () => {
    for (const given of [undefined, "broken", traceparent.replace(SENDER.traceId, caller.traceId), traceparent]) {
      await inbox.handle(sqsRecord({ messageType: "t", payload: {}, traceparent: given }), nothing);
    }
  });
  assert.deepEqual(ended.map(({ links }) => links), [[{ context: caller }]]);
});

test("the span names the service if the record shows it", async (t) => {
  const { inbox } = await database.consumer(t, pg);
  const metadata = { message_id: crypto.randomUUID(), traceparent };
  const typed = (key: string) => Object.fromEntries(Object.entries(metadata).map(([name, value]) => [name, { [key]: value }]));
  const records = [
    { Body: "a", MessageAttributes: typed("StringValue") },
    { Sns: { Message: "a", MessageAttributes: typed("Value") } },
    { "detail-type": "t", detail: { metadata, data: {} } },
    await readMessage(traced()),
  ];
  for (const record of records) await inbox.handle(record, nothing);
  assert.deepEqual(ended.map(({ attributes }) => attributes?.["messaging.system"]), ["aws_sqs", "aws.sns", "aws.eventbridge", undefined]);
});
