// The helpers of outbox-relay-client/testing.

import assert from "node:assert/strict";
import { after, beforeEach, test } from "node:test";
import { expect } from "expect";
import type { Message } from "outbox-relay-client";
import { createOutbox } from "outbox-relay-client/pg";
import { assertEnqueued, assertNotEnqueued, clear, enqueued, type Filter, Relay, withRollback } from "outbox-relay-client/testing";
import pg from "pg";
import { createQueue, endpoint } from "./support/aws.js";
import { messageOf } from "./support/cases.js";
import { createDatabase } from "./support/database.js";

const database = await createDatabase();
const outbox = createOutbox(database.owner);
const enqueue = (message: Message) => outbox.transaction((tx) => outbox.enqueue(tx, message));
beforeEach(() => clear(outbox));
after(() => database.drop());

test("a filter matches the values that were enqueued, and parts of objects", async () => {
  const payload = { id: 1n, at: new Date(0), customer: { name: "Zoë", tags: ["a", "b"] } };
  const message = messageOf({ payload, messageGroup: 7, headers: { a: "x", n: 1 }, availableAt: new Date("2099-01-01") });
  await enqueue(message);
  const matching: Filter[] = [message, { payload: { customer: { name: "Zoë" } } }, { headers: { n: 1 } }, { correlationId: null }];
  for (const filter of matching) await assertEnqueued(outbox, filter);
  const others: Filter[] = [
    { payload: { customer: { tags: ["a"] } } },
    { payload: { id: undefined } },
    { payload: { at: new Date(1) } },
    { payload: "{}" },
    { messageGroup: 8 },
    { messageType: "other" },
  ];
  for (const filter of others) await assertNotEnqueued(outbox, filter);
});

test("a filter tells integers beyond the safe range apart", async () => {
  await enqueue(messageOf({ payload: '{"id": 9007199254740993, "mass": 100000000000000000000}' }));
  const { payload } = await assertEnqueued(outbox, { payload: { id: 9007199254740993n, mass: 1e20 } });
  assert.equal(Object(payload).id, "9007199254740993");
  await assertNotEnqueued(outbox, { payload: { id: 9007199254740992 } });
});

test("text and bytes are listed and matched as they were given", async () => {
  const payloads = ["plain text", Buffer.from([0, 255])];
  for (const payload of payloads) await enqueue(messageOf({ payload }));
  assert.deepEqual(
    (await enqueued(outbox)).map((message) => message.payload),
    payloads,
  );
  for (const payload of payloads) await assertEnqueued(outbox, { payload });
});

test("a failed assertion lists the messages", async () => {
  await enqueue(messageOf({ payload: { id: 1 } }));
  await enqueue(messageOf({ payload: { id: 2 } }));
  await assert.rejects(assertEnqueued(outbox, { payload: { id: 3 } }), { name: "AssertionError", message: /none .*\n.*id: 1.*\n.*id: 2/ });
  await assert.rejects(assertEnqueued(outbox, { destination: "orders" }), /expected one .* found 2/);
  await assert.rejects(assertNotEnqueued(outbox, { payload: { id: 2 } }), /expected no .* found 1\n.*id: 2/);
});

test("assertNotEnqueued can't pass by mistake", async (t) => {
  await assert.rejects(assertNotEnqueued(outbox, { type: "t" } as Filter), /no field type/);
  await assert.rejects(assertNotEnqueued(outbox, { messageId: undefined }), /undefined/);
  const pool = new pg.Pool({ connectionString: database.applicationUrl });
  t.after(() => pool.end());
  await assert.rejects(assertNotEnqueued(createOutbox(pool)), { name: "SetupError" });
});

test("withRollback passes a test's failure on, and leaves nothing", async () => {
  await enqueue(messageOf({ payload: "earlier" }));
  const failing = withRollback(outbox, async (tx) => {
    await clear(outbox, tx);
    await outbox.enqueue(tx, messageOf());
    await assertNotEnqueued(outbox, {}, tx);
  });
  await assert.rejects(failing, /found 1/);
  assert.deepEqual(
    (await enqueued(outbox)).map((message) => message.payload),
    ["earlier"],
  );
});

test("a real relay sends what the helpers list, after which a cancel is too late", async (t) => {
  const queue = await createQueue(t);
  const relay = new Relay({ databaseUrl: database.ownerUrl, endpointUrl: endpoint, destinations: { orders: queue.url } });
  await enqueue(messageOf({ payload: "left by an earlier test" }));
  await relay.migrate();
  await clear(outbox);
  const id = await enqueue(messageOf({ payload: "sent" }));
  const cancelled = await enqueue(messageOf({ payload: "cancelled" }));
  await outbox.transaction((tx) => outbox.cancel(tx, cancelled));
  await relay.drain();

  assert.deepEqual(
    (await queue.receive()).map((message) => message.Body),
    ["sent"],
  );
  await assertEnqueued(outbox, { id });
  assert.equal(await outbox.transaction((tx) => outbox.cancel(tx, id)), "too_late");
  assert.equal(await outbox.transaction((tx) => outbox.reschedule(tx, id, new Date())), "too_late");
});

test("drain fails if a message dies", async (t) => {
  const destinations = { orders: { target: (await createQueue(t)).url, envelope: "cloudevents" } };
  await enqueue(messageOf({ payload: "not JSON" }));
  await assert.rejects(new Relay({ databaseUrl: database.ownerUrl, endpointUrl: endpoint, destinations }).drain(), /dead messages/);
});

test("a relay needs an emulator's URL", () => {
  assert.throws(() => new Relay({ databaseUrl: database.ownerUrl, endpointUrl: "", destinations: {} }), /emulator/);
});

test("a client in place of the outbox is named in the error", async () => {
  const client = database.owner as never;
  for (const call of [() => assertEnqueued(client, {}), () => clear(client), () => withRollback(client, async () => {})]) {
    await assert.rejects(call, /must be the outbox that createOutbox returned/);
  }
});

test("a filter takes Jest's matchers in any place", async () => {
  const messageId = "0190a0b0-0000-7000-8000-00000000000a";
  await enqueue(messageOf({ payload: { id: "a", lines: [{ sku: "x", n: 2 }] }, messageId }));
  const matching: Filter[] = [
    { payload: expect.objectContaining({ id: "a" }) },
    { payload: { id: expect.any(String) } },
    { payload: { lines: [{ sku: expect.anything(), n: 2 }] } },
    { payload: { lines: expect.arrayContaining([expect.objectContaining({ n: 2 })]) } },
    { destination: expect.stringMatching(/^ord/), headers: null, messageId: messageId.toUpperCase() },
  ];
  for (const filter of matching) {
    await assertEnqueued(outbox, filter);
    await assert.rejects(assertNotEnqueued(outbox, filter), /found 1/);
  }
  await assertNotEnqueued(outbox, { payload: { id: expect.any(Number) } });
  await assertNotEnqueued(outbox, { payload: expect.not.objectContaining({ id: "a" }) });
});

test("a filter that can never match is refused, even by an empty outbox", async () => {
  const sinonMatcher = { test: () => true, message: "any" };
  const onlyBeforeJson = [expect.any(Date), expect.any(URL), expect.arrayContaining([/a/]), expect.objectContaining({ id: 1n })];
  for (const value of [/a/, () => true, String, Symbol(), new Set(), Promise.resolve(), Number.NaN, sinonMatcher, ...onlyBeforeJson]) {
    for (const filter of [{ payload: value }, { payload: { a: [value] } }, { messageType: value }, value]) {
      await assert.rejects(assertNotEnqueued(outbox, filter as Filter), TypeError);
    }
  }
});

test("inside withRollback, the helpers see its messages without tx", () =>
  withRollback(outbox, async (tx) => {
    await outbox.enqueue(tx, messageOf());
    await assert.rejects(assertNotEnqueued(outbox), /found 1/);
  }));

test("withRollback fails for a refused call that lacks an await", async () => {
  const forgetful = withRollback(outbox, async (tx) => void outbox.enqueue(tx, messageOf({ payload: "" })));
  await assert.rejects(forgetful, { name: "MessageRefusedError" });
});

test("code that has a transaction only because of withRollback fails", async (t) => {
  const client = new pg.Client(database.ownerUrl);
  await client.connect();
  t.after(() => client.end());
  await withRollback(createOutbox(client), async (testTx) => {
    for (const db of [client, testTx]) {
      const service = createOutbox(db);
      await assert.rejects(service.enqueue(db, messageOf()), /a transaction only in this test/);
      await assert.rejects(service.savepoint(db, () => assert.fail("the work ran")), /a transaction only in this test/);
      await assertEnqueued(service, { id: await service.transaction((tx) => service.enqueue(tx, messageOf())) });
    }
  });
  await assertNotEnqueued(outbox);
});

test("a map of events checks the calls and the helpers", async () => {
  interface Events {
    placed: { id: bigint; at: Date };
    paid: { cents: number };
  }
  const typed = outbox.typed<Events>().forSource("acme");
  await withRollback(typed, async (tx) => {
    await typed.enqueue(tx, { destination: "orders", messageType: "placed", payload: { id: 1n, at: new Date(0) } });
    const { payload } = await assertEnqueued(typed, { messageType: "placed", payload: { id: 1n, at: expect.any(String) } });
    assert.deepEqual(payload satisfies { id: string; at: string }, { id: "1", at: "1970-01-01T00:00:00.000Z" });
    // @ts-expect-error The type is misspelt.
    await assertNotEnqueued(typed, { messageType: "payed" });
    // @ts-expect-error The field belongs to another type.
    await assertNotEnqueued(typed, { messageType: "paid", payload: { id: 1n } });
    // @ts-expect-error The payload belongs to another type.
    await typed.enqueue(tx, { destination: "orders", messageType: "placed", payload: { cents: 5 } });
    // @ts-expect-error The type is misspelt.
    await typed.enqueueMany(tx, [{ destination: "orders", messageType: "payed", payload: { cents: 5 } }]);
  });
});
