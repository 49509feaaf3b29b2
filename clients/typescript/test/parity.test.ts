// A correct program does the same in `outbox.transaction` as in its library's own transaction.
// SEED=7 repeats one round, and ROUNDS=2000 runs more of them.

import assert from "node:assert/strict";
import { after, test } from "node:test";
import { inspect } from "node:util";
import type { PrismaClient } from "./generated/client.js";
import { type Builders, buildersOf } from "./support/builders.js";
import { createDatabase } from "./support/database.js";
import { type Connect, familyOf, type Library, libraries, olderLibraries, onPrisma } from "./support/libraries.js";
import { countingProxy } from "./support/network.js";
import { prismaClients } from "./support/prisma-clients.js";
import { seeded } from "./support/programs.js";

const { SEED, ROUNDS = 20 } = process.env;
const seeds = SEED ? [Number(SEED)] : Array.from({ length: Number(ROUNDS) }, (_, seed) => seed);

const database = await createDatabase();
after(() => database.drop());

type Step = (tx: never) => unknown;
class Declined extends Error {}

const OBJECT_USES: ((tx: Record<string, unknown>) => unknown)[] = [
  (tx) => Object.keys(tx).sort(),
  (tx) => Object.keys({ ...tx }).sort(),
  // Node 26 prints `Proxy(...)` around the target of every proxy.
  (tx) => inspect({ tx }, { depth: 0 }).replace(/Proxy\((.*)\)/, "$1"),
  (tx) => [typeof tx, tx.constructor.name, "then" in tx, Object.prototype.toString.call(tx)],
  (tx) => ["query", "execute", "raw", "unsafe", "insertInto", "$queryRaw", "note"].map((name) => Object.is(tx[name], tx[name])),
  async (tx) => new WeakSet([tx]).has(await tx),
  (tx) => [Object.assign(tx, { [TENANT]: "north" })[TENANT], Reflect.deleteProperty(tx, TENANT)],
];
const TENANT = Symbol("tenant");

/** Each statement has a label of its own as a parameter, which shows its place on the wire. */
function randomProgram(seed: number, name: string, library: Library, builders: Builders): (tx: unknown) => Promise<unknown> {
  const { below, pick } = seeded(seed);
  const statements: Builders["add"][] = [
    ...Object.values(builders),
    (tx, text) => library.byHand.bind(null, tx)`INSERT INTO note VALUES (${text}) RETURNING text`,
    (tx, text) => library.byHand.bind(null, tx)`SELECT count(*)::int FROM note WHERE text <> ${text}`,
  ];
  let labels = 0;
  const statement = (): Step => {
    const [run, label] = [pick(statements), `<label ${labels++}>`];
    return (tx) => run(tx, label);
  };
  const some = (step: () => Step) => Array.from({ length: 2 + below(3) }, step);
  const inOrder = (steps: Step[]) => async (tx: unknown) => {
    const results = [];
    for (const step of steps) results.push(await step(tx as never));
    return results;
  };
  const mayFail = (steps: Step[]) => {
    const fails = below(4) === 0;
    return (tx: unknown) => inOrder(steps)(tx).then((results) => (fails ? Promise.reject(new Declined("", { cause: results })) : results));
  };
  const atOnce = (steps: Step[]) => (tx: never) => Promise.all(steps.map((step) => step(tx)));
  const batch = (steps: Step[]) => (tx: PrismaClient) => tx.$transaction(steps.map((step) => step(tx as never) as never));
  const savepoint = (work: (tx: unknown) => Promise<unknown>) => (tx: never) => library.savepoint(tx, work).catch(declined);
  // Some of these throw in an extended Prisma client.
  const asObject = (use: Step) => (tx: never) => Promise.resolve(tx).then(use).catch(String);

  const kinds: (() => Step)[] = [statement, () => atOnce(some(statement)), () => asObject(pick(OBJECT_USES))];
  // postgres.js pipelines its statements, so the network decides which branch goes on first.
  if (!name.includes("postgres.js")) kinds.push(() => atOnce(some(() => inOrder(some(statement)))));
  if (!library.lacksSavepoints) {
    kinds.push(() => savepoint(mayFail([statement(), pick(kinds)()])));
    if (name.startsWith("postgres.js")) kinds.push(() => pipeline(some(statement)));
    if (name === "Prisma, extended") kinds.push(() => batch(some(statement)));
    // Other Prisma clients commit a batch separately, so it must be the whole program. See prisma.test.ts.
    if (familyOf(name) === "Prisma" && below(5) === 0) return inOrder([batch(some(statement))]);
  }
  const pipeline = (steps: Step[]) => savepoint((tx) => steps.map((step) => step(tx as never)) as never);
  return mayFail([...some(() => pick(kinds)()), asObject(OBJECT_USES[seed % OBJECT_USES.length] as Step)]);
}

function declined(error: unknown): unknown {
  if (error instanceof Declined) return { declinedAfter: error.cause };
  throw error;
}

const all: Record<string, Connect> = { ...libraries, ...olderLibraries };
for (const kind of ["lazy", "wrapped", "extended"] as const) all[`Prisma, ${kind}`] = async (url) => onPrisma(url, 2, prismaClients[kind]);

for (const [name, connect] of Object.entries(all)) {
  test(`${name}: random programs have the same results, order of statements and rows as without the package`, async (t) => {
    let sent = "";
    const proxy = await countingProxy(database.ownerUrl, (data) => {
      sent += data.toString("latin1");
    });
    // The package never sees the first client.
    const [alone, library] = [await connect(proxy.url, false, 2), await connect(proxy.url, false, 2)];
    t.after(() => Promise.all([alone.close(), library.close()]).finally(proxy.close));
    const outbox = library.createOutbox();

    async function outcome(transaction: Library["ownTransaction"], program: (tx: unknown) => Promise<unknown>) {
      sent = "";
      let results: unknown;
      const failure = await transaction(async (tx) => {
        results = await program(tx);
      }).catch(declined);
      const { rows } = await database.owner.query("DELETE FROM note RETURNING text");
      const json = JSON.stringify({ results, failure }, (_, value) => (typeof value === "bigint" ? `${value}n` : value), 1);
      return { order: sent.match(/<label \d+>/g) ?? [], json, rows: rows.map((row) => row.text).sort() };
    }

    let statements = 0;
    for (const seed of seeds) {
      const program = randomProgram(seed, name, library, buildersOf(name));
      const expected = await outcome(alone.ownTransaction, program);
      assert.deepEqual({ seed, ...(await outcome((work) => outbox.transaction(work), program)) }, { seed, ...expected });
      statements += expected.order.length;
    }
    assert(SEED || statements > seeds.length, `only ${statements} statements were seen`);
  });
}
