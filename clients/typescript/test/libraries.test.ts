// Round trips, and what is special about one library.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { createRequire } from "node:module";
import { after, type TestContext, test } from "node:test";
import { inspect } from "node:util";
import { PrismaPg } from "@prisma/adapter-pg";
import createKnex from "knex";
import { NotInTransactionError } from "outbox-relay-client";
import { createOutbox as forDrizzle } from "outbox-relay-client/drizzle";
import { createOutbox as forKnex } from "outbox-relay-client/knex";
import { createOutbox as forPg } from "outbox-relay-client/pg";
import { createOutbox as forPrisma } from "outbox-relay-client/prisma";
import pg from "pg";
import { PrismaClient } from "./generated/client.js";
import { messageOf } from "./support/cases.js";
import { createDatabase } from "./support/database.js";
import { libraries } from "./support/libraries.js";
import { countingProxy } from "./support/network.js";

const database = await createDatabase();
after(() => database.drop());

/** The round trips of each kind of call, on a connection that has made it before. */
async function roundTrips(t: TestContext, connect: (typeof libraries)[string], isPooled: boolean): Promise<number[]> {
  const proxy = await countingProxy(database.applicationUrl);
  const library = await connect(proxy.url, isPooled);
  t.after(() => library.close().finally(proxy.close));
  const outbox = library.createOutbox();
  return outbox.transaction(async (tx) => {
    const calls = [
      () => outbox.enqueue(tx, messageOf()),
      () => outbox.enqueueMany(tx, [messageOf(), messageOf()]),
      () => outbox.reschedule(tx, "0", new Date()),
      () => outbox.cancel(tx, "0"),
      () => outbox.receive(tx, "revenue", randomUUID()),
    ];
    const counts: number[] = [];
    for (const call of calls) {
      await call(); // postgres.js 3 prepares a statement on its first use.
      proxy.counter.roundTrips = 0;
      await call();
      counts.push(proxy.counter.roundTrips);
    }
    return counts;
  });
}

for (const [name, connect] of Object.entries(libraries)) {
  for (const isPooled of [false, true]) {
    // With `prepare: false`, postgres.js 3 asks for the parameters' types before every query.
    const expected = name === "postgres.js 3" && isPooled ? 2 : 1;
    test(`${name}${isPooled ? " with a pooler's settings" : ""}: round trips of each call: ${expected}`, async (t) => {
      assert.deepEqual(await roundTrips(t, connect, isPooled), Array(5).fill(expected));
    });
  }
}

test("every module has the same exports as CommonJS and as an ES module", async () => {
  const require = createRequire(import.meta.url);
  const { name, exports } = require("outbox-relay-client/package.json");
  for (const path of Object.keys(exports).filter((key) => key !== "./package.json")) {
    const module = path.replace(".", name);
    assert.deepEqual(Object.keys(require(module)).sort(), Object.keys(await import(module)).sort(), module);
  }
});

test("pg: a single client works, but only inside a transaction", async (t) => {
  const client = new pg.Client(database.applicationUrl);
  await client.connect();
  t.after(() => client.end());
  const outbox = forPg(client);
  assert.match(await outbox.transaction((tx) => outbox.enqueue(tx, messageOf())), /^\d+$/);
  await assert.rejects(outbox.enqueue(client, messageOf()), NotInTransactionError);
});

test("pg: a single client refuses to begin two transactions at once", async (t) => {
  const client = new pg.Client(database.applicationUrl);
  await client.connect();
  t.after(() => client.end());
  const outbox = forPg(client);
  const enqueue = () => outbox.transaction((tx) => outbox.enqueue(tx, messageOf()));
  await Promise.all([enqueue(), assert.rejects(enqueue(), /pass a Pool/)]);
});

test("pg: a swallowed error doesn't look like a commit", async () => {
  const outbox = forPg(database.owner);
  await assert.rejects(
    outbox.transaction((tx) => tx.query("SELECT 1 / 0").catch(() => {})),
    /rolled back/,
  );
});

test("pg: a lost connection fails only its transaction", async () => {
  const outbox = forPg(database.owner);
  await assert.rejects(
    outbox.transaction((tx) => tx.query("SELECT pg_terminate_backend(pg_backend_pid())")),
    { code: "57P01" },
  );
  assert.match(await outbox.transaction((tx) => outbox.enqueue(tx, messageOf())), /^\d+$/);
});

test("Drizzle: an error doesn't quote the payload, even if Drizzle is loaded as CommonJS", async () => {
  const { drizzle }: typeof import("drizzle-orm/node-postgres") = createRequire(import.meta.url)("drizzle-orm/node-postgres");
  const outbox = forDrizzle(drizzle(database.owner));
  const readOnly = outbox.transaction((tx) => outbox.enqueue(tx, messageOf({ payload: "s3cret" })), { accessMode: "read only" });
  const logged = inspect(await readOnly.catch((error) => error), { depth: null });
  assert.match(logged, /25006/);
  assert.doesNotMatch(logged, /s3cret/);
});

test("knex: trx.rollback() doesn't look like a commit", async (t) => {
  const knex = createKnex({ client: "pg", connection: database.applicationUrl });
  t.after(() => knex.destroy());
  await assert.rejects(
    forKnex(knex).transaction((trx) => trx.rollback()),
    /Transaction rejected/,
  );
});

test("Prisma: an extended client keeps its types, and is no transaction", async (t) => {
  const plain = new PrismaClient({ adapter: new PrismaPg({ connectionString: database.applicationUrl }) });
  t.after(() => plain.$disconnect());
  const prisma = plain.$extends({ result: { note: { loud: { needs: { text: true }, compute: (note) => note.text.toUpperCase() } } } });
  const outbox = forPrisma(prisma);
  const loud: string = await outbox.transaction(async (tx) => {
    const note = await tx.note.create({ data: { text: "hello" } });
    await outbox.enqueue(tx, messageOf({ payload: note }));
    return note.loud;
  });
  assert.equal(loud, "HELLO");
  await assert.rejects(outbox.enqueue(prisma, messageOf()), NotInTransactionError);
});
