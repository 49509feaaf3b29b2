// When a wake is sent. wake.test.ts tests how it is sent.

import assert from "node:assert/strict";
import { AsyncResource } from "node:async_hooks";
import { test } from "node:test";
import { inspect } from "node:util";
import { messageOf } from "../support/cases.js";
import { Declined, type Setup } from "./setup.js";

export function wakeCases(setup: Setup): void {
  /** An outbox that notes, for each wake, how many messages another session can see at that moment. */
  function watched() {
    const wakes: number[] = [];
    const warnings: string[] = [];
    const send = async () => wakes.push((await setup.database.owner.query("SELECT FROM outbox.message")).rows.length);
    const logger = { warn: (warning: string) => warnings.push(warning) };
    const outbox = setup.library.createOutbox({ wakeQueueUrl: "http://127.0.0.1/unused", sqs: { send }, logger });
    const sent = () => outbox.flush(60_000).then(() => wakes);
    return { outbox, sent, warnings };
  }

  test("one wake follows the outermost commit", async () => {
    const { outbox, sent, warnings } = watched();
    await outbox.transaction(async (tx) => {
      await setup.library.savepoint(tx, (inner) => outbox.enqueueMany(inner, [messageOf(), messageOf()]));
      assert.deepEqual(await sent(), []);
    });
    assert.deepEqual(await sent(), [2]);
    assert.deepEqual(warnings, []);
  });

  test("no wake follows a rollback, a failed commit, or a commit without a message", async () => {
    const { outbox, sent } = watched();
    const rollback = outbox.transaction(async (tx) => {
      await outbox.enqueue(tx, messageOf());
      await outbox.savepoint(tx, (other) => outbox.cancel(other, "0"));
      throw new Declined();
    });
    await assert.rejects(rollback, Declined);
    const failedCommit = outbox.transaction(async (tx) => {
      await outbox.enqueue(tx, messageOf());
      await setup.library.byHand.bind(null, tx)`INSERT INTO note VALUES ('twice'), ('twice') RETURNING text`;
      await outbox.enqueue(tx, messageOf());
    });
    await assert.rejects(failedCommit, (error) => /23505/.test(inspect(error, { depth: null })));
    assert.deepEqual(await sent(), []);
  });

  test("the wake follows the commit of the call's own transaction, wherever the call is made", async () => {
    const { outbox, sent, warnings } = watched();
    await outbox.transaction(async (tx) => {
      await outbox.savepoint(tx, () => outbox.enqueue(tx, messageOf()));
      assert.deepEqual(await sent(), []);
    });
    assert.deepEqual(await sent(), [1]);

    // A job queue or a batching loader runs its callbacks outside the transaction's async context.
    const outside = new AsyncResource("elsewhere");
    await outbox.transaction((tx) => outside.runInAsyncScope(() => outbox.enqueue(tx, messageOf())));
    assert.deepEqual(await sent(), [1, 2]);
    assert.deepEqual(warnings, []);
  });

  test("a commit wakes each tenant that it wrote to, and an invalid name doesn't fail it", async () => {
    const bodies: string[] = [];
    const send = async ({ input }: { input: { Entries: { MessageBody: string }[] } }) => {
      bodies.push(...input.Entries.map((entry) => entry.MessageBody));
    };
    const outbox = setup.library.createOutbox({ wakeQueueUrl: "http://127.0.0.1/unused", sqs: { send }, logger: { warn() {} } });
    await outbox.transaction(async (tx) => {
      for (const tenant of ["acme", "not valid", "globex", "acme"]) await outbox.forSource(tenant).enqueue(tx, messageOf());
    });
    await outbox.flush(60_000);
    assert.deepEqual(bodies, ['{"source":"acme"}', '{"source":"globex"}']);
    assert.equal((await setup.database.owner.query("SELECT FROM outbox.message")).rows.length, 4);
  });

  test("a reschedule and a cancel wake the relay", async () => {
    const id = await setup.outbox.transaction((tx) => setup.outbox.enqueue(tx, messageOf()));
    const { outbox, sent } = watched();
    await outbox.transaction((tx) => outbox.reschedule(tx, id, new Date()));
    assert.deepEqual(await sent(), [1]);
    await outbox.transaction((tx) => outbox.cancel(tx, id));
    assert.deepEqual(await sent(), [1, 0]);
  });

  test("the library's own transaction wakes if the library reports commits, and otherwise warns once", async () => {
    const { outbox, sent, warnings } = watched();
    await setup.library.ownTransaction(async (tx) => {
      await outbox.enqueue(tx, messageOf());
      await outbox.enqueue(tx, messageOf());
    });
    assert.deepEqual([await sent(), warnings.length], setup.library.reportsCommits ? [[2], 0] : [[], 1]);
  });
}
