// A message is committed with the application's data, or not at all.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { test } from "node:test";
import { inspect } from "node:util";
import { MessageRefusedError, NotInTransactionError, OutboxError } from "outbox-relay-client";
import { messageOf } from "../support/cases.js";
import { Declined, notesOf, type Setup } from "./setup.js";

export function transactionCases(setup: Setup): void {
  const { sql, write, assertCommitted } = notesOf(setup);

  test("a commit keeps the data and the message, and a rollback neither", async () => {
    assert.equal(await setup.outbox.transaction((tx) => write(tx, "a")), "a");
    await assert.rejects(
      setup.outbox.transaction((tx) => write(tx, "b", { thenFail: true })),
      Declined,
    );
    await assertCommitted("a");
  });

  test("the library's own transactions work too", async () => {
    await setup.library.ownTransaction((tx) => write(tx, "a"));
    await assert.rejects(
      setup.library.ownTransaction((tx) => write(tx, "b", { thenFail: true })),
      Declined,
    );
    await assertCommitted("a");
  });

  test("a savepoint undoes only its own message, and contains a refusal", async () => {
    const { outbox, library } = setup;
    await outbox.transaction(async (tx) => {
      await library.savepoint(tx, (inner) => write(inner, "a"));
      await assert.rejects(
        library.savepoint(tx, (inner) => write(inner, "b", { thenFail: true })),
        Declined,
      );
      await assert.rejects(
        library.savepoint(tx, (inner) => outbox.enqueue(inner, messageOf({ payload: "" }))),
        MessageRefusedError,
      );
      await write(tx, "c");
    });
    await assertCommitted("a", "c");
  });

  test("a refusal that is caught without a savepoint doesn't look like a commit", async () => {
    const swallowing = setup.outbox.transaction(async (tx) => {
      await write(tx, "a");
      await assert.rejects(setup.outbox.enqueue(tx, messageOf({ payload: "" })), MessageRefusedError);
    });
    await assert.rejects(swallowing, (error: Error) => /rolled back/.test(error.message) && error.cause instanceof MessageRefusedError);
    await assertCommitted();
  });

  test("an outbox that is created on a transaction uses savepoints", async () => {
    await setup.library.ownTransaction(async (tx) => {
      const outbox = setup.library.createOutbox({}, tx);
      await outbox.transaction((inner) => write(inner, "a"));
      await assert.rejects(
        outbox.transaction((inner) => write(inner, "b", { thenFail: true })),
        Declined,
      );
      await assertCommitted();
    });
    await assertCommitted("a");
  });

  test("every call outside a transaction is refused", async () => {
    const { outbox } = setup;
    let ended: unknown;
    await outbox.transaction(async (tx) => {
      ended = tx;
    });
    for (const tx of [outbox.adapter.db, ended, undefined, {}]) {
      await assert.rejects(outbox.enqueue(tx, messageOf()), NotInTransactionError);
      await assert.rejects(outbox.enqueueMany(tx, [messageOf()]), NotInTransactionError);
      await assert.rejects(outbox.enqueueMany(tx, []), NotInTransactionError);
      await assert.rejects(outbox.cancel(tx, "1"), NotInTransactionError);
      await assert.rejects(outbox.reschedule(tx, "1", new Date()), NotInTransactionError);
      await assert.rejects(outbox.receive(tx, "revenue", randomUUID()), NotInTransactionError);
    }
    await assertCommitted();
  });

  test("a commit waits for calls that lack an await", async () => {
    const { outbox } = setup;
    await outbox.transaction(async (tx) => {
      await sql(tx)`INSERT INTO note VALUES ('a'), ('b') RETURNING text`;
      void outbox.enqueue(tx, messageOf({ payload: "a" })).then(() => outbox.enqueueMany(tx, [messageOf({ payload: "b" })]));
    });
    await assertCommitted("a", "b");
  });

  test("a failed call that lacks an await rolls back", async () => {
    const { outbox } = setup;
    const [refusedByPostgres, refusedByClient] = [messageOf({ payload: "" }), messageOf({ payload: undefined })];
    const endings: ((tx: unknown) => Promise<void>)[] = [
      async (tx) => void outbox.enqueue(tx, refusedByPostgres),
      async (tx) => void outbox.enqueue(tx, refusedByClient),
      async (tx) => {
        void outbox.enqueue(tx, refusedByClient);
        await write(tx, "b");
      },
    ];
    for (const ending of endings) {
      const failing = outbox.transaction((tx) => write(tx, "a").then(() => ending(tx)));
      await assert.rejects(failing, MessageRefusedError);
    }
    await assertCommitted();
  });

  test("a refusal by the client can be caught without a savepoint", async () => {
    await setup.outbox.transaction(async (tx) => {
      await write(tx, "a");
      try {
        await setup.outbox.enqueue(tx, messageOf({ payload: undefined }));
      } catch (error) {
        assert(error instanceof MessageRefusedError);
      }
    });
    await assertCommitted("a");
  });

  test("a payload with a query that lacks an await is refused", async () => {
    const { outbox } = setup;
    await outbox.transaction(async (tx) => {
      const query = sql(tx)`SELECT text FROM note`;
      await assert.rejects(outbox.enqueue(tx, messageOf({ payload: query })), /payload is or contains a promise/);
      await assert.rejects(outbox.enqueue(tx, messageOf({ payload: { notes: [query] } })), { field: "payload" });
      await query;
    });
  });

  test("a call that nobody awaits doesn't outlive a rollback", async () => {
    const { outbox } = setup;
    const forgotten: Promise<unknown>[] = [];
    const failing = outbox.transaction(async (tx) => {
      const enqueue = () => outbox.enqueue(tx, messageOf()).catch(() => {});
      forgotten.push(enqueue(), new Promise(setImmediate).then(enqueue));
      throw new Declined();
    });
    await assert.rejects(failing, Declined);
    await Promise.all(forgotten);
    await assertCommitted();
  });

  test("a serialization failure stays the library's own error, without the payload", async () => {
    const { outbox, library } = setup;
    const message = messageOf({ messageId: randomUUID(), payload: "s3cret" });
    const racing = outbox.transaction(async (tx) => {
      await sql(tx)`SELECT text FROM note`;
      await library.ownTransaction((other) => outbox.enqueue(other, message));
      await outbox.enqueue(tx, message);
    }, library.serializable);
    await assert.rejects(racing, (error) => {
      const logged = inspect(error, { depth: null });
      assert.match(logged, /40001/);
      assert.doesNotMatch(logged, /s3cret/);
      return !(error instanceof OutboxError);
    });
  });
}
