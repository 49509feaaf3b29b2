// `outbox.transaction` inside another one is a savepoint.

import assert from "node:assert/strict";
import { AsyncResource } from "node:async_hooks";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { NotInTransactionError } from "outbox-relay-client";
import { withRollback } from "outbox-relay-client/testing";
import { Declined, notesOf, payloads, type Setup } from "./setup.js";

const ROLLED_BACK = { name: "NotInTransactionError", message: /that started this code was rolled back/ };
const WAITING = "SELECT FROM pg_stat_activity WHERE datname = current_database() AND cardinality(pg_blocking_pids(pid)) > 0";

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

  test("work that starts after the commit begins a transaction of its own", async () => {
    let timer: Promise<unknown> | undefined;
    const ended: Promise<unknown> = setup.outbox.transaction(async () => {
      timer = ended.then(() => setup.outbox.transaction((tx) => write(tx, "a"), setup.library.serializable));
    });
    await ended;
    await timer;
    await assertCommitted("a");
  });

  test("a slower branch is refused after the rollback, but the caller may try again", async () => {
    let slower: Promise<unknown> | undefined;
    const failing: Promise<unknown> = setup.outbox.transaction(() => {
      slower = Promise.resolve().then(() => failing.catch(() => place("slower")));
      return Promise.all([slower, decline()]);
    });
    await assert.rejects(failing, Declined);
    await assert.rejects(slower ?? assert.fail(), ROLLED_BACK);
    await place("again");
    await assertCommitted("again");
  });

  test("a timer of a rolled-back transaction is refused for one minute from its first call, however late that is", async (t) => {
    let tick = place;
    const failing = setup.outbox.transaction(() => {
      tick = AsyncResource.bind(place); // A timer keeps its async context in the same way.
      return decline();
    });
    await assert.rejects(failing, Declined);
    const now = performance.now.bind(performance);
    let passed = 3_600_000;
    t.mock.method(performance, "now", () => now() + passed);
    await assert.rejects(tick("first"), ROLLED_BACK);
    passed += 50_000;
    await assert.rejects(tick("second"), ROLLED_BACK);
    passed += 10_001;
    await tick("third");
    await assertCommitted("third");
  });

  test("work that starts during the COMMIT waits for it, and is refused if it fails", async () => {
    const { owner } = setup.database;
    for (const end of ["ROLLBACK", "COMMIT"]) {
      // The key of a note is checked at the commit, which waits for this rival.
      const rival = await owner.connect();
      try {
        await rival.query(`BEGIN; INSERT INTO note VALUES ('${end}')`);
        let followUp = place;
        const outer = Promise.allSettled([
          setup.outbox.transaction(async (tx) => {
            followUp = AsyncResource.bind(place);
            await sql(tx)`INSERT INTO note VALUES (${end}) RETURNING text`;
          }),
        ]);
        while (!(await owner.query(WAITING)).rowCount) await sleep(5);
        const late = Promise.allSettled([followUp(`after ${end}`)]);
        await rival.query(end);
        const expected = end === "ROLLBACK" ? "fulfilled" : "rejected";
        assert.deepEqual([(await outer)[0].status, (await late)[0].status], [expected, expected]);
      } finally {
        rival.release(true);
      }
    }
    assert.deepEqual(await payloads(setup), ["after ROLLBACK"]);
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
