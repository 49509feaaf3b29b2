// What the outbox stores and refuses.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { test } from "node:test";
import { inspect } from "node:util";
import { type Message, MessageIdConflictError, MessageRefusedError } from "outbox-relay-client";
import { assertEnqueued, assertNotEnqueued, withRollback } from "outbox-relay-client/testing";
import { camelCase, cases, messageOf } from "../support/cases.js";
import { payloads, type Setup } from "./setup.js";

export function messageCases(setup: Setup): void {
  const one = (message: Message) => setup.outbox.transaction((tx) => setup.outbox.enqueue(tx, message));
  const many = (messages: Message[]) => setup.outbox.transaction((tx) => setup.outbox.enqueueMany(tx, messages));
  const rowOf = async (id: unknown) => (await setup.database.owner.query("SELECT * FROM outbox.message WHERE id = $1", [id])).rows[0];
  const calls = { enqueue: one, enqueueMany: async (message: Message) => (await many([message]))[0] };

  for (const [call, enqueue] of Object.entries(calls)) {
    for (const { name, message, stored } of cases.accepted) {
      test(`${call} accepts: ${name}`, async () => {
        const row = await rowOf(await enqueue(messageOf(message)));
        for (const [column, expected] of Object.entries(stored ?? message)) {
          const isJson = column === "payload" && typeof expected !== "string";
          assert.deepEqual(isJson ? JSON.parse(row.payload) : row[column], expected, column);
        }
      });
    }

    for (const { name, message, field } of cases.refused) {
      test(`${call} refuses: ${name}`, async () => {
        await assert.rejects(enqueue(messageOf(message)), { name: "MessageRefusedError", ...(field && { field: camelCase(field) }) });
        assert.deepEqual(await payloads(setup), []);
      });
    }

    for (const { name, first, second, outcome } of cases.duplicates) {
      test(`${call} with a known id: ${name}`, async () => {
        const id = await enqueue(messageOf(first));
        if (outcome === "conflict") await assert.rejects(enqueue(messageOf(second)), MessageIdConflictError);
        else assert.equal((await enqueue(messageOf(second))) === id, outcome === "same_id");
        assert.equal((await payloads(setup)).length, outcome === "new_id" ? 2 : 1);
      });
    }

    test(`${call} keeps text that looks like a date or a typed value`, async () => {
      const texts = ["2026-01-02T03:04:05.000Z", "true", "007", '{"prisma__type":"bytes","prisma__value":"AA=="}'];
      for (const payload of texts) await enqueue(messageOf({ payload }));
      assert.deepEqual(await payloads(setup), texts);
    });

    test(`${call} doesn't quote a refused payload`, async () => {
      const error = await enqueue(messageOf({ payload: "s3cret\u0001" })).catch((caught) => caught);
      assert(error instanceof MessageRefusedError);
      assert.doesNotMatch(inspect(error, { depth: null, showHidden: true }), /s3cret|SELECT/);
    });
  }

  test("10,000 messages in one call get their ids in order", async () => {
    const texts = Array.from({ length: 10_000 }, (_, n) => `{"n":${n}}`);
    const ids = await many(texts.map((payload) => messageOf({ payload })));
    const { rows } = await setup.database.owner.query("SELECT id, payload FROM outbox.message ORDER BY id");
    assert.deepEqual(
      rows,
      texts.map((payload, n) => ({ id: ids[n], payload })),
    );
  });

  test("one refused message refuses all, and the error says which", async () => {
    for (const payload of ["", "\0"]) {
      await assert.rejects(many([messageOf(), messageOf({ payload })]), { message: /^not enqueued: messages\[1\]\.payload / });
    }
    assert.deepEqual(await payloads(setup), []);
    assert.deepEqual(await many([]), []);
  });

  test("a message can be rescheduled and cancelled by either of its ids", async () => {
    const { outbox } = setup;
    const availableAt = new Date("2099-01-02T03:04:05.678Z");
    for (const isByRowId of [true, false]) {
      const messageId = randomUUID();
      const id = await one(messageOf({ messageId }));
      const message = isByRowId ? id : { destination: "orders", messageId };
      assert.equal(await outbox.transaction((tx) => outbox.reschedule(tx, message, availableAt)), "rescheduled");
      assert.deepEqual((await rowOf(id)).available_at, availableAt);
      assert.equal(await outbox.transaction((tx) => outbox.cancel(tx, message)), "cancelled");
      assert.equal(await outbox.transaction((tx) => outbox.cancel(tx, message)), "not_found");
      assert.deepEqual(await payloads(setup), []);
    }
  });

  test("a message is received once, unless its transaction rolls back", async () => {
    const { outbox } = setup;
    const messageId = randomUUID();
    await withRollback(outbox, async (tx) => assert.equal(await outbox.receive(tx, "revenue", messageId), true));
    assert.equal(await outbox.transaction((tx) => outbox.receive(tx, "revenue", messageId)), true);
    assert.equal(await outbox.transaction((tx) => outbox.receive(tx, "revenue", messageId)), false);
  });

  test("the test helpers see the messages of an open transaction", async () => {
    const { outbox } = setup;
    await withRollback(outbox, async (tx) => {
      await assertNotEnqueued(outbox, {}, tx);
      const id = await outbox.enqueue(tx, messageOf({ payload: { id: 42, cents: 5 } }));
      assert.equal((await assertEnqueued(outbox, { payload: { id: 42 } }, tx)).id, id);
    });
    assert.deepEqual(await payloads(setup), []);
  });

  test("a missing schema is a SetupError, whatever its name", async () => {
    const outbox = setup.library.createOutbox({ schema: 'no $1 ? :such "schema"' });
    await assert.rejects(
      outbox.transaction((tx) => outbox.enqueue(tx, messageOf())),
      { name: "SetupError", message: /such .*3F000.*OUTBOX_SCHEMA/ },
    );
  });
}
