// A nested transaction names its parent, with `outbox.savepoint`. `outbox.transaction` throws inside another one.

import assert from "node:assert/strict";
import { AsyncResource } from "node:async_hooks";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { NotInTransactionError } from "outbox-relay-client";
import { withRollback } from "outbox-relay-client/testing";
import { Declined, notesOf, type Setup } from "./setup.js";

const UNNAMED = { name: "OutboxError", message: /outbox\.savepoint\(tx, work\).*AsyncResource\.bind/ };

export function nestingCases(setup: Setup): void {
  const { sql, write, assertCommitted } = notesOf(setup);
  const place = (text: string) => setup.outbox.transaction((tx) => write(tx, text));
  const placeIn = (parent: unknown, text: string, { thenFail = false } = {}) => setup.outbox.savepoint(parent, (tx) => write(tx, text, { thenFail }));
  const decline = () => Promise.reject(new Declined());

  test("a transaction inside another one is refused before its work starts, through any outbox on the client", async () => {
    const { outbox, library } = setup;
    await outbox.transaction(async (tx) => {
      for (const through of [outbox, outbox.forSource("acme"), library.createOutbox()]) {
        await assert.rejects(through.transaction(() => assert.fail("the work ran")), UNNAMED);
      }
      await outbox.savepoint(tx, () => assert.rejects(place("refused"), UNNAMED));
      await write(tx, "a");
    });
    await library.ownTransaction((tx) => outbox.savepoint(tx, () => assert.rejects(place("refused"), UNNAMED)));
    await assertCommitted("a");
  });

  test("another request's job in a shared queue is refused, or commits by itself if it is bound", async () => {
    const bound = AsyncResource.bind(place);
    // Such a queue runs each job in the async context of the job before it.
    const failing = setup.outbox.transaction(async (tx) => {
      await assert.rejects(place("unbound"), UNNAMED);
      await bound("bound");
      await write(tx, "declined", { thenFail: true });
    });
    await assert.rejects(failing, Declined);
    await assertCommitted("bound");
  });

  test("a savepoint commits and rolls back with its parent, whoever began that", async () => {
    const { outbox, library } = setup;
    for (const [text, transaction] of [["a", outbox.transaction.bind(outbox)], ["b", library.ownTransaction]] as const) {
      await assert.rejects(transaction((tx) => outbox.savepoint(tx, (inner) => placeIn(inner, "undone")).then(decline)), Declined);
      await assert.rejects(transaction((tx) => library.createOutbox({}, tx).transaction((inner) => write(inner, "undone")).then(decline)), Declined);
      await transaction((tx) => assert.rejects(placeIn(tx, "undone", { thenFail: true }), Declined).then(() => placeIn(tx, text)));
    }
    await assertCommitted("a", "b");
  });

  test("a savepoint follows its tx, also in the async context of another transaction", async () => {
    const { outbox } = setup;
    const outside = new AsyncResource("another request");
    await outbox.transaction((tx) => {
      const failing = outside.runInAsyncScope(() => outbox.transaction(() => placeIn(tx, "a").then(decline)));
      return assert.rejects(failing, Declined);
    });
    await assertCommitted("a");
  });

  test("a savepoint needs an open transaction and a function", async () => {
    const { outbox } = setup;
    const [ended] = await outbox.transaction(async (tx) => [tx]);
    for (const tx of [outbox.adapter.db, undefined, ended]) await assert.rejects(placeIn(tx, "a"), NotInTransactionError);
    await assert.rejects(Reflect.apply(outbox.savepoint, outbox, [decline]), /takes the open tx/);
    await assertCommitted();
  });

  test("a savepoint that fails undoes only its own work", async () => {
    const { outbox } = setup;
    await outbox.transaction(async (tx) => {
      assert.equal(await placeIn(tx, "a"), "a");
      await assert.rejects(placeIn(tx, "b", { thenFail: true }), Declined);
      await assert.rejects(outbox.savepoint(tx, async (inner) => write(inner, "c").then(() => sql(inner)`SELECT 1 / 0`)));
      await assert.rejects(setup.library.savepoint(tx, (inner) => placeIn(inner, "d").then(decline)), Declined);
      await write(tx, "e");
      await assertCommitted();
    });
    await assertCommitted("a", "e");
  });

  test("a savepoint that swallows a database error rejects, and undoes only its own work", async () => {
    const { outbox } = setup;
    await outbox.transaction(async (tx) => {
      await assert.rejects(outbox.savepoint(tx, (inner) => write(inner, "a").then(() => Promise.allSettled([sql(inner)`SELECT 1 / 0`]))));
      await write(tx, "b");
    });
    await assertCommitted("b");
  });

  test("savepoints that start together take turns, and the commit waits for one that lacks an await", async () => {
    await setup.outbox.transaction(async (tx) => {
      await Promise.allSettled(["a", "b", "c"].map((text) => placeIn(tx, text, { thenFail: text === "b" })));
      void placeIn(tx, "d");
    });
    await assertCommitted("a", "c", "d");
  });

  test("no savepoint survives a parallel one's failure", async () => {
    let branches: Promise<unknown>[] = [];
    const failing = setup.outbox.transaction((tx) => {
      branches = ["a", "b", "c", "d"].map((text) => placeIn(tx, text, { thenFail: text === "b" }));
      return Promise.all(branches);
    });
    await assert.rejects(failing, Declined);
    await Promise.allSettled(branches);
    await assertCommitted();
  });

  test("an outbox that was created on a transaction refuses options before its work starts", async () => {
    const { outbox, library } = setup;
    const serializable = (parent: unknown) => library.createOutbox({}, parent).transaction((tx) => write(tx, "refused"), library.serializable);
    await library.ownTransaction((tx) => assert.rejects(serializable(tx), /takes no options/));
    await outbox.transaction(async (tx) => {
      await assert.rejects(serializable(tx), /takes no options/);
      await library.createOutbox({}, tx).transaction((inner) => write(inner, "a"), { isolationLevel: undefined });
    });
    await assertCommitted("a");
  });

  test("work that starts after the commit begins a transaction of its own", async () => {
    let timer: Promise<unknown> | undefined;
    const ended: Promise<unknown> = setup.outbox.transaction(async () => {
      timer = ended.then(() => setup.outbox.transaction((tx) => write(tx, "a"), setup.library.serializable));
    });
    await ended;
    await timer;
    await assertCommitted("a");
  });

  test("a call just after the work has returned waits for the commit, and begins a transaction of its own", async () => {
    const { outbox, library } = setup;
    async function placeAndFollowUp(): Promise<void> {
      const followUp = Promise.withResolvers<unknown>();
      await outbox.transaction(async (tx) => {
        await write(tx, "a");
        setImmediate(() => followUp.resolve(outbox.transaction((next) => write(next, "b"), library.serializable)));
      });
      await followUp.promise;
    }
    await withRollback(outbox, placeAndFollowUp);
    await placeAndFollowUp();
    await assertCommitted("a", "b");
  });

  test("a call doesn't wait for a commit that waits for the call", async () => {
    await setup.outbox.transaction(async (tx) => {
      const late = sleep(5).then(() => assert.rejects(place("refused"), UNNAMED));
      void setup.outbox.savepoint(tx, (inner) => late.then(() => write(inner, "a")));
    });
    await assertCommitted("a");
  });

  test("a slower branch is refused after the rollback, but the caller may try again", async () => {
    let slower: Promise<unknown> | undefined;
    const failing: Promise<unknown> = setup.outbox.transaction((tx) => {
      slower = Promise.resolve().then(() => failing.catch(() => placeIn(tx, "slower")));
      return Promise.all([slower, decline()]);
    });
    await assert.rejects(failing, Declined);
    await assert.rejects(slower ?? assert.fail(), NotInTransactionError);
    await place("again");
    await assertCommitted("again");
  });

  test("a shared timer that was started in a rolled-back transaction commits its later work", async () => {
    let tick = place;
    const failing = setup.outbox.transaction(() => {
      tick = AsyncResource.bind(place); // A timer keeps its async context in the same way.
      return decline();
    });
    await assert.rejects(failing, Declined);
    await tick("a");
    await assertCommitted("a");
  });

  test("a late call of a savepoint joins the outer transaction, or is refused after a rollback", async () => {
    const { outbox } = setup;
    await outbox.transaction(async (tx) => {
      const late: Promise<unknown>[] = [];
      const kept: Promise<unknown> = outbox.savepoint(tx, async (inner) => late.push(kept.then(() => placeIn(inner, "a"))));
      await kept;
      await late.pop();
      const undone: Promise<unknown> = outbox.savepoint(tx, async (inner) => late.push(undone.catch(() => placeIn(inner, "b"))) && decline());
      await assert.rejects(undone, Declined);
      await assert.rejects(late.pop() ?? assert.fail(), NotInTransactionError);
      await assertCommitted();
    });
    await assertCommitted("a");
  });

  test("withRollback undoes the transactions of the code under test, which nest as they do in production", async () => {
    const { outbox, library } = setup;
    await withRollback(outbox, async () => {
      await outbox.transaction((tx) => placeIn(tx, "a"), library.serializable);
      await Promise.all([place("b"), place("c")]);
      await withRollback(outbox, () => place("d"));
      await assert.rejects(outbox.transaction(() => place("e")), UNNAMED);
    });
    await assertCommitted();
  });
}
