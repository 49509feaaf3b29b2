// JavaScript's own values, message ids and the trace context.

import assert from "node:assert/strict";
import { after, test } from "node:test";
import { context, createTraceState, INVALID_SPAN_CONTEXT, trace } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import { messageIdFor } from "outbox-relay-client";
import { createOutbox } from "outbox-relay-client/pg";
import { assertEnqueued } from "outbox-relay-client/testing";
import { cases, messageOf } from "./support/cases.js";
import { createDatabase } from "./support/database.js";

const database = await createDatabase();
after(() => database.drop());
const outbox = createOutbox(database.owner);

async function stored(fields: Record<string, unknown>) {
  return assertEnqueued(outbox, { id: await outbox.transaction((tx) => outbox.enqueue(tx, messageOf(fields))) });
}

test("messageIdFor gives the ids of the shared cases", () => {
  for (const { message_type, key, message_id } of cases.message_ids) assert.equal(messageIdFor(message_type, key), message_id);
  assert.equal(messageIdFor("t", 42n), messageIdFor("t", 42));
});

test("messageIdFor refuses a key that would be the same for every event", () => {
  for (const key of [undefined, null, {}, Number.NaN]) assert.throws(() => messageIdFor("t", key as string), TypeError);
});

test("a bigint and a Date in a payload become strings", async () => {
  const { payload } = await stored({ payload: { id: 9007199254740993n, at: new Date(0) } });
  assert.deepEqual(payload, { id: "9007199254740993", at: "1970-01-01T00:00:00.000Z" });
});

test("a view on a larger buffer sends only its own bytes", async () => {
  const { buffer } = new Uint8Array([1, 255, 254, 4]);
  assert.deepEqual((await stored({ payload: new Uint8Array(buffer, 1, 2) })).body, Buffer.from([255, 254]));
  assert.deepEqual((await stored({ payload: buffer })).body, Buffer.from([1, 255, 254, 4]));
});

class Money {
  readonly #cents = 5;
  get cents() {
    return this.#cents;
  }
}

test("each kind of payload becomes exactly these bytes", async () => {
  class Order {
    id = 7;
    password = "s3cret";
    toJSON() {
      return { id: this.id };
    }
  }
  const twice = { a: 1 };
  const expected: [unknown, string][] = [
    [{ z: "Zoë\n", a: [1.5, -0, 1e21, null, undefined], left: undefined, method() {} }, '{"z":"Zoë\\n","a":[1.5,0,1e+21,null,null]}'],
    [[new Order(), new (class {})(), Object.create(null), twice, twice], '[{"id":7},{},{},{"a":1},{"a":1}]'],
    [[1n, new Date(0), new URL("http://localhost")], '["1","1970-01-01T00:00:00.000Z","http://localhost/"]'],
    [[Buffer.from([1]), new Uint8Array([1])], '[{"type":"Buffer","data":[1]},{"0":1}]'],
    [null, "null"],
    [false, "false"],
  ];
  for (const [payload, bytes] of expected) assert.equal((await stored({ payload })).body.toString(), bytes);
});

test("an error in the application's toJSON stays its own", async () => {
  const own = new RangeError("no price yet");
  await assert.rejects(stored({ payload: { toJSON: () => assert.fail(own) } }), (error) => error === own);
});

test("a tenant without a schema's name doesn't get the default outbox", () => {
  for (const schema of ["", null as never]) assert.throws(() => outbox.forSource("acme", { schema }), /schema name "" is not allowed/);
});

test("a value that would be changed or lost is refused", async () => {
  const circular: Record<string, unknown> = {};
  circular.self = circular;
  const refused = {
    payload: [
      undefined,
      circular,
      Promise.resolve(1),
      { id: 1n, lines: [{ price: Promise.resolve(1) }] },
      { toJSON: () => ({ price: Promise.resolve(1) }) },
      new Map([[1, 2]]),
      new Blob(["a"]),
      ...[new Map([[1, 2]]), new Set([1]), /a/, new ArrayBuffer(1), new URLSearchParams("a=b"), new Money()].map((value) => ({
        a: [value],
      })),
      ...[Number.NaN, Number.POSITIVE_INFINITY, new Date(Number.NaN)].map((value) => ({ value })),
      { inherited: Object.create({ id: 1 }) },
      { id: Object.create({ toString: () => "7" }) },
      { error: Object.assign(new Error("a"), { code: 1 }) },
      new Error("a"),
      () => {},
      "\ud83d",
      Number.NaN,
      new Date(Number.NaN),
    ],
    destination: [undefined],
    messageGroup: [{}, Number.NaN],
    availableAt: ["2099-01-01", new Date(Number.NaN), new Date(Date.now() * 1000)],
    headers: [new Map([["a", "b"]]), { a: Number.NaN }, { a: true }],
    messageGroupId: ["a misspelt field"],
  };
  for (const [field, values] of Object.entries(refused)) {
    for (const value of values) await assert.rejects(stored({ [field]: value }), { name: "MessageRefusedError", field });
  }
});

test("a wrong argument is named in the error", async () => {
  assert.throws(() => createOutbox(undefined as never), /needs your database client/);
  assert.throws(() => createOutbox(database.owner, { wakeQueueURL: "" } as never), /wakeQueueURL is unknown; allowed: .*wakeQueueUrl/);
  await assert.rejects(outbox.transaction([] as never), /takes a function/);
  await assert.rejects(outbox.enqueue(messageOf() as never, undefined as never), { name: "NotInTransactionError" });
  await outbox.transaction(async (tx) => {
    for (const message of [undefined, null, "text", [messageOf()], Promise.resolve(messageOf())]) {
      await assert.rejects(outbox.enqueue(tx, message as never), /the message must be an object/);
      await assert.rejects(outbox.enqueueMany(tx, [messageOf(), message as never]), /messages\[1\] must be an object/);
    }
    for (const messages of [undefined, messageOf(), Promise.resolve([messageOf()])]) {
      await assert.rejects(outbox.enqueueMany(tx, messages as never), /takes an array/);
    }
  });
});

test("a login without the right gets a SetupError", async () => {
  const failing = outbox.transaction(async (tx) => {
    await tx.query("SET LOCAL ROLE outbox_consumer");
    await outbox.enqueue(tx, messageOf());
  });
  await assert.rejects(failing, { name: "SetupError", message: /GRANT outbox_producer.*GRANT USAGE ON SCHEMA outbox TO/ });
});

test("the active OpenTelemetry span travels, unless the message names another", async (t) => {
  context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
  t.after(() => context.disable());
  const span = { traceId: "4bf92f3577b34da6a3ce929d0e0e4736", spanId: "00f067aa0ba902b7", traceFlags: 1 };
  const traced = trace.setSpanContext(context.active(), { ...span, traceState: createTraceState("acme=1") });
  const traceparent = `00-${span.traceId}-${span.spanId}-01`;

  await context.with(traced, async () => {
    const { id } = await stored({});
    const [idOfMany = ""] = await outbox.transaction((tx) => outbox.enqueueMany(tx, [messageOf()]));
    for (const each of [id, idOfMany]) await assertEnqueued(outbox, { id: each, traceparent, tracestate: "acme=1" });
    const own = await stored({ traceparent: traceparent.replace("4bf9", "1111") });
    assert.deepEqual([own.traceparent, own.tracestate], [traceparent.replace("4bf9", "1111"), null]);
  });
  assert.equal((await stored({})).traceparent, null);
  const switchedOff = trace.setSpanContext(context.active(), INVALID_SPAN_CONTEXT);
  assert.equal((await context.with(switchedOff, () => stored({}))).traceparent, null);
});
