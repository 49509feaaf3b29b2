// Round trips, and what is special about one library.

import assert from "node:assert/strict";
import { after, test } from "node:test";
import { PrismaPg } from "@prisma/adapter-pg";
import createKnex from "knex";
import { NotInTransactionError } from "outbox-relay-client";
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

for (const [name, connect] of Object.entries(libraries)) {
  // Drizzle doesn't let postgres.js prepare statements, so that driver first asks for the parameters' types, as for any query.
  const roundTrips = name === "Drizzle on postgres.js" ? 2 : 1;
  test(`${name}: round trips of each call: ${roundTrips}`, async (t) => {
    const proxy = await countingProxy(database.applicationUrl);
    const library = await connect(proxy.url, false);
    t.after(() => library.close().finally(proxy.close));
    const outbox = library.createOutbox();
    await outbox.transaction(async (tx) => {
      const calls = [
        () => outbox.enqueue(tx, messageOf()),
        () => outbox.enqueueMany(tx, [messageOf(), messageOf()]),
        () => outbox.reschedule(tx, "0", new Date()),
        () => outbox.cancel(tx, "0"),
      ];
      for (const call of calls) {
        await call(); // postgres.js prepares a statement on its first use.
        proxy.counter.roundTrips = 0;
        await call();
        assert.equal(proxy.counter.roundTrips, roundTrips);
      }
    });
  });
}

test("pg: a single client works, but only inside a transaction", async (t) => {
  const client = new pg.Client(database.applicationUrl);
  await client.connect();
  t.after(() => client.end());
  const outbox = forPg(client);
  assert.match(await outbox.transaction((tx) => outbox.enqueue(tx, messageOf())), /^\d+$/);
  await assert.rejects(outbox.enqueue(client, messageOf()), NotInTransactionError);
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
