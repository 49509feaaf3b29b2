// Whatever a program does, the database has exactly the data and messages of the transactions and savepoints that resolved.
// SEED=7 repeats one round, and ROUNDS=2000 runs more of them.

import assert from "node:assert/strict";
import { after, beforeEach, test } from "node:test";
import { createDatabase } from "./support/database.js";
import { libraries, olderLibraries } from "./support/libraries.js";
import { randomProgram, runPrograms } from "./support/programs.js";

const { SEED, ROUNDS = 60 } = process.env;
const seeds = SEED ? [Number(SEED)] : Array.from({ length: Number(ROUNDS) }, (_, seed) => seed);

const database = await createDatabase();
beforeEach(() => database.owner.query("DELETE FROM outbox.message; DELETE FROM note"));
after(() => database.drop());

const take = async (sql: string) => (await database.owner.query(sql)).rows.map((row) => row.text).sort();

for (const [name, connect] of Object.entries({ ...libraries, ...olderLibraries })) {
  for (const poolSize of [1, 3]) {
    test(`${name} with a pool of ${poolSize}: random programs store what resolved, and nothing else`, async (t) => {
      const library = await connect(database.applicationUrl, false, poolSize);
      t.after(() => library.close());
      let allCommits = 0;
      for (const seed of seeds) {
        const programs = [randomProgram(4 * seed + poolSize), randomProgram(4 * seed + poolSize + 1)];
        const { commits, ...reported } = await runPrograms(library, library.createOutbox(), String(seed), programs);
        const notes = await take("DELETE FROM note RETURNING text");
        const messages = await take("DELETE FROM outbox.message RETURNING payload AS text");
        assert.deepEqual({ notes, messages }, reported, `SEED=${seed}: ${JSON.stringify(programs)}`);
        allCommits += commits;
      }
      assert(SEED || allCommits > seeds.length / 2, `only ${allCommits} programs committed`);
    });
  }
}
