// Round trips, and what is special about one library.

import assert from "node:assert/strict";
import { AsyncResource } from "node:async_hooks";
import { randomUUID } from "node:crypto";
import { createRequire } from "node:module";
import { after, type TestContext, test } from "node:test";
import { inspect } from "node:util";
import { PrismaPg } from "@prisma/adapter-pg";
import { drizzle as drizzleOnPg } from "drizzle-orm/node-postgres";
import { pgTable, text } from "drizzle-orm/pg-core";
import createKnex from "knex";
import { Kysely, ParseJSONResultsPlugin, PostgresDialect } from "kysely";
import { NotInTransactionError, Outbox, SetupError } from "outbox-relay-client";
import { createOutbox as forDrizzle } from "outbox-relay-client/drizzle";
import { createOutbox as forKnex } from "outbox-relay-client/knex";
import { createOutbox as forKysely } from "outbox-relay-client/kysely";
import { installSql } from "outbox-relay-client/migrations";
import { createOutbox as forPg } from "outbox-relay-client/pg";
import { createOutbox as forPostgres } from "outbox-relay-client/postgres";
import { createOutbox as forPrisma } from "outbox-relay-client/prisma";
import { assertEnqueued, assertNotEnqueued } from "outbox-relay-client/testing";
import { createOutbox as forTypeorm } from "outbox-relay-client/typeorm";
import pg from "pg";
import postgres from "postgres";
import postgres3 from "postgres-3";
import { DataSource, EntitySchema, Repository } from "typeorm";
import { PrismaClient } from "./generated/client.js";
import { messageOf } from "./support/cases.js";
import { createDatabase } from "./support/database.js";
import { run } from "./support/environment.js";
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
    // With `prepare: false`, postgres.js 3 asks for the parameters' types before every query. Through Drizzle, so does version 4.
    const expected = (name === "postgres.js 3" && isPooled) || name === "Drizzle on postgres.js" ? 2 : 1;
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

test("a single client refuses a second transaction while the first one's work runs", async (t) => {
  const client = new pg.Client(database.applicationUrl);
  await client.connect();
  t.after(() => client.end());
  const outboxes = [forPg(client), forDrizzle(drizzleOnPg(client))] as Outbox<unknown>[];
  const elsewhere = new AsyncResource("another request");
  for (const first of outboxes) {
    for (const second of outboxes) {
      const begin = () => second.transaction(async () => "nested");
      await first.transaction(async (tx) => {
        await assert.rejects(elsewhere.runInAsyncScope(begin), /pass a Pool/);
        await assert.rejects(begin(), first === second ? /outbox\.savepoint/ : /pass a Pool/);
        assert.equal(await first.savepoint(tx, async () => "nested"), "nested");
      });
    }
  }
});

test("a transaction on another client is no savepoint", async (t) => {
  const pool = new pg.Pool({ connectionString: database.ownerUrl });
  t.after(() => pool.end());
  const failing = forPg(database.owner).transaction(async () => {
    await forPg(pool).transaction((tx) => tx.query("INSERT INTO note VALUES ('other client')"));
    throw new Error("declined");
  });
  await assert.rejects(failing, /declined/);
  assert(await hasNote("other client"));
});

test("a savepoint keeps a tenant's schema and source", async (t) => {
  await database.owner.query(installSql({ schema: "acme" }));
  const wakes: unknown[] = [];
  const sqs = { send: async (command: object) => wakes.push(Reflect.get(command, "input").MessageBody) };
  const outbox = forPg(database.owner, { wakeQueueUrl: "http://127.0.0.1/tenants", sqs });
  const tenant = outbox.forSource("acme", { schema: "acme" });
  t.after(() => database.owner.query("DROP SCHEMA acme CASCADE"));

  await tenant.transaction((tx) => tenant.savepoint(tx, (inner) => tenant.enqueue(inner, messageOf({ payload: "of a tenant" }))));
  await outbox.flush(60_000);
  await assertEnqueued(tenant, { payload: "of a tenant" });
  await assertNotEnqueued(outbox, { payload: "of a tenant" });
  assert.deepEqual(wakes, ['{"source":"acme"}']);
});

test("a nested transaction that commits or rolls back by hand ends only itself", async (t) => {
  const knex = createKnex({ client: "pg", connection: database.ownerUrl });
  const sql = postgres(database.ownerUrl);
  t.after(() => Promise.all([knex.destroy(), sql.end()]));
  const [onKnex, onPostgres] = [forKnex(knex), forPostgres(sql)];
  const failing = onKnex.transaction(async (outer) => {
    await assert.rejects(onKnex.savepoint(outer, async (trx) => trx.rollback()), /Transaction rejected/);
    await onKnex.savepoint(outer, async (trx) => trx.commit());
    await outer("note").insert({ text: "after both" });
    throw new Error("declined");
  });
  await assert.rejects(failing, /declined/);
  await onPostgres.transaction(async (outer) => {
    await assert.rejects(onPostgres.savepoint(outer, async (tx) => tx.rollback()), /rolled back/);
    await outer`INSERT INTO note VALUES ('after a rollback')`;
  });
  assert.deepEqual([await hasNote("after both"), await hasNote("after a rollback")], [false, true]);
});

test("hooks that change results don't make a new message a duplicate", async (t) => {
  const sql = postgres(database.ownerUrl, { transform: postgres.pascal });
  const knex = createKnex({ client: "pg", connection: database.ownerUrl, postProcessResponse: (result) => result.rows });
  const kysely = new Kysely({ dialect: new PostgresDialect({ pool: database.owner }), plugins: [new ParseJSONResultsPlugin()] });
  t.after(() => Promise.all([sql.end(), knex.destroy()]));
  for (const outbox of [forPostgres(sql), forKnex(knex), forKysely(kysely)] as Outbox<unknown>[]) {
    assert.equal(await outbox.transaction((tx) => outbox.receive(tx, "revenue", randomUUID())), true);
    await assertEnqueued(outbox, { id: await outbox.transaction((tx) => outbox.enqueue(tx, messageOf())) });
  }
});

test("an own adapter's unexpected result rolls back, even if the error is caught", async () => {
  const { db, transaction, inTransaction, query } = forPg(database.owner).adapter;
  const messageId = randomUUID();
  for (const shape of [undefined, [], [[], {}], [{ result: true }], [{ result: "TRUE" }], [{ a: "false", b: "true" }]]) {
    const odd: typeof query = (tx, sql, values) =>
      query(tx, sql, values).then((rows) => (sql.includes("receive") ? (shape as never) : rows));
    const outbox = new Outbox({ db, transaction, inTransaction, query: odd });
    await assert.rejects(
      outbox.transaction((tx) => outbox.receive(tx, "revenue", messageId).catch(() => {})),
      SetupError,
    );
  }
  const outbox = new Outbox({ db, transaction, inTransaction, query });
  assert.equal(await outbox.transaction((tx) => outbox.receive(tx, "revenue", messageId)), true);
});

test("Drizzle: a statement that fails just before the COMMIT doesn't look like a commit", async () => {
  let failLate = () => {};
  const logQuery = (sql: string) => sql === "commit" && failLate();
  const outbox = forDrizzle(drizzleOnPg(database.owner, { logger: { logQuery } }));
  const failing = outbox.transaction((tx) => {
    // Drizzle's own methods would reach the connection only after the COMMIT.
    failLate = () => void (Reflect.get(tx, "session").client as pg.Client).query("SELECT 1 / 0").catch(() => {});
    return outbox.enqueue(tx, messageOf());
  });
  await assert.rejects(failing, /rolled back/);
});

test("Drizzle: a failed statement that bypasses tx doesn't look like a commit, and no listener stays behind", async (t) => {
  const pool = new pg.Pool({ connectionString: database.applicationUrl, max: 1 });
  t.after(() => pool.end());
  const client = await pool.connect();
  client.release();
  const listeners = () => Reflect.get(client, "connection").listenerCount("errorMessage");
  const before = listeners();
  const logQuery = (sql: string) => sql === "commit" && client.query("SELECT 1 / 0").catch(() => {});
  const outbox = forDrizzle(drizzleOnPg(pool, { logger: { logQuery } }));
  const failing = outbox.transaction((tx) => outbox.enqueue(tx, messageOf()));
  await assert.rejects(failing, /rolled back/);
  assert.equal(listeners(), before);
});

test("Drizzle: a commit resolves although the pool is closing", async () => {
  const pool = new pg.Pool({ connectionString: database.applicationUrl });
  const outbox = forDrizzle(drizzleOnPg(pool));
  const id = await outbox.transaction((tx) => {
    void pool.end();
    return outbox.enqueue(tx, messageOf());
  });
  await assertEnqueued(forPg(database.owner), { id });
});

test("postgres.js: the work may return an array of queries", async (t) => {
  const sql = postgres(database.applicationUrl);
  t.after(() => sql.end());
  const outbox = forPostgres(sql);
  await outbox.transaction((tx) => [tx`INSERT INTO note VALUES ('array')`, outbox.enqueue(tx, messageOf())] as never);
  assert.equal((await sql`SELECT FROM note WHERE text = 'array'`).length, 1);
});

test("knex: a transaction and a savepoint may commit by hand", async (t) => {
  const knex = createKnex({ client: "pg", connection: database.ownerUrl });
  t.after(() => knex.destroy());
  const outbox = forKnex(knex);
  await outbox.transaction(async (trx) => {
    await trx.transaction((inner) => void outbox.enqueue(inner, messageOf({ payload: "by hand" })).then(inner.commit, inner.rollback));
    await trx.transaction((inner) => inner.rollback().then(() => outbox.enqueue(trx, messageOf({ payload: "after a rollback" }))));
    void trx.commit();
  });
  await assertEnqueued(outbox, { payload: "by hand" });
  await assertEnqueued(outbox, { payload: "after a rollback" });
});

for (const event of ["unhandledRejection", "uncaughtException"]) {
  test(`a refusal in a function that nobody awaits rolls back, in a process that survives an ${event}`, async () => {
    const program = `
      import { createOutbox } from "outbox-relay-client/pg";
      import pg from "pg";
      process.on("${event}", () => {});
      const outbox = createOutbox(new pg.Pool({ connectionString: process.env.DATABASE_URL, allowExitOnIdle: true }));
      const announce = async (tx, payload) => { await outbox.enqueue(tx, { destination: "orders", messageType: "half", payload }); };
      await outbox.transaction(async (tx) => {
        announce(tx, undefined);
        await announce(tx, {});
      }).catch((error) => console.log(error.name, process.listenerCount("${event}")));`;
    const output = await run("node", ["--input-type=module", "--eval", program], { env: { DATABASE_URL: database.applicationUrl } });
    assert.equal(output, "MessageRefusedError 1\n");
    await assertNotEnqueued(forPg(database.owner), { messageType: "half" });
  });

  test(`a nested transaction that fails without an await fails the message, in a process that survives an ${event}`, async () => {
    const program = `
      import { Inbox } from "outbox-relay-client";
      import { createOutbox } from "outbox-relay-client/pg";
      import { sqsRecord } from "outbox-relay-client/testing";
      import pg from "pg";
      process.on("${event}", () => {});
      const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL, allowExitOnIdle: true });
      const outbox = createOutbox(pool, { logger: { warn() {}, error() {} } });
      const decline = (tx) => outbox.savepoint(tx, () => Promise.reject(new Error("declined")));
      const forget = async (tx) => void decline(tx);
      const record = sqsRecord({ messageType: "t", payload: {} });
      for (const handler of [forget, (tx) => outbox.savepoint(tx, forget), (tx) => decline(tx).catch(() => {})]) {
        console.log(await new Inbox(outbox, "billing").handle(record, handler).catch((error) => error.message));
      }`;
    const output = await run("node", ["--input-type=module", "--eval", program], { env: { DATABASE_URL: database.ownerUrl } });
    assert.equal(output, "declined\ndeclined\nhandled\n");
  });
}

const hasNote = async (text: string) => (await database.owner.query("SELECT FROM note WHERE text = $1", [text])).rows.length > 0;

test("Drizzle: a statement that was begun in a transaction can't be sent after it", async () => {
  const note = pgTable("note", { text: text() });
  const { insert } = await forDrizzle(drizzleOnPg(database.owner)).transaction(async (tx) => ({ insert: tx.insert(note) }));
  await assert.rejects(async () => insert.values({ text: "late" }).returning(), NotInTransactionError);
  await assert.rejects(insert.values({ text: "late" }).prepare("late").execute(), NotInTransactionError);
});

test("TypeORM: a rollback waits for a save, which takes several statements", async (t) => {
  const Note = new EntitySchema<{ text: string }>({ name: "note", columns: { text: { type: "text", primary: true } } });
  const source = await new DataSource({ type: "postgres", url: database.ownerUrl, entities: [Note] }).initialize();
  t.after(() => source.destroy());
  let saving: Promise<unknown> | undefined;
  const failing = forTypeorm(source).transaction((tx) => {
    saving = tx.getRepository(Note).save({ text: "saved" });
    return Promise.all([saving, tx.findOneByOrFail(Note, { text: "missing" })]);
  });
  await assert.rejects(failing, /Could not find/);
  await saving;
  assert.equal(await hasNote("saved"), false);
});

test("postgres.js: fragments, helpers and cursors work on tx", async (t) => {
  for (const connect of [postgres, postgres3 as unknown as typeof postgres]) {
    const sql = connect(database.ownerUrl);
    t.after(() => sql.end());
    const text = randomUUID();
    await forPostgres(sql).transaction(async (tx) => {
      await tx`INSERT INTO ${tx("note")} ${tx([{ text }], "text")}`.execute();
      const select = () => tx`SELECT ${tx.unsafe("text")} FROM note ${tx`WHERE text IN ${tx([text])}`}`;
      assert.deepEqual([...(await select().values())], [[text]]);
      for await (const rows of select().cursor()) assert.equal(rows[0]?.text, text);
    });
    assert(await hasNote(text));
  }
});

test("pg: a method that is replaced on tx doesn't reach the connection's next user", async (t) => {
  const pool = new pg.Pool({ connectionString: database.ownerUrl, max: 1 });
  t.after(() => pool.end());
  await forPg(pool).transaction(async (tx) => {
    tx.query = tx.query.bind(tx);
  });
  assert.equal((await pool.query("SELECT")).rowCount, 1);
});

test("TypeORM: a repository's entity keeps its identity", async (t) => {
  class Note {
    text = randomUUID();
  }
  const schema = new EntitySchema({ name: "Note", target: Note, tableName: "note", columns: { text: { type: "text", primary: true } } });
  const source = await new DataSource({ type: "postgres", url: database.ownerUrl, entities: [schema] }).initialize();
  t.after(() => source.destroy());
  const notes = [new Note(), new Note(), new Note()] as const;
  await forTypeorm(source).transaction(async (tx) => {
    const plain = tx.getRepository(Note);
    assert.equal(plain.target, Note);
    await new Repository(plain.target, plain.manager, plain.queryRunner).save(notes[0]);
    await tx.withRepository(plain).save(notes[1]);
    await plain.createQueryBuilder().insert().into(plain.target).values(notes[2]).execute();
  });
  for (const { text } of notes) assert(await hasNote(text));
});

test("a call is refused after a ROLLBACK that bypasses tx", async (t) => {
  const client = new pg.Client(database.ownerUrl);
  await client.connect();
  const knex = createKnex({ client: "pg", connection: database.ownerUrl });
  const source = await new DataSource({ type: "postgres", url: database.ownerUrl }).initialize();
  t.after(() => Promise.all([client.end(), knex.destroy(), source.destroy()]));
  async function isRefused<Tx, Options>(outbox: Outbox<Tx, Options>, rollBack: (tx: Tx) => unknown) {
    const late = async (tx: Tx) => {
      await rollBack(tx);
      await outbox.enqueue(tx, messageOf({ messageType: "bypassed" }));
    };
    await assert.rejects(outbox.transaction(late), NotInTransactionError);
  }
  await isRefused(forPg(client), () => client.query("ROLLBACK"));
  await isRefused(forDrizzle(drizzleOnPg(client)), () => client.query("ROLLBACK"));
  await isRefused(forKnex(knex), (trx) => knex.raw("ROLLBACK").transacting(trx));
  await isRefused(forTypeorm(source), (tx) => tx.queryRunner?.query("ROLLBACK"));
  await assertNotEnqueued(forPg(database.owner), { messageType: "bypassed" });
});

test("Drizzle: after a rollback, not even a read reaches the connection's next user", async () => {
  const outbox = forDrizzle(drizzleOnPg(database.owner));
  let read = () => {};
  const failing = outbox.transaction((tx) => {
    read = () => tx.select();
    return Promise.reject(new Error("declined"));
  });
  await assert.rejects(failing, /declined/);
  assert.throws(read, NotInTransactionError);
});
