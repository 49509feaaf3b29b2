// `outbox.transaction` inside another one is a savepoint.

import assert from "node:assert/strict";
import { test } from "node:test";
import { NotInTransactionError } from "outbox-relay-client";
import { withRollback } from "outbox-relay-client/testing";
import { Declined, notesOf, type Setup } from "./setup.js";

export function nestingCases(setup: Setup): void {
  const { sql, write, assertCommitted } = notesOf(setup);
  const place = (text: string, { thenFail = false } = {}) => setup.outbox.transaction((tx) => write(tx, text, { thenFail }));
  const decline = () => Promise.reject(new Declined());

  test("a nested transaction rolls back with the one around it, through any outbox on the client", async () => {
    for (const outbox of [setup.outbox, setup.outbox.forSource("acme"), setup.library.createOutbox()]) {
      await assert.rejects(outbox.transaction(() => outbox.transaction(() => place("a")).then(decline)), Declined);
    }
    await assertCommitted();
  });

  test("a nested transaction that fails undoes only its own work", async () => {
    const { outbox } = setup;
    await outbox.transaction(async (tx) => {
      assert.equal(await place("a"), "a");
      await assert.rejects(place("b", { thenFail: true }), Declined);
      await assert.rejects(outbox.transaction(async (inner) => write(inner, "c").then(() => sql(inner)`SELECT 1 / 0`)));
      await assert.rejects(setup.library.savepoint(tx, () => place("d").then(decline)), Declined);
      await write(tx, "e");
      await assertCommitted();
    });
    await assertCommitted("a", "e");
  });

  test("a nested transaction that swallows a database error rejects, and undoes only its own work", async () => {
    const { outbox } = setup;
    await outbox.transaction(async (tx) => {
      await assert.rejects(outbox.transaction((inner) => write(inner, "a").then(() => Promise.allSettled([sql(inner)`SELECT 1 / 0`]))));
      await write(tx, "b");
    });
    await assertCommitted("b");
  });

  test("nested transactions that start together take turns, and the commit waits for one that lacks an await", async () => {
    await setup.outbox.transaction(async () => {
      await Promise.allSettled(["a", "b", "c"].map((text) => place(text, { thenFail: text === "b" })));
      void place("d");
    });
    await assertCommitted("a", "c", "d");
  });

  test("no nested transaction survives a parallel one's failure", async () => {
    let branches: Promise<unknown>[] = [];
    const failing = setup.outbox.transaction(() => {
      branches = ["a", "b", "c", "d"].map((text) => place(text, { thenFail: text === "b" }));
      return Promise.all(branches);
    });
    await assert.rejects(failing, Declined);
    await Promise.allSettled(branches);
    await assertCommitted();
  });

  test("a nested transaction refuses options before its work starts", async () => {
    const { outbox, library } = setup;
    const serializable = (through = outbox) => through.transaction((tx) => write(tx, "refused"), library.serializable);
    await library.ownTransaction((tx) => assert.rejects(serializable(library.createOutbox({}, tx)), /takes no options/));
    await outbox.transaction(async () => {
      await assert.rejects(serializable(), /takes no options/);
      await outbox.transaction((tx) => write(tx, "a"), { isolationLevel: undefined });
    });
    await assertCommitted("a");
  });

  test("a timer that fires after the end begins a transaction of its own", async () => {
    for (const [text, end] of [["a", async () => {}], ["b", decline]] as const) {
      let timer: Promise<unknown> | undefined;
      const ended: Promise<unknown> = Promise.allSettled([
        setup.outbox.transaction(async () => {
          timer = ended.then(() => setup.outbox.transaction((tx) => write(tx, text), setup.library.serializable));
          await end();
        }),
      ]);
      await ended;
      await timer;
    }
    await assertCommitted("a", "b");
  });

  test("a late call of a nested transaction joins the outer one, or is refused after a rollback", async () => {
    await setup.outbox.transaction(async () => {
      const late: Promise<unknown>[] = [];
      const kept: Promise<unknown> = setup.outbox.transaction(async () => late.push(kept.then(() => place("a"))));
      await kept;
      await late.pop();
      const undone: Promise<unknown> = setup.outbox.transaction(async () => late.push(undone.catch(() => place("b"))) && decline());
      await assert.rejects(undone, Declined);
      await assert.rejects(late.pop() ?? assert.fail(), NotInTransactionError);
      await assertCommitted();
    });
    await assertCommitted("a");
  });

  test("withRollback undoes the transactions of the code under test, and takes the options of the outermost", async () => {
    const { outbox, library } = setup;
    await withRollback(outbox, async () => {
      await outbox.transaction((tx) => write(tx, "a"), library.serializable);
      await assert.rejects(outbox.transaction(() => outbox.transaction(decline, library.serializable)), /takes no options/);
    });
    await assertCommitted();
  });
}
