// Handlers by message type.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { createRequire } from "node:module";
import { after, test } from "node:test";
import { type Handler, ignore, NoHandlerError, readMessage } from "outbox-relay-client";
import { sqsRecord } from "outbox-relay-client/testing";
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
