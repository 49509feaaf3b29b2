// Handlers by message type.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { createRequire } from "node:module";
import { after, test } from "node:test";
import { type Handler, type Handlers, ignore, NoHandlerError, type ReceivedMessage, readMessage } from "outbox-relay-client";
import { sqsRecord } from "outbox-relay-client/testing";
import type { EntityManager } from "typeorm";
import { createConsumerDatabase, REPORTING } from "./support/consumer.js";
import { libraries } from "./support/libraries.js";

const database = await createConsumerDatabase();
after(() => database.drop());

const pg = libraries.pg ?? assert.fail();
const recordOf = (messageType: string) => sqsRecord({ messageType, payload: "s3cret", messageId: randomUUID() });
const inboxRows = async () => (await database.column("SELECT consumer AS text FROM outbox.inbox")).length;
const nothing = async () => {};

test("a new version fails until its handler is deployed, and a finished message of a retired type stays a duplicate", async (t) => {
  const { inbox, write, log } = await database.consumer(t, pg);
  const bill = (text: string): Handler<unknown> => (tx) => write(tx, text);
  const [v1, v2] = [recordOf("v1"), recordOf("v2")];

  assert.equal(await inbox.handle(v1, { v1: bill("euros") }), "handled");
  await assert.rejects(inbox.handle(v2, { v1: bill("euros") }), { name: "NoHandlerError", code: "no_handler", messageType: "v2" });
  assert.deepEqual([log.length, log[0]?.["error.type"], await inboxRows()], [1, "no_handler", 1]);
  assert.match(String(log[0]?.error), /"v2"/);
  assert.doesNotMatch(JSON.stringify(log), /s3cret/);

  const next = new Map([["v2", bill("cents")]]);
  assert.deepEqual([await inbox.handle(v1, next), await inbox.handle(v2, next)], ["duplicate", "handled"]);
  assert.deepEqual(await database.effects(), ["cents", "euros"]);
});

test("an ignored type writes no inbox row, so a later release handles its replay", async (t) => {
  const { inbox } = await database.consumer(t, pg);
  const record = recordOf("v2");
  const ofCommonJs: typeof ignore = createRequire(import.meta.url)("outbox-relay-client").ignore;
  for (const handlers of [{ v2: ignore }, { v1: nothing, "*": ignore }, { v2: ofCommonJs, "*": nothing }]) {
    assert.equal(await inbox.handle(record, handlers as never), "ignored");
  }
  assert.equal(await inboxRows(), 0);
  assert.equal(await inbox.handle(record, { v2: nothing, "*": ignore }), "handled");
  assert.equal(await inbox.handle(recordOf("v3"), { v2: ignore, "*": nothing }), "handled");
});

test("a handler that returns ignore fails, because its inbox row would hide the replay", async (t) => {
  const { inbox } = await database.consumer(t, pg);
  await assert.rejects(inbox.handle(recordOf("v2"), async () => ignore), /the handler returned ignore/);
  assert.equal(await inboxRows(), 0);
});

test("an ignored message's body is not fetched from S3", async (t) => {
  const { inbox } = await database.consumer(t, pg);
  const record = recordOf("large");
  Object.assign(record.messageAttributes, { ExtendedPayloadSize: { stringValue: "2000000" } });
  assert.equal(await inbox.handle(record, { large: ignore }), "ignored");
  await assert.rejects(inbox.handle(record, { large: nothing }), { name: "UnreadableMessageError" });
});

test("a batch acknowledges an ignored type, and an unknown one holds its FIFO group", async (t) => {
  const { inbox } = await database.consumer(t, pg);
  const handlers = { placed: nothing, viewed: ignore };
  const Records = ["viewed", "placed", "unknown", "placed"].map((messageType) =>
    sqsRecord({ messageType, payload: {}, messageGroup: "a" }, { fifo: true }),
  );

  const response = await inbox.consume({ Records }, undefined, handlers, REPORTING);
  assert.deepEqual(response.batchItemFailures, Records.slice(2).map(({ messageId }) => ({ itemIdentifier: messageId })));
  await assert.rejects(inbox.consumeEvents({ Records }, undefined, handlers), /1 failed, 1 not tried.*no_handler/);
  const counts = await inbox.consumeEvents({ Records: Records.slice(0, 2) }, undefined, handlers);
  assert.deepEqual(counts, { handled: 0, copies: 1, ignored: 1, failed: 0, notTried: 0 });
});

test("a type that is named like a property of every object is an ordinary type", async (t) => {
  const { inbox } = await database.consumer(t, pg);
  for (const type of ["constructor", "__proto__", "toString", "hasOwnProperty", "ignoresMessages"]) {
    await assert.rejects(inbox.handle(recordOf(type), { other: nothing }), NoHandlerError);
    assert.equal(await inbox.handle(recordOf(type), { "*": ignore }), "ignored");
    assert.equal(await inbox.handle(recordOf(type), { [type]: nothing }), "handled");
  }
});

test("a message that has lost its type is never ignored", async (t) => {
  const { inbox } = await database.consumer(t, pg);
  const message = { ...(await readMessage(recordOf("placed"))), messageType: undefined };
  await assert.rejects(inbox.handle(message, { placed: nothing, undefined: nothing, "*": ignore }), /has no type/);
  assert.equal(await inbox.handle(message, { "*": nothing }), "handled");
});

test("malformed handlers are refused before any message is tried", async (t) => {
  const { inbox, log } = await database.consumer(t, pg);
  class Billing {
    "*" = ignore;
    async placed() {}
  }
  const patterns = ["order.*", "order.*.v1", "*.placed"].map((pattern) => ({ [pattern]: nothing, "*": ignore }));
  for (const handlers of [{}, null, ignore, [nothing], new Billing(), { placed: undefined, "*": ignore }, { placed: "ignore" }, ...patterns]) {
    await assert.rejects(inbox.handle(recordOf("placed"), handlers as never), TypeError);
    await assert.rejects(inbox.consumeEvents({ Records: [] }, undefined, handlers as never), TypeError);
  }
  assert.deepEqual(log, []);
});

test("a typed inbox checks the keys of its handlers, and types their payloads", async (t) => {
  interface Received {
    placed: { id: string; at: Date; lines: { cents: number }[] };
    viewed: object;
  }
  const inbox = (await database.consumer(t, pg)).inbox.typed<Received>();
  const record = () => sqsRecord({ messageType: "placed", payload: { id: "a", at: new Date(0), lines: [{ cents: 5 }] } });
  const seen: unknown[] = [];
  await inbox.handle(record(), {
    async placed(_, message) {
      seen.push(message.json().at satisfies string, message.json().lines[0]?.cents.toFixed(), message.json<{ id: string }>().id);
      // @ts-expect-error The payload has another type.
      const wrong: { id: number } = message.json();
      return wrong;
    },
    viewed: ignore,
    "*": async (_, message) => message.text(),
  });
  assert.deepEqual(seen, ["1970-01-01T00:00:00.000Z", "5", "a"]);

  const untyped = async (_: unknown, message: ReceivedMessage) => message.json<{ id: string }>().id;
  const annotated: Handlers<unknown, Received> = { placed: untyped };
  for (const handlers of [annotated, untyped]) assert.equal(await inbox.handle(record(), handlers), "handled");
  const misspelt = { viewed: untyped, plcaed: untyped };
  // @ts-expect-error A key is misspelt, in a constant.
  await assert.rejects(inbox.handle(record(), misspelt), NoHandlerError);
  // @ts-expect-error A key is misspelt.
  await assert.rejects(inbox.consumeEvents({ Records: [record()] }, undefined, { plcaed: untyped }), /no_handler/);
  // @ts-expect-error A key is misspelt.
  await assert.rejects(inbox.consume({ Records: [record()] }, undefined, misspelt), /no_handler/);
  // @ts-expect-error A key is misspelt.
  await assert.rejects(inbox.work("no URL", misspelt));
});

test("handle has five minutes, unless its timeout is Infinity", async (t) => {
  const { inbox, sql } = await database.consumer(t, pg);
  const minutes: Handlers<unknown> = (tx) => sql(tx)`INSERT INTO effect SELECT round(extract(epoch FROM current_setting('statement_timeout')::interval) / 60)`;
  for (const options of [{}, { timeoutMs: Infinity }]) await inbox.handle(recordOf("t"), minutes, options);
  assert.deepEqual(await database.effects(), ["0", "5"]);
});

for (const [name, connect] of Object.entries(libraries)) {
  test(`${name}: a collision is retried in place a few times, also at the commit`, async (t) => {
    const { inbox, sql, write, log } = await database.consumer(t, connect);
    await database.owner.query(`
      CREATE OR REPLACE FUNCTION collide() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE serialization_failure; END $$;
      CREATE CONSTRAINT TRIGGER collide AFTER INSERT ON effect INITIALLY DEFERRED FOR EACH ROW WHEN (NEW.text = 'collides') EXECUTE FUNCTION collide()`);
    t.after(() => database.owner.query("DROP TRIGGER collide ON effect"));
    let tries = 0;
    const deadlock = (tx: unknown) => sql(tx)`DO $$ BEGIN RAISE deadlock_detected; END $$`;
    await inbox.consume({ Records: [recordOf("t")] }, undefined, (tx) => (++tries === 1 ? deadlock(tx) : write(tx, tries === 2 ? "collides" : "a")));
    assert.deepEqual([tries, await database.effects(), log.length], [3, ["a"], 1]);
    await assert.rejects(inbox.handle(recordOf("t"), async (tx) => ++tries && deadlock(tx)));
    assert.equal(tries, 3 + 5);
  });
}

test("TypeORM: a deadlock in a subscriber after the commit is reported", async (t) => {
  const errors: unknown[] = [];
  const { inbox, write } = await database.consumer(t, libraries.TypeORM ?? assert.fail(), { onError: (error) => errors.push(error) });
  const deadlock = Object.assign(new Error("deadlock detected"), { code: "40P01" });
  const failures = [deadlock];
  const handler: Handlers<unknown> = (tx) => {
    (tx as EntityManager).connection.subscribers.push({ afterTransactionCommit: () => (failures.pop() ? Promise.reject(deadlock) : undefined) });
    return write(tx, "a");
  };
  await assert.rejects(inbox.handle(recordOf("t"), handler), deadlock);
  assert.deepEqual([await database.effects(), errors], [["a"], [deadlock]]);
});
