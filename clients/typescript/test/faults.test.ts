// Whatever happens to a connection, data and message are stored together or not at all. SEED and ROUNDS work as in property.test.ts.

import assert from "node:assert/strict";
import { after, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { inspect } from "node:util";
import { createDatabase } from "./support/database.js";
import { type Request, randomRequest, runRequests, setQueryTimeout } from "./support/faults.js";
import { libraries, olderLibraries } from "./support/libraries.js";

const { SEED, ROUNDS = 8 } = process.env;
const seeds = SEED ? [Number(SEED)] : Array.from({ length: Number(ROUNDS) }, (_, seed) => seed);
const HARMLESS: Request = { hasTimeLimit: false, steps: [{ order: "write first", block: "none", delay: "none", fault: "none" }] };

const database = await createDatabase();
after(() => database.drop());

const column = async (sql: string, ...values: string[]) => (await database.owner.query(sql, values)).rows.map((row) => row.text).sort();

describe("requests that meet locks, timeouts and killed connections, on a pool of two", { concurrency: 3 }, () => {
  for (const [name, connect] of Object.entries({ ...libraries, ...olderLibraries })) {
    test(`${name}: each line is stored with its message, and no transaction stays open`, async (t) => {
      const library = await connect(`${database.applicationUrl}?application_name=${encodeURIComponent(name)}`, false, 2);
      t.after(() => library.close());
      const total = { lines: 0, failures: 0 };
      for (const seed of seeds) {
        const requests = [0, 1, 2, 3].map((index) => randomRequest(4 * seed + index));
        const round = `${name}/${seed}`;
        const hint = `SEED=${seed}: ${JSON.stringify(requests)}`;
        const { reported, failures } = await runRequests(database, library, round, [...requests, HARMLESS]);

        // A rollback may follow the caller's answer.
        const open = () =>
          column("SELECT query AS text FROM pg_stat_activity WHERE state <> 'idle' AND application_name LIKE $1", `${round}/%`);
        for (const end = Date.now() + 20_000; (await open()).length > 0 && Date.now() < end; ) await sleep(5);
        assert.deepEqual(await open(), [], hint);

        const { rows } = await database.owner.query(
          `SELECT array(SELECT text FROM line WHERE text LIKE $1 ORDER BY 1) AS lines,
                  array(SELECT payload FROM outbox.message WHERE payload LIKE $1 ORDER BY 1) AS messages`,
          [`${round}/%`],
        );
        const { lines, messages } = rows[0];
        assert.deepEqual(lines, messages, hint);
        // A request may fail during its COMMIT, so more can be stored than was reported.
        assert.deepEqual(
          reported.filter((text) => !lines.includes(text)),
          [],
          hint,
        );
        total.lines += reported.length;
        total.failures += failures;
      }
      assert(SEED || (total.lines > 0 && total.failures > 0), JSON.stringify(total));
    });
  }
});

for (const name of ["pg", "Prisma", "Drizzle on pg", "Kysely", "knex", "TypeORM"]) {
  test(`${name}: query_timeout answers the caller while the lock is still held`, async (t) => {
    const library = await (libraries[name] ?? assert.fail())(database.applicationUrl, false, 1);
    const blocker = await database.owner.connect();
    t.after(() =>
      blocker
        .query("ROLLBACK")
        .then(() => blocker.release())
        .then(library.close),
    );
    await blocker.query("BEGIN; SELECT pg_advisory_xact_lock(1)");
    const waiting = library.createOutbox().transaction(async (tx) => {
      const sql = library.byHand.bind(null, tx);
      await sql`SELECT set_config('application_name', ${`waiting ${name}`}, true)`;
      await setQueryTimeout(database, `waiting ${name}`, 20);
      await sql`SELECT pg_advisory_xact_lock(1)::text`;
    });
    await assert.rejects(waiting, (error) => /Query read timeout/.test(inspect(error)));
  });
}
