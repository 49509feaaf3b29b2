// What a transaction costs in correct code.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, test } from "node:test";
import { Inbox, ignore } from "outbox-relay-client";
import { messageOf } from "./support/cases.js";
import { contextWith, recordingLogger, recordOf } from "./support/consumer.js";
import { createDatabase } from "./support/database.js";
import { libraries } from "./support/libraries.js";
import { countingProxy } from "./support/network.js";

const database = await createDatabase();
after(() => database.drop());

// pg warns once in a process, if a statement has to wait behind two others.
const warnings: string[] = [];
process.on("warning", ({ message }) => warnings.push(message));

for (const [name, connect] of Object.entries(libraries)) {
  test(`${name}: a transaction sends one statement more than by hand, in any order`, async (t) => {
    const proxy = await countingProxy(database.applicationUrl);
    const library = await connect(proxy.url, false, 1);
    t.after(() => library.close().finally(proxy.close));
    const outbox = library.createOutbox();
    type Call = (tx: unknown) => PromiseLike<unknown>;
    const read: Call = (tx) => library.byHand.bind(null, tx)`SELECT count(*)::text FROM note`;
    const write: Call = (tx) => library.byHand.bind(null, tx)`INSERT INTO note VALUES (${randomUUID()}) RETURNING text`;
    const enqueue: Call = (tx) => outbox.enqueue(tx, messageOf());
    const receive: Call = (tx) => outbox.receive(tx, "revenue", randomUUID());

    const counted = () => proxy.counter.statements - (library.checkoutStatements ?? 0);
    async function statements(work: (tx: unknown) => Promise<unknown>): Promise<number> {
      proxy.counter.statements = 0;
      await outbox.transaction(work);
      return counted();
    }
    await statements(async () => {}); // Some libraries query a new connection.
    for (const calls of [[write, enqueue], [enqueue, write], [read, enqueue, write], [receive, write], [read]]) {
      const expected = calls.length + ["BEGIN", "the check", "COMMIT"].length;
      const inOrder = async (tx: unknown) => {
        for (const call of calls) await call(tx);
      };
      assert.equal(await statements(inOrder), expected);
      if (calls.length === 2) assert.equal(await statements((tx) => Promise.all(calls.map((call) => call(tx)))), expected);
    }

    const inbox = new Inbox(library.createOutbox({ logger: recordingLogger() }), "revenue", { keepDays: null });
    for (const deliver of [() => inbox.handle(recordOf(), write), () => inbox.consume({ Records: [recordOf()] }, contextWith(600_000), write)]) {
      proxy.counter.statements = 0;
      await deliver();
      assert.equal(counted(), ["BEGIN", "receive", "write", "the check", "COMMIT"].length);
    }
    proxy.counter.statements = 0;
    await inbox.handle(recordOf(), { t: ignore });
    assert.equal(proxy.counter.statements, 0);
    assert.deepEqual(warnings, []);
  });

  test(`${name}: a transaction takes no second connection from the pool`, async (t) => {
    const library = await connect(database.applicationUrl, false, 1);
    t.after(() => library.close());
    const outbox = library.createOutbox();
    const asked: string[] = [];
    const { query } = outbox.adapter;
    outbox.adapter.query = (tx, sql, values) => {
      if (tx === outbox.adapter.db) asked.push(sql);
      return query(tx, sql, values);
    };
    const first = outbox.transaction((tx) => outbox.enqueue(tx, messageOf()));
    await Promise.all([first, outbox.transaction((tx) => outbox.enqueue(tx, messageOf()))]);
    assert.deepEqual(asked, []);
  });
}
