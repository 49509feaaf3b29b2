// Handlers with the usual mistakes, and correct ones that look like them.

import assert from "node:assert/strict";
import { AsyncResource } from "node:async_hooks";
import { randomUUID } from "node:crypto";
import { EventEmitter, once } from "node:events";
import { after, describe, test } from "node:test";
import { inspect } from "node:util";
import type { NodePgDatabase } from "drizzle-orm/node-postgres";
import { pgTable, text } from "drizzle-orm/pg-core";
import type { Knex } from "knex";
import type { Kysely } from "kysely";
import { type Handler, Inbox, NotInTransactionError, Outbox } from "outbox-relay-client";
import { createOutbox } from "outbox-relay-client/pg";
import { withRollback } from "outbox-relay-client/testing";
import pg from "pg";
import type { Sql } from "postgres";
import type { EntityManager } from "typeorm";
import type { Prisma } from "./generated/client.js";
import { buildersOf } from "./support/builders.js";
import { messageOf } from "./support/cases.js";
import { contextWith, createConsumerDatabase, REPORTING, recordingLogger, recordOf, swallow } from "./support/consumer.js";
import { familyOf, libraries } from "./support/libraries.js";
import { countingProxy } from "./support/network.js";
import { startPgBouncer } from "./support/pgbouncer.js";
import type { Prisma8Transaction } from "./support/prisma8.js";

const database = await createConsumerDatabase();
const pooler = await startPgBouncer(database.applicationUrl);
after(() => {
  pooler.stop();
  return database.drop();
});

const decline = () => Promise.reject(new Error("declined"));
const note = pgTable("note", { text: text("text") });
const ROW = { text: "; commit" };
const NEVER_RAN = /never ran it/;
const ENDS = /must not end its transaction/;
const UNNAMED = /outbox\.savepoint\(tx, work\)/;
const OTHER_TRANSACTION = { name: "NotInTransactionError", message: /in another transaction.*pass the handler's tx.*AsyncResource\.bind/ };
const messages = () => database.column("SELECT payload AS text FROM outbox.message");

/** By the library's family. Each correct handler adds ROW. */
type Handlers<Tx = never> = { wrong: [RegExp, (tx: Tx) => unknown][]; correct: ((tx: Tx) => unknown)[] };
const HANDLERS: Record<string, Handlers> = {
  pg: {
    wrong: [
      [ENDS, (tx) => tx.query({ text: "SELECT ';'; /* done */ End" })],
      [ENDS, (tx) => tx.release()],
      [/returned a function/, (tx) => () => tx.query("DELETE FROM note")],
    ],
    correct: [(tx) => tx.query("SAVEPOINT s; ROLLBACK WORK TO s; DO $$ BEGIN NULL; END $$; INSERT INTO note VALUES ('; commit') --; end")],
  } satisfies Handlers<pg.PoolClient>,
  postgres: {
    wrong: [
      [NEVER_RAN, (tx) => void tx`INSERT INTO note ${tx(ROW)}`],
      [NEVER_RAN, (tx) => void tx`/* all of them */ DELETE FROM note`],
      [NEVER_RAN, (tx) => void tx`WITH one AS (SELECT 'a') INSERT INTO note SELECT * FROM one`],
      [NEVER_RAN, (tx) => Object(tx`DELETE FROM note`).count],
      [ENDS, (tx) => tx.unsafe("commit")],
      [/must not commit/, (tx) => tx`${tx.unsafe("commit")}`],
    ],
    correct: [
      (tx) => tx`WITH added AS (${tx`INSERT INTO note ${tx(ROW)}`}) SELECT CASE WHEN true THEN 1 ${tx`END`} AS ${tx("commit")}`,
      (tx) => [tx`INSERT INTO note ${tx(ROW)}`],
      (tx) => tx`INSERT INTO note ${tx(ROW)}`.execute().then(() => void tx`WITH unused AS (SELECT ') delete ') SELECT FOR UPDATE `),
    ],
  } satisfies Handlers<Sql>,
  Prisma: {
    wrong: [
      [NEVER_RAN, (tx) => void tx.note.create({ data: ROW })],
      [NEVER_RAN, (tx) => Object(tx.note.create({ data: ROW })).text],
      [NEVER_RAN, (tx) => JSON.stringify(tx.note.create({ data: ROW }))],
      [NEVER_RAN, (tx) => void tx.$executeRaw`DELETE FROM note`],
      [ENDS, (tx) => tx.$executeRawUnsafe("COMMIT")],
    ],
    correct: [
      (tx) => Promise.all([tx.note.create({ data: ROW }), tx.note.count({ where: { text: { equals: tx.note.fields.text } } })]),
      (tx) => tx.$transaction([tx.note.create({ data: ROW })]),
    ],
  } satisfies Handlers<Prisma.TransactionClient>,
  "Prisma 8": {
    wrong: [
      [NEVER_RAN, (tx) => void tx.orm.public.Note.createAll([ROW])],
      [NEVER_RAN, (tx) => void tx.orm.public.Note.where(ROW).deleteAll()],
      [NEVER_RAN, (tx) => void tx.query(tx.raw.sql`DELETE FROM note RETURNING text`.returnsRow({ text: "pg/text@1" }).build())],
      [ENDS, (tx) => tx.execute(tx.raw.sql`COMMIT`.affectedCount().build())],
    ],
    correct: [
      (tx) => tx.orm.public.Note.createAll([ROW]),
      (tx) => tx.orm.public.Note.createAll([ROW]).first(),
      async (tx) => {
        for await (const added of tx.orm.public.Note.createAll([ROW])) assert.deepEqual(added, ROW);
      },
      (tx) => tx.execute(tx.sql.public.note.insert([ROW]).build()),
      async (tx) => {
        const prepared = await tx.prepare({}, () => tx.sql.public.note.insert([ROW]).returning("text").build());
        await prepared.query(tx, {});
      },
    ],
  } satisfies Handlers<Prisma8Transaction>,
  Drizzle: {
    wrong: [
      [NEVER_RAN, (tx) => void tx.insert(note).values(ROW).onConflictDoNothing()],
      [NEVER_RAN, (tx) => tx.transaction(async (inner) => void inner.delete(note))],
      [NEVER_RAN, (tx) => void tx.execute("SELECT add_note()")],
    ],
    correct: [
      async (tx) => {
        for (const rows of [[], [ROW]]) {
          const insert = tx.insert(note);
          for (const row of rows) await insert.values(row);
        }
      },
      (tx) => {
        const added = tx.$with("added").as(tx.insert(note).values(ROW).returning());
        return tx.with(added).select().from(added);
      },
    ],
  } satisfies Handlers<NodePgDatabase>,
  Kysely: {
    wrong: [
      [NEVER_RAN, async (tx) => await tx.insertInto("note").values(ROW)],
      [NEVER_RAN, (tx) => void tx.mergeInto("note").using("note as old", "note.text", "old.text").whenMatched().thenDelete()],
    ],
    correct: [
      (tx) => tx.executeQuery(tx.insertInto("note").values(ROW).compile()),
      (tx) => tx.with("added", () => tx.insertInto("note").values(ROW).returningAll()).selectFrom("added").selectAll().execute(),
    ],
  } satisfies Handlers<Kysely<{ note: { text: string } }>>,
  knex: {
    wrong: [
      [NEVER_RAN, (tx) => void tx("note").insert(ROW)],
      [NEVER_RAN, (tx, notes = tx("effect")) => notes.clone().then(() => void notes.clone().insert(ROW))],
      [ENDS, (tx) => tx.commit()],
      [ENDS, (tx) => tx.schema.raw("COMMIT")],
    ],
    correct: [
      (tx) => tx.with("added", tx("note").insert(ROW, "text")).from("added"),
      (tx, notes = tx("note")) => notes.clone().then(() => notes.clone().insert(ROW)),
      (tx) => tx.raw("? RETURNING text", [tx("note").insert(ROW)]).then(() => tx),
      (tx) => tx("note").modify((query) => query.insert(ROW)),
    ],
  } satisfies Handlers<Knex.Transaction>,
  TypeORM: {
    wrong: [
      [NEVER_RAN, (tx) => tx.createQueryBuilder().insert().into("note").values(ROW)],
      [ENDS, (tx) => tx.queryRunner?.commitTransaction()],
      [/savepoint open/, (tx) => tx.queryRunner?.startTransaction()],
      [/declined/, (tx) => tx.queryRunner?.startTransaction().then(decline)],
    ],
    correct: [(tx) => tx.createQueryBuilder().insert().into("note").values(ROW).execute()],
  } satisfies Handlers<EntityManager>,
};

for (const [name, connect] of Object.entries(libraries)) {
  const { wrong, correct } = HANDLERS[familyOf(name)] ?? assert.fail();

  describe(name, () => {
    test("a mistake fails the message, and the next delivery has the whole effect", async (t) => {
      const { inbox, write } = await database.consumer(t, connect);
      const record = recordOf();
      for (const [error, mistake] of wrong) {
        await assert.rejects(inbox.handle(record, (tx) => write(tx, "half").then(() => mistake(tx as never))), error, String(mistake));
      }
      assert.equal(await inbox.handle(record, (tx) => write(tx, "whole")), "handled");
      assert.deepEqual(await database.effects(), ["whole"]);
    });

    test("correct handlers pass, also through PgBouncer", async (t) => {
      const { inbox, sql, log } = await database.consumer(t, connect, { url: pooler.url, isPooled: true });
      const { add, clear } = buildersOf(name);
      const usual = [(tx: never) => add(tx, ROW.text), (tx: never) => sql(tx)`INSERT INTO note VALUES (${ROW.text}) RETURNING text`];
      for (const handler of [...correct, ...usual]) {
        await inbox.consume({ Records: [recordOf()] }, contextWith(600_000), async (tx) => {
          await clear(tx as never, "");
          return handler(tx as never);
        });
        assert.deepEqual(await database.column("DELETE FROM note RETURNING text"), [ROW.text], `${handler}: ${inspect(log)}`);
      }
      assert.deepEqual(log.filter(({ message }) => message !== "batch consumed"), []);
    });

    test("an outer transaction is refused, except a test's", async (t) => {
      const { library, outbox, inbox, write, sql } = await database.consumer(t, connect);
      const record = recordOf();
      const handle = (through = inbox) => through.handle(record, (tx) => write(tx, "a"));
      const outboxOn = (tx: unknown) => library.createOutbox({ logger: recordingLogger() }, tx);
      await assert.rejects(outbox.transaction(() => handle()), /outermost/);
      await assert.rejects(library.ownTransaction((tx) => handle(new Inbox(outboxOn(tx), "billing"))), /outermost/);

      await withRollback(outbox, async (outer) => {
        await assert.rejects(inbox.handle(record, (tx) => swallow(() => sql(tx)`SELECT 1 / 0`)));
        await assert.rejects(inbox.handle(record, (tx) => sql(tx)`COMMIT`), ENDS);
        await assert.rejects(inbox.handle(record, () => handle()), /outermost/);
        await assert.rejects(outbox.transaction(() => handle()), /outermost/);
        assert.deepEqual(await Promise.all([handle(), handle()]), ["handled", "duplicate"]);
        assert.equal(await handle(new Inbox(outboxOn(outer), "mail")), "handled");
      });
      await library.ownTransaction(async (ofTestTool) => {
        const inner = outboxOn(ofTestTool);
        await withRollback(inner, async () => assert.equal(await handle(new Inbox(inner, "billing")), "handled"));
      });
      assert.deepEqual([await database.effects(), await handle()], [[], "handled"]);
    });

    test("a connection that has become read-only or dead is replaced before the handler runs", async (t) => {
      let isDead = false;
      const proxy = await countingProxy(database.applicationUrl, (_, client) => {
        if (isDead) client.resetAndDestroy();
        isDead = false;
      });
      t.after(proxy.close);
      const { inbox, sql, write } = await database.consumer(t, connect, { url: proxy.url });
      await inbox.handle(recordOf(), (tx) => sql(tx)`SET default_transaction_read_only = on`);
      await inbox.handle(recordOf(), (tx) => write(tx, "a"));
      isDead = true;
      await inbox.handle(recordOf(), (tx) => write(tx, "b"));
      assert.deepEqual(await database.effects(), ["a", "b"]);
    });

    test("a receive without await commits no duplicate in the package's transaction", async (t) => {
      const { outbox, write } = await database.consumer(t, connect);
      const id = randomUUID();
      const careless = async (tx: unknown) => {
        if (!outbox.receive(tx, "billing", id)) return;
        await write(tx, "a");
      };
      await outbox.transaction(careless);
      await assert.rejects(outbox.transaction(careless), /add the missing await/);
      assert.deepEqual(await database.effects(), ["a"]);
    });

    test("a receive may be awaited later, whoever began the transaction", async (t) => {
      const { library, outbox, write } = await database.consumer(t, connect);
      for (const transaction of [outbox.transaction.bind(outbox), library.ownTransaction]) {
        const id = randomUUID();
        const patient = async (tx: unknown) => {
          const isFirst = outbox.receive(tx, "billing", id);
          await new Promise(setImmediate);
          if (await isFirst) await write(tx, "a");
        };
        await transaction(patient);
        await transaction(patient);
      }
      assert.deepEqual(await database.effects(), ["a", "a"]);
    });

    test("a receive that was left in the handler fails the message, and the log says to remove it", async (t) => {
      const { library, inbox, outbox, sql, log } = await database.consumer(t, connect, { poolSize: 2 });
      const handlers: Handler<unknown>[] = [
        (tx, message) => swallow(() => outbox.receive(tx, "billing", message)),
        (tx, message) => swallow(() => outbox.savepoint(tx, (inner) => outbox.receive(inner, "billing", message))),
        (tx, message) => sql(tx)`SELECT outbox.receive('billing', ${message.inboxId}::text::uuid)::text`,
      ];
      for (const handler of handlers) {
        await assert.rejects(inbox.handle(recordOf(), handler));
        assert.match(String(log.pop()?.error), /remove the call of receive/);
      }
      // This call would wait for its own handler's row.
      const inSecond: Handler<unknown> = (_, message) => library.ownTransaction((tx) => outbox.receive(tx, "billing", message));
      await assert.rejects(inbox.handle(recordOf(), inSecond), OTHER_TRANSACTION);
      assert.equal(await inbox.handle(recordOf(), (tx, message) => outbox.receive(tx, "mail", message)), "handled");
    });

    test("a savepoint in a handler commits once, with the handler", async (t) => {
      const { outbox, inbox, write, sql } = await database.consumer(t, connect);
      const record = recordOf();
      const handler = async (outer: unknown) => {
        await swallow(() => outbox.savepoint(outer, async (tx) => write(tx, "undone").then(() => sql(tx)`SELECT 1 / 0`)));
        await outbox.savepoint(outer, (tx) => write(tx, "nested"));
      };
      await assert.rejects(inbox.handle(record, (tx) => handler(tx).then(decline)), /declined/);
      await assert.rejects(inbox.handle(record, (outer) => outbox.savepoint(outer, async (tx) => sql(tx)`COMMIT`)), ENDS);
      assert.deepEqual([await inbox.handle(record, handler), await inbox.handle(record, handler)], ["handled", "duplicate"]);
      assert.deepEqual(await database.effects(), ["nested"]);
    });

    test("the outbox in another transaction fails the message and leaves nothing, even if the error is caught", async (t) => {
      const { library, outbox, inbox, write } = await database.consumer(t, connect, { poolSize: 2 });
      const place = (tx: unknown, through = outbox) => write(tx, "order").then(() => through.enqueue(tx, messageOf()));
      const services: [RegExp | object, () => Promise<unknown>][] = [
        [UNNAMED, () => outbox.transaction(place)],
        [OTHER_TRANSACTION, () => library.ownTransaction(place)],
        [OTHER_TRANSACTION, () => library.ownTransaction((tx) => place(tx, outbox.forSource("acme")))],
        [OTHER_TRANSACTION, () => library.ownTransaction((tx) => outbox.cancel(tx, "0"))],
        [OTHER_TRANSACTION, () => library.ownTransaction((tx) => outbox.savepoint(tx, place))],
        [OTHER_TRANSACTION, () => library.ownTransaction((tx) => outbox.savepoint(tx, (inner) => write(inner, "order")))],
        [OTHER_TRANSACTION, () => library.ownTransaction((tx) => library.createOutbox({}, tx).transaction(place))],
      ];
      for (const [error, service] of services) {
        const handle = () => assert.rejects(inbox.handle(recordOf(), () => swallow(service)), error, String(service));
        await handle();
        await withRollback(outbox, handle);
      }
      assert.deepEqual([await database.effects(), await messages()], [[], []]);
    });

    test("beside a handler, reads, logs, other requests and a second client are not refused", async (t) => {
      const { library, outbox, inbox, write, sql, savepoint } = await database.consumer(t, connect, { poolSize: 3 });
      const second = await connect(database.applicationUrl, false, 1);
      t.after(() => second.close());
      const add = (payload: string, through = outbox) => (tx: unknown) => through.enqueue(tx, messageOf({ payload }));
      const request = AsyncResource.bind(() => library.ownTransaction(add("bound job")));
      const anotherRequest = new AsyncResource("another request");

      await inbox.handle(recordOf(), async (tx) => {
        await library.ownTransaction(async (other) => sql(other)`SELECT 1`);
        await library.ownTransaction((other) => write(other, "log"));
        await request();
        // A shared queue runs a job that has its own tx in this handler's async context.
        const unboundJob = AsyncResource.bind(add("job with tx"));
        await anotherRequest.runInAsyncScope(() => outbox.transaction(unboundJob));
        await second.createOutbox().transaction(add("second client", second.createOutbox()));
        await second.ownTransaction(add("second client's own", second.createOutbox()));
        await savepoint(tx, add("savepoint"));
        await add("derived")(library.derive?.(tx) ?? tx);
      });
      assert.deepEqual(await messages(), ["bound job", "derived", "job with tx", "savepoint", "second client", "second client's own"]);
      assert.deepEqual(await database.effects(), ["log"]);
    });

    test("after a refusal, the failure is recorded, and onError and the handler's timer may enqueue", async (t) => {
      const { library, outbox, log } = await database.consumer(t, connect);
      const add = (payload: string) => (tx: unknown) => outbox.enqueue(tx, messageOf({ payload }));
      const addTwo = (who: string) => outbox.transaction(add(`${who} 1`)).then(() => library.ownTransaction(add(`${who} 2`)));
      let timer = addTwo;
      const handler = () => {
        timer = AsyncResource.bind(addTwo);
        return addTwo("handler");
      };
      await assert.rejects(new Inbox(outbox, "billing", { onError: () => addTwo("onError") }).handle(recordOf(), handler), UNNAMED);
      await timer("timer");

      assert.deepEqual(await messages(), ["onError 1", "onError 2", "timer 1", "timer 2"]);
      assert.match(String(log[0]?.error), UNNAMED);
      assert.deepEqual(await database.column("SELECT consumer AS text FROM outbox.failing"), ["billing"]);
    });

    test("a call just after the handler has returned commits by itself, and doesn't fail the message", async (t) => {
      const { library, outbox, inbox } = await database.consumer(t, connect, { poolSize: 2 });
      async function handleAndFollowUp(transaction: (work: (tx: unknown) => Promise<unknown>) => Promise<unknown>): Promise<void> {
        const followUp = Promise.withResolvers<unknown>();
        const handler = async () => void setImmediate(() => followUp.resolve(transaction((tx) => outbox.enqueue(tx, messageOf({ payload: "next" })))));
        await Promise.all([inbox.handle(recordOf(), handler), followUp.promise]);
      }
      await withRollback(outbox, () => handleAndFollowUp((work) => outbox.transaction(work)));
      await handleAndFollowUp((work) => outbox.transaction(work));
      await handleAndFollowUp(library.ownTransaction);
      assert.deepEqual(await messages(), ["next", "next"]);
    });

    test("a failed handler's slower branch is refused in every transaction, until the delivery has ended", async (t) => {
      const { library, outbox, write } = await database.consumer(t, connect, { poolSize: 2 });
      const enqueue = (tx: unknown) => outbox.enqueue(tx, messageOf());
      const branches = [
        () => library.ownTransaction(enqueue),
        () => library.ownTransaction((tx) => outbox.savepoint(tx, (inner) => write(inner, "late"))),
        () => outbox.transaction(enqueue),
      ];
      for (const branch of branches) {
        const failed = Promise.withResolvers<void>();
        let slower: Promise<unknown> = Promise.resolve();
        async function onError(): Promise<void> {
          failed.resolve();
          await swallow(() => slower);
        }
        const handler = () => {
          slower = failed.promise.then(branch);
          return Promise.all([slower, decline()]);
        };
        await assert.rejects(new Inbox(outbox, "billing", { onError }).handle(recordOf(), handler), /declined/);
        await assert.rejects(slower, NotInTransactionError, String(branch));
      }
      assert.deepEqual([await database.effects(), await messages()], [[], []]);
    });

    test("a failed handler's slower branch can't commit beside the next delivery", async (t) => {
      const { outbox, inbox, write } = await database.consumer(t, connect, { poolSize: 2 });
      const record = recordOf();
      const api = new EventEmitter();
      let slower: Promise<unknown> | undefined;
      const failing = (tx: unknown) => {
        slower = once(api, "answer").then(() => outbox.savepoint(tx, (inner) => write(inner, "late")));
        return Promise.all([slower, decline()]);
      };
      await assert.rejects(inbox.handle(record, failing), /declined/);
      await inbox.handle(record, (tx) => write(tx, "whole"));
      api.emit("answer");
      await assert.rejects(slower ?? assert.fail(), NotInTransactionError);
      assert.deepEqual(await database.effects(), ["whole"]);
    });

    test("after timeoutMs, a hung handler frees its message, and can't commit later", async (t) => {
      const { library, outbox, inbox, write, sql } = await database.consumer(t, connect, { poolSize: 2 });
      const [asleep, inPostgres] = [recordOf(), recordOf()];
      const alarm = new EventEmitter();
      let late: Promise<unknown> | undefined;
      const sleeper = async (tx: unknown) => {
        await write(tx, "half");
        late = once(alarm, "ring").then(async () => {
          await assert.rejects(library.ownTransaction((other) => outbox.enqueue(other, messageOf())), OTHER_TRANSACTION);
          await outbox.transaction((inner) => write(inner, "late"));
        });
        await late;
      };
      await inbox.handle(recordOf(), async () => {}); // Connecting takes none of the time below.
      await assert.rejects(inbox.handle(asleep, sleeper, { timeoutMs: 1000 }), { code: "out_of_time" });
      await assert.rejects(inbox.handle(inPostgres, async (tx) => sql(tx)`SELECT pg_sleep(600)::text`, { timeoutMs: 300 }));

      for (const record of [asleep, inPostgres]) await inbox.handle(record, (tx) => write(tx, "whole"), { timeoutMs: 60_000 });
      alarm.emit("ring");
      await assert.rejects(late ?? assert.fail(), NotInTransactionError);
      assert.deepEqual(await database.effects(), ["whole", "whole"]);
    });

    test("the statement that sets the limit for a lock is itself limited", async (t) => {
      const id = randomUUID();
      for (const lock of [`SELECT outbox.receive('billing', '${id}')`, "LOCK TABLE outbox.inbox"]) {
        const { inbox, log } = await database.consumer(t, connect);
        const holder = await database.owner.connect();
        try {
          await holder.query(`BEGIN; ${lock}`);
          await assert.rejects(inbox.handle(recordOf({}, id), decline, { timeoutMs: 1500 }));
        } finally {
          await holder.query("ROLLBACK").finally(() => holder.release());
        }
        assert.deepEqual(log.map((line) => [line.message, line["error.type"]]), [["message failed", "55P03"]], lock);
      }
    });

    test("a server that stays read-only is logged as such, and no message is tried", async (t) => {
      const login = new URL(database.applicationUrl).username;
      await database.owner.query(`ALTER ROLE ${login} SET default_transaction_read_only = on`);
      t.after(() => database.owner.query(`ALTER ROLE ${login} RESET default_transaction_read_only`));
      const { inbox, log } = await database.consumer(t, connect);

      await assert.rejects(inbox.consume({ Records: [recordOf(), recordOf()] }, contextWith(600_000), decline), /0 failed, 2 not tried/);
      assert.deepEqual([log[0]?.message, log[0]?.error], ["no connection to the database", "the database is read-only: connect to the writer"]);
    });

    test("the deadline only lowers timeouts, and sends no SET", async (t) => {
      const { owner } = database;
      const login = new URL(database.applicationUrl).username;
      await owner.query(`ALTER ROLE ${login} SET statement_timeout = '20s'; ALTER ROLE ${login} SET lock_timeout = '1d'`);
      t.after(() => owner.query(`ALTER ROLE ${login} RESET statement_timeout; ALTER ROLE ${login} RESET lock_timeout`));
      let hasSet = false;
      const proxy = await countingProxy(database.applicationUrl, (data) => {
        const sent = data.toString("latin1");
        // Prisma 8 sets DateStyle by itself.
        hasSet ||= /set_config|\bSET (LOCAL|TRANSACTION)/.test(sent) && !sent.includes("DateStyle");
      });
      t.after(proxy.close);
      const { outbox, sql, log } = await database.consumer(t, connect, { url: proxy.url });
      const noteSettings = (tx: unknown) => sql(tx)`
        INSERT INTO effect SELECT concat_ws(' ', current_setting('statement_timeout'),
          current_setting('lock_timeout')::interval BETWEEN '1 ms' AND '30 s',
          current_setting('idle_in_transaction_session_timeout')::interval BETWEEN '1 ms' AND '60 s') RETURNING text`;

      await new Inbox(outbox, "billing").consume({ Records: [recordOf()] }, contextWith(60_000), noteSettings);
      assert.deepEqual([await database.effects(), hasSet], [["20s t t"], false]);
      assert.deepEqual(log.map(({ message }) => message), ["batch consumed"]);
    });

    test("a schema without limit_time fails the message, and the log asks for a migration", async (t) => {
      const { outbox, log } = await database.consumer(t, connect);
      await database.owner.query("ALTER FUNCTION outbox.limit_time RENAME TO missing");
      t.after(() => database.owner.query("ALTER FUNCTION outbox.missing RENAME TO limit_time"));

      const response = await new Inbox(outbox, "billing").consume({ Records: [recordOf()] }, contextWith(60_000), async () => {}, REPORTING);
      assert.equal(response.batchItemFailures.length, 1);
      assert.match(JSON.stringify(log), /is missing or too old.*run your migrations/);
    });
  });
}

test("Postgres refuses a handler's COMMIT on a single client, and with an own adapter", async (t) => {
  const client = new pg.Client(database.applicationUrl);
  await client.connect();
  t.after(() => client.end());
  const logger = recordingLogger();
  const single = createOutbox(client, { logger });
  const { db, transaction, inTransaction, query } = single.adapter;

  for (const outbox of [single, new Outbox({ db, transaction, inTransaction, query }, { logger })]) {
    await database.reset();
    const inbox = new Inbox(outbox, "billing");
    const record = recordOf();
    await assert.rejects(inbox.handle(record, () => client.query("INSERT INTO effect VALUES ('half'); COMMIT")), /must not commit/);
    await assert.rejects(inbox.handle(record, () => client.query("ROLLBACK")), /ended its transaction/);
    await inbox.handle(record, () => client.query("INSERT INTO effect VALUES ('whole')"));
    assert.deepEqual(await database.effects(), ["whole"]);
  }
});

test("another request's callback of pg fails with the handler whose context it gets, unless it is bound", async (t) => {
  await database.reset();
  const pool = new pg.Pool({ connectionString: database.applicationUrl, max: 2 });
  t.after(() => pool.end());
  const outbox = createOutbox(pool, { logger: recordingLogger() });
  const anotherRequest = new AsyncResource("another request");
  async function place(client: pg.PoolClient): Promise<void> {
    await client.query("BEGIN");
    await outbox.enqueue(client, messageOf({ payload: "request" })).finally(() => client.query("COMMIT").finally(() => client.release()));
  }
  const handleBeside = (isBound: boolean) =>
    new Inbox(outbox, "billing").handle(recordOf(), async () => {
      const last = await pool.connect();
      const request = Promise.withResolvers<void>();
      const callback = (_: unknown, client?: pg.PoolClient) => request.resolve(place(client ?? assert.fail()));
      anotherRequest.runInAsyncScope(() => pool.connect(isBound ? AsyncResource.bind(callback) : callback));
      last.release();
      await swallow(() => request.promise);
    });
  await assert.rejects(handleBeside(false), OTHER_TRANSACTION);
  await handleBeside(true);
  assert.deepEqual(await messages(), ["request"]);
});

test("a handler may enqueue through an object for its transaction that the package has never seen", async (t) => {
  const onKnex = await database.consumer(t, libraries.knex ?? assert.fail());
  const onTypeorm = await database.consumer(t, libraries.TypeORM ?? assert.fail());
  await onKnex.inbox.handle(recordOf(), async (tx) => {
    const inner = await (tx as Knex.Transaction).transaction();
    await onKnex.outbox.enqueue(inner, messageOf({ payload: "knex" }));
    await onKnex.outbox.savepoint(inner, (innermost) => onKnex.outbox.enqueue(innermost, messageOf({ payload: "knex, nested" })));
    await inner.commit();
  });
  await onTypeorm.inbox.handle(recordOf(), async (tx) => {
    const { queryRunner = assert.fail(), connection } = tx as EntityManager;
    await onTypeorm.outbox.enqueue(queryRunner.manager, messageOf({ payload: "runner's manager" }));
    await onTypeorm.outbox.enqueue(connection.createEntityManager(queryRunner), messageOf({ payload: "new manager" }));
  });
  assert.deepEqual(await messages(), ["knex", "knex, nested", "new manager", "runner's manager"]);
});
