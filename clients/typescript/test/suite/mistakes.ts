// Usual mistakes with a transaction, each with its outcome. property.test.ts combines them at random.

import assert from "node:assert/strict";
import { test } from "node:test";
import { MessageRefusedError, NotInTransactionError } from "outbox-relay-client";
import { messageOf } from "../support/cases.js";
import { Declined, notesOf, type Setup } from "./setup.js";

export function mistakeCases(setup: Setup): void {
  const { sql, write, assertCommitted } = notesOf(setup);
  const savepoint = (tx: unknown, work: (inner: unknown) => Promise<unknown>) =>
    setup.library.lacksSavepoints ? setup.library.createOutbox({}, tx).transaction(work) : setup.library.savepoint(tx, work);

  test("the application's swallowed error doesn't look like a commit", async () => {
    for (const before of [(tx: unknown) => write(tx, "a"), async () => {}]) {
      const swallowing = setup.outbox.transaction(async (tx) => {
        await before(tx);
        await assert.rejects(async () => sql(tx)`SELECT 1 / 0`);
      });
      await assert.rejects(swallowing, /rolled back, because a statement failed/);
    }
    await assertCommitted();
  });

  test("the work can still choose its isolation level", async () => {
    await setup.outbox.transaction(async (tx) => {
      await sql(tx)`SET TRANSACTION ISOLATION LEVEL SERIALIZABLE`;
      await write(tx, "a");
    });
    await assertCommitted("a");
  });

  test("a call after the library's own transaction has ended is refused", async () => {
    let ended: unknown;
    await setup.library.ownTransaction(async (tx) => {
      ended = tx;
    });
    await assert.rejects(setup.outbox.enqueue(ended, messageOf()));
    await assertCommitted();
  });

  test("calls that start together keep their order", async () => {
    const enqueue = (tx: unknown, payload: string) => setup.outbox.enqueue(tx, messageOf({ payload }));
    await setup.outbox.transaction((tx) =>
      Promise.all([
        enqueue(tx, "a"),
        sql(tx)`INSERT INTO note VALUES ('a'), ('b'), ('c') RETURNING text`,
        enqueue(tx, "b"),
        enqueue(tx, "c"),
      ]),
    );
    await assertCommitted("a", "b", "c");
  });

  test("a rollback to a savepoint doesn't overtake a call", async () => {
    await setup.outbox.transaction(async (tx) => {
      const racing = (inner: unknown) => Promise.all([setup.outbox.enqueue(inner, messageOf()), Promise.reject(new Declined())]);
      await assert.rejects(setup.library.savepoint(tx, racing), Declined);
    });
    await assertCommitted();
  });

  test("a rollback doesn't overtake the writes of other branches", async () => {
    let branches: Promise<unknown>[] = [];
    const failing = setup.outbox.transaction((tx) => {
      branches = ["a", "b", "c", "d"].map((text) => write(tx, text));
      return Promise.all([...branches, Promise.reject(new Declined())]);
    });
    await assert.rejects(failing, Declined);
    await Promise.allSettled(branches);
    await assertCommitted();
  });

  test("a savepoint after a swallowed error doesn't let later writes commit", async () => {
    const swallowing = setup.outbox.transaction(async (tx) => {
      await Promise.allSettled([sql(tx)`SELECT 1 / 0`]);
      await Promise.allSettled([savepoint(tx, async () => {})]);
      await write(tx, "a");
    });
    await assert.rejects(swallowing);
    await assertCommitted();
  });

  test("a commit waits for a function that lacks an await", async () => {
    await setup.outbox.transaction(async (tx) => void write(tx, "a").then(() => write(tx, "b")));
    await assertCommitted("a", "b");
  });

  test("a failed call that lacks an await rolls its savepoint back", async () => {
    await setup.outbox.transaction(async (tx) => {
      const forgetful = savepoint(tx, async (inner) => {
        await write(inner, "a");
        void setup.outbox.enqueue(inner, messageOf({ messageId: "not a UUID" }));
      });
      await assert.rejects(forgetful, MessageRefusedError);
      await write(tx, "b");
    });
    await assertCommitted("b");
  });

  test("a late call of a rolled-back savepoint is refused, with either handle", async () => {
    await setup.outbox.transaction(async (tx) => {
      const late: Promise<unknown>[] = [];
      const failing: Promise<unknown> = savepoint(tx, async (inner) => {
        for (const handle of [inner, tx]) late.push(failing.catch(() => setup.outbox.enqueue(handle, messageOf())));
        throw new Declined();
      });
      await assert.rejects(failing, Declined);
      await Promise.all(late.map((call) => assert.rejects(call, NotInTransactionError)));
    });
    await assertCommitted();
  });

  test("savepoints that start together don't undo each other", async () => {
    await setup.outbox.transaction((tx) =>
      Promise.allSettled(["a", "b", "c"].map((text) => savepoint(tx, (inner) => write(inner, text, { thenFail: text === "b" })))),
    );
    await assertCommitted("a", "c");
  });

  test("a savepoint can't undo a parallel write unnoticed", async () => {
    const racing = setup.outbox.transaction(async (tx) => {
      await Promise.allSettled([
        sql(tx)`INSERT INTO note VALUES ('a') RETURNING text`,
        savepoint(tx, () => Promise.reject(new Declined())),
      ]);
      await setup.outbox.enqueue(tx, messageOf({ payload: "a" }));
    });
    await assert.rejects(racing, /also undid work that ran beside it/);
    await assertCommitted();
  });

  test("two requests in the application's one transaction don't undo each other", async () => {
    await setup.library.ownTransaction(async (tx) => {
      const outbox = setup.library.createOutbox({}, tx);
      await Promise.allSettled(["a", "b"].map((text) => outbox.transaction((inner) => write(inner, text, { thenFail: text === "a" }))));
    });
    await assertCommitted("b");
  });

  test("a ROLLBACK is noticed behind a comment too", async () => {
    const ended = setup.outbox.transaction(async (tx) => {
      await sql(tx)`-- Undo it.
        /* All of it. */ abort`;
      await assert.rejects(setup.outbox.enqueue(tx, messageOf()));
    });
    await assert.rejects(ended, (error) => !(error instanceof assert.AssertionError));
    await assertCommitted();
  });

  test("after a ROLLBACK in SQL, calls are refused and the transaction rejects", async () => {
    for (const before of [(tx: unknown) => write(tx, "a"), async () => {}]) {
      let outcome: string | undefined;
      const ended = setup.outbox.transaction(async (tx) => {
        await before(tx);
        await sql(tx)`ROLLBACK`;
        outcome = await setup.outbox.enqueue(tx, messageOf()).catch(() => "refused");
      });
      await assert.rejects(ended);
      assert.equal(outcome, "refused");
    }
    await assertCommitted();
  });
}
