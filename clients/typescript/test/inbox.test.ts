// What the inbox does around a message: logs, cleaning, traces and wakes.

import assert from "node:assert/strict";
import { createServer } from "node:net";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { context, SpanKind, type SpanOptions, trace } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import { PrismaPg } from "@prisma/adapter-pg";
import type { Kysely } from "kysely";
import { BatchFailedError, type Handler, Inbox, readMessage } from "outbox-relay-client";
import { createOutbox as forPg } from "outbox-relay-client/pg";
import { createOutbox as forPrisma } from "outbox-relay-client/prisma";
import { sqsRecord } from "outbox-relay-client/testing";
import { PrismaClient } from "./generated/client.js";
import { messageOf } from "./support/cases.js";
import { contextWith, createConsumerDatabase, REPORTING, recordingLogger, recordOf } from "./support/consumer.js";
import { libraries } from "./support/libraries.js";
import { listen, withPort } from "./support/network.js";

const database = await createConsumerDatabase();
after(() => database.drop());

const pg = libraries.pg ?? assert.fail();
const nothing = async () => {};
const consumers = () => database.column("SELECT consumer AS text FROM outbox.inbox");
const ONE_MICROSECOND = 1 / 86_400e6;

for (const [name, connect] of Object.entries(libraries)) {
  test(`${name}: each failure is logged without its payload, and onError gets the error`, async (t) => {
    const errors: unknown[] = [];
    const { inbox, sql, log } = await database.consumer(t, connect, { onError: (error) => errors.push(error) });
    const payload = "s3cret\n    at s3cret (s3cret.js:1:1)\n";
    const record = recordOf(payload);
    await assert.rejects(inbox.handle(record, (tx) => sql(tx)`SELECT ${payload}::text::int`));
    await assert.rejects(inbox.handle(record, () => Promise.reject(new RangeError(payload))));
    await assert.rejects(inbox.handle(record, () => Promise.reject(payload)));
    await assert.rejects(inbox.handle({ ...record, messageAttributes: {} }, nothing));

    assert.deepEqual(log.map((line) => line["error.type"]), ["22P02", "RangeError", "handler", "no_message_id"]);
    assert(log.every((line) => line.message === "message failed" && line["messaging.message.id"] === record.messageId));
    assert.match(`${log[1]?.["exception.type"]} ${log[1]?.["exception.stacktrace"]}`, /RangeError.*inbox\.test/);
    assert.doesNotMatch(JSON.stringify(log), /s3cret/);
    assert.deepEqual([errors.length, errors[2]], [4, payload]);
  });

  test(`${name}: the inbox stays small if each process handles one message`, async (t) => {
    const { outbox, inbox, log } = await database.consumer(t, connect);
    await inbox.handle(recordOf(), nothing);
    await new Inbox(outbox, "forever", { keepDays: null }).handle(recordOf(), nothing);
    for (let n = 0; n < 3; n++) await new Inbox(outbox, "brief", { keepDays: ONE_MICROSECOND }).handle(recordOf(), nothing);
    assert.deepEqual([await consumers(), log], [["billing", "forever"], []]);
  });
}

test("the inbox stays small in a long-running process", async (t) => {
  const { inbox } = await database.consumer(t, pg, { keepDays: ONE_MICROSECOND });
  for (let batch = 0; batch < 8; batch++) {
    await inbox.consume({ Records: Array.from({ length: 30 }, () => recordOf()) }, undefined, nothing);
    assert((await consumers()).length <= 100);
  }
});

test("a row is kept for 70 days, and a failure to clean is only a warning", async (t) => {
  await database.owner.query("REVOKE EXECUTE ON FUNCTION outbox.purge_inbox FROM outbox_consumer");
  t.after(() => database.owner.query("GRANT EXECUTE ON FUNCTION outbox.purge_inbox TO outbox_consumer"));
  const { inbox, log } = await database.consumer(t, pg);
  const record = recordOf();
  assert.deepEqual([await inbox.handle(record, nothing), await inbox.handle(await readMessage(record), nothing)], ["handled", "duplicate"]);
  assert.deepEqual(log.map(({ message }) => message), ["could not clean the inbox"]);
  const days = "SELECT round(extract(epoch FROM expires_at - now()) / 86400)::text AS text FROM outbox.inbox";
  assert.deepEqual(await database.column(days), ["70"]);
});

test("without a database, no message is tried, even if onError fails", async (t) => {
  const server = createServer((socket) => socket.destroy());
  t.after(() => server.close());
  const url = withPort(database.applicationUrl, await listen(server));
  const { inbox, log } = await database.consumer(t, pg, { url, onError: () => Promise.reject(new Error("broken")) });
  const response = await inbox.consume({ Records: [recordOf(), recordOf()] }, undefined, nothing, REPORTING);
  assert.deepEqual(log.map(({ message }) => message), ["no connection to the database", "onError failed", "batch consumed"]);
  assert.deepEqual([response.batchItemFailures.length, log[2]?.not_tried], [2, 2]);
  await assert.rejects(inbox.consumeEvents({ Records: [recordOf(), recordOf()] }, undefined, nothing), /0 failed, 2 not tried/);
});

test("consume throws if a message is unfinished, unless it is told that the trigger reports failures", async (t) => {
  const { inbox, write } = await database.consumer(t, pg);
  const [good, bad] = [recordOf("good"), recordOf("bad")];
  const handler: Handler<unknown> = (tx, message) => (message.text() === "bad" ? Promise.reject(new Error("declined")) : write(tx, "a"));

  for (const options of [undefined, {}, { reportBatchItemFailures: false }]) {
    await assert.rejects(inbox.consume({ Records: [bad, good] }, undefined, handler, options), BatchFailedError);
    await assert.rejects(inbox.consume({ Records: [good] }, contextWith(0), handler, options), BatchFailedError);
    assert.deepEqual(await inbox.consume({ Records: [good] }, undefined, handler, options), { batchItemFailures: [] });
  }
  const response = await inbox.consume({ Records: [bad, good] }, undefined, handler, REPORTING);
  assert.deepEqual([response, await database.effects()], [{ batchItemFailures: [{ itemIdentifier: bad.messageId }] }, ["a"]]);
});

test("a batch's error names its first failure, without the payload", async (t) => {
  const { inbox, sql } = await database.consumer(t, pg);
  const errorOf = (event: object, context?: ReturnType<typeof contextWith>) =>
    inbox
      .consumeEvents(event, context, async (tx, message) => (message.text() === "sql" ? sql(tx)`SELECT 1 / 0` : BigInt(message.text())))
      .then(() => assert.fail(), (error) => error.message.replace("the batch must be delivered again ", ""));

  const [good, bad, badSql] = [recordOf("1"), recordOf("s3cret"), recordOf("sql")];
  const first = `first failure: SyntaxError in message ${bad.messageId}`;
  assert.equal(await errorOf({ Records: [good, bad, badSql] }), `(2 failed, 0 not tried); ${first}`);
  assert.equal(await errorOf({ Records: [badSql] }), `(1 failed, 0 not tried); first failure: 22012 in message ${badSql.messageId}`);
  const id = crypto.randomUUID();
  assert.match(await errorOf({ id: "s3cret", _outbox: { message_id: id } }), new RegExp(`SyntaxError in message ${id}$`));
  assert.equal(await errorOf({ Records: [bad] }, contextWith(0)), "(0 failed, 1 not tried)");
  const counts = { handled: 0, copies: 0, failed: 1, notTried: 0 };
  assert.equal(new BatchFailedError(counts).message, "the batch must be delivered again (1 failed, 0 not tried)");
});

test("a bus's payload with a key Records is one message, and no queue's batch", async (t) => {
  const { inbox } = await database.consumer(t, pg);
  for (const Records of [[], [recordOf("inner")], "text"]) {
    const payloads: unknown[] = [];
    const detail = { Records, _outbox: { message_id: crypto.randomUUID() } };
    await inbox.consumeEvents(detail, undefined, async (_, message) => payloads.push(message.json()));
    assert.deepEqual(payloads, [JSON.parse(JSON.stringify({ Records }))]);
  }
});

test("the log says why connecting failed, and hides a URL", async () => {
  const logger = recordingLogger();
  const pool = { totalCount: 0, on: () => pool, connect: () => Promise.reject(new Error("no SSL at postgres://app:s3cret@db/shop")) };
  await assert.rejects(new Inbox(forPg(pool as never, { logger }), "billing").handle(recordOf(), nothing));
  assert.deepEqual(logger.lines.map((line) => [line["error.type"], line.error]), [["connection", "no SSL at (URL hidden)"]]);
  assert.doesNotMatch(JSON.stringify(logger.lines), /s3cret/);
});

test("the log names the cause if a handler doesn't fit its transaction", async (t) => {
  const { inbox, sql, log } = await database.consumer(t, libraries.Kysely ?? assert.fail());
  await assert.rejects(inbox.handle(recordOf(), async (tx) => (tx as Kysely<unknown>).transaction()));
  await assert.rejects(inbox.handle(recordOf(), (tx) => sql(tx)`SET TRANSACTION ISOLATION LEVEL SERIALIZABLE`));
  assert.match(String(log[0]?.error), /transaction method for a Transaction is not supported/);
  assert.match(String(log[1]?.error), /must be called before any query/);
});

test("the inbox cleans itself if transactions are serializable by default", async (t) => {
  const url = `${database.applicationUrl}?options=${encodeURIComponent("-c default_transaction_isolation=serializable")}`;
  const { inbox, log } = await database.consumer(t, pg, { url, keepDays: ONE_MICROSECOND });
  await database.owner.query("TRUNCATE outbox.inbox"); // One step covers only a small table.
  await inbox.handle(recordOf(), nothing);
  assert.deepEqual([await consumers(), log], [[], []]);
});

test("Lambda's deadline replaces Prisma's default timeout, but not the inbox's own", async (t) => {
  const prisma = new PrismaClient({ adapter: new PrismaPg({ connectionString: database.applicationUrl }), transactionOptions: { timeout: 20 } });
  t.after(() => prisma.$disconnect());
  for (const [transaction, failures] of [[{}, 0], [{ timeout: 20 }, 1]] as const) {
    const inbox = new Inbox(forPrisma(prisma, { logger: recordingLogger() }), "billing", { transaction });
    const response = await inbox.consume({ Records: [recordOf()] }, contextWith(600_000), () => sleep(60), REPORTING);
    assert.equal(response.batchItemFailures.length, failures);
  }
});

test("consume waits for the wake of a follow-up message", async (t) => {
  const { library } = await database.consumer(t, pg);
  let wakes = 0;
  const sqs = { send: () => sleep(100).then(() => wakes++) };
  const outbox = library.createOutbox({ logger: recordingLogger(), wakeQueueUrl: "http://127.0.0.1/unused", sqs });
  await import("@aws-sdk/client-sqs");
  await new Inbox(outbox, "billing").consume({ Records: [recordOf()] }, undefined, (tx) => outbox.enqueue(tx, messageOf()));
  assert.equal(wakes, 1);
});

test("the handler and its follow-up message are in the message's trace", async (t) => {
  context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
  t.after(() => [context.disable(), trace.disable()]);
  const { inbox, outbox } = await database.consumer(t, pg);
  const parentOf = (spanId: string) => `00-4bf92f3577b34da6a3ce929d0e0e4736-${spanId}-01`;
  async function traceOfFollowUp() {
    const record = sqsRecord(messageOf({ traceparent: parentOf("00f067aa0ba902b7"), tracestate: "a=1,b=2" }));
    await inbox.handle(record, (tx) => {
      assert.equal(trace.getActiveSpan()?.setAttribute("n", 1).spanContext().traceState?.set("c", "3").get("b"), "2");
      return outbox.enqueue(tx, messageOf());
    });
    return database.column("DELETE FROM outbox.message RETURNING traceparent || ' ' || tracestate AS text");
  }
  assert.deepEqual(await traceOfFollowUp(), [`${parentOf("00f067aa0ba902b7")} a=1,b=2`]);

  const ended: unknown[] = [];
  function startSpan(name: string, { kind }: SpanOptions = {}, parent = context.active()) {
    const span = trace.wrapSpanContext({ ...(trace.getSpanContext(parent) ?? assert.fail()), spanId: "1111111111111111" });
    return Object.assign(span, { end: () => ended.push(name, kind) });
  }
  trace.setGlobalTracerProvider({ getTracer: () => ({ startSpan, startActiveSpan: () => assert.fail() }) });
  assert.deepEqual(await traceOfFollowUp(), [`${parentOf("1111111111111111")} a=1,b=2`]);
  assert.deepEqual(ended, ["process billing", SpanKind.CONSUMER]);
});

test("wrong arguments are refused", async (t) => {
  const { outbox, inbox } = await database.consumer(t, pg);
  assert.throws(() => new Inbox(database.owner as never, "billing"), /createOutbox/);
  assert.throws(() => new Inbox(outbox, ""), /consumer name/);
  assert.throws(() => new Inbox(outbox, "billing", { keepDays: 0 }), /keepDays/);
  assert.throws(() => new Inbox(outbox, "billing", { keepDays: 70 * 86_400_000 }), /keepDays/);
  assert.throws(() => new Inbox(outbox, "billing", { onError: console as never }), /onError/);
  assert.throws(() => new Inbox(outbox, "billing", { keep: 7 } as never), /keep is unknown/);
  await assert.rejects(inbox.consume({ Records: [{ Sns: {} }] }, undefined, nothing), /not an SQS event/);
  await assert.rejects(inbox.consumeEvents({ Records: [{ Sns: {} }] }, undefined, nothing), /not an SQS event/);
  await assert.rejects(inbox.consumeEvents({ Messages: [] }, undefined, nothing), /expected EventBridge events or an SQS event/);
  await assert.rejects(inbox.consume({ Records: [] }, nothing as never, undefined as never), /must be the handler/);
  await assert.rejects(inbox.consume({ Records: [] }, undefined, nothing, { reportBatchItemFailures: "false" as never }), /true or false/);
  await assert.rejects(inbox.consume({ Records: [] }, undefined, nothing, true as never), /must be an object/);
  await assert.rejects(inbox.handle(recordOf(), nothing, { timeout: 5 } as never), /timeout is unknown/);
  for (const timeoutMs of [0, -1, Number.NaN, "5", null]) await assert.rejects(inbox.handle(recordOf(), nothing, { timeoutMs } as never), RangeError);
  await assert.rejects(inbox.handle(recordOf(), async function* () {} as never), /generator/);
});
