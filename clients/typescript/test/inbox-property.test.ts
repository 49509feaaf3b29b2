// Whatever a handler does, an acknowledged message has its effects exactly once. SEED and ROUNDS work as in property.test.ts.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import { readMessage } from "outbox-relay-client";
import { messageOf } from "./support/cases.js";
import { type Consumer, contextWith, createConsumerDatabase, REPORTING, recordOf, swallow } from "./support/consumer.js";
import { libraries, olderLibraries } from "./support/libraries.js";
import { countingProxy } from "./support/network.js";
import { seeded } from "./support/programs.js";

const { SEED, ROUNDS = 12 } = process.env;
const seeds = SEED ? [Number(SEED)] : Array.from({ length: Number(ROUNDS) }, (_, seed) => seed);
const LATE_MS = 60;

const database = await createConsumerDatabase();
after(() => database.drop());
await database.owner.query(`
  CREATE FUNCTION disconnect() RETURNS trigger LANGUAGE plpgsql
    AS 'BEGIN PERFORM pg_terminate_backend(pg_backend_pid()), pg_sleep(5); RETURN NULL; END';
  CREATE CONSTRAINT TRIGGER at_commit AFTER INSERT ON note INITIALLY DEFERRED
    FOR EACH ROW WHEN (NEW.text LIKE 'fatal%') EXECUTE FUNCTION disconnect()`);

const decline = () => Promise.reject(new Error("declined"));

/** Makes the handler return early, without an error. */
const SKIP = Symbol("skip");
const skipUnless = (isFirst: boolean) => (isFirst ? undefined : SKIP);

/** What a handler may do between its effects. */
function mishapsOf({ outbox, sql, write, savepoint }: Consumer) {
  const disconnect = (tx: unknown) => sql(tx)`SELECT pg_terminate_backend(pg_backend_pid())::text`;
  return {
    throw: decline,
    "catch an error": (tx) => swallow(() => sql(tx)`SELECT 1 / 0`),
    "undo a savepoint": (tx) => swallow(() => savepoint(tx, (inner) => write(inner, "undone").then(decline))),
    "fail in a savepoint": (tx) => swallow(() => savepoint(tx, async (inner) => sql(inner)`SELECT 1 / 0`)),
    "nest a transaction and throw": (tx) => outbox.savepoint(tx, (inner) => write(inner, "nested")).then(decline),
    "nest a transaction without tx": () => swallow(() => outbox.transaction((inner) => write(inner, "nested"))),
    "commit and throw": async (tx) => sql(tx)`COMMIT`.then(decline),
    "roll back and go on": (tx) => swallow(() => sql(tx)`ROLLBACK`),
    "break a deferred constraint": (tx) => sql(tx)`INSERT INTO note SELECT txid_current() FROM generate_series(1, 2) RETURNING text`,
    // As the first line of a callback from before `Inbox`.
    "receive again": (tx, id) => outbox.receive(tx, "billing", id).then(skipUnless),
    "receive again in SQL": (tx, id) => sql(tx)`SELECT outbox.receive('billing', ${id}::text::uuid)::text`.then(() => skipUnless(false)),
    "run late": () => sleep(LATE_MS),
    "lose the connection": disconnect,
    "lose the connection and go on": (tx) => swallow(() => disconnect(tx)),
    "lose the connection before the commit": (tx) => sql(tx)`INSERT INTO note VALUES ('fatal' || txid_current()) RETURNING text`,
    "lose the commit's answer": (tx) => sql(tx)`SELECT ${"cut at the end"}::text`,
  } satisfies Record<string, (tx: unknown, inboxId: string) => PromiseLike<unknown>>;
}

/** Resolves to whether the message was acknowledged. */
type Deliver = (record: object, handler: (tx: unknown) => Promise<void>, isLate: boolean) => Promise<boolean>;

/** Delivers one message to random handlers, in two waves of parallel copies, and then to a correct one. Returns what went wrong. */
async function play(consumer: Consumer, deliver: Deliver, seed: number, mishaps = Object.entries(mishapsOf(consumer))) {
  const { below, pick } = seeded(seed);
  const id = randomUUID();
  const record = recordOf({}, id);
  const effects = [
    (tx: unknown) => consumer.write(tx, "first"),
    (tx: unknown) => consumer.outbox.enqueue(tx, messageOf({ payload: "follow-up" })),
    (tx: unknown) => consumer.savepoint(tx, (inner) => consumer.write(inner, "last")),
  ];
  const story: string[] = [];
  const inOrder = (steps: ((tx: unknown, inboxId: string) => PromiseLike<unknown>)[]) => async (tx: unknown) => {
    for (const step of steps) if ((await step(tx, id)) === SKIP) return;
  };
  const deliverCopy = () => {
    const [name, mishap] = pick(mishaps);
    const place = below(effects.length + 1);
    story.push(`${name} after ${place}`);
    return deliver(record, inOrder(effects.toSpliced(place, 0, mishap as never)), name === "run late");
  };
  async function fault(isAcknowledged: boolean) {
    const stored = await database.column("SELECT text FROM effect UNION ALL SELECT payload FROM outbox.message");
    const isRight = isDeepStrictEqual(stored, ["first", "follow-up", "last"]) || (!isAcknowledged && stored.length === 0);
    return isRight ? undefined : `SEED=${seed}: ${story.join(", ")} stored [${stored}]`;
  }

  await database.reset();
  for (const copies of [1 + below(3), 1 + below(2)]) {
    const acknowledged = await Promise.all(Array.from({ length: copies }, deliverCopy));
    const found = await fault(acknowledged.includes(true));
    if (found) return found;
  }
  assert(await deliver(record, inOrder(effects), false), `SEED=${seed}: after ${story}: ${JSON.stringify(consumer.log.at(-1))}`);
  return fault(true);
}

/** Passes a marked transaction's COMMIT on, and cuts the connection before the answer. */
function proxyThatCuts() {
  const marked = new WeakSet<object>();
  return countingProxy(database.applicationUrl, (data, client) => {
    const text = data.toString("latin1");
    if (text.includes("cut at the end")) marked.add(client);
    else if (marked.has(client) && /commit;?\0/i.test(text)) client.destroy();
    else if (/begin|start transaction/i.test(text)) marked.delete(client);
  });
}

const resolves = (promise: Promise<unknown>) => promise.then(() => true, () => false);

for (const [name, connect] of Object.entries({ ...libraries, ...olderLibraries })) {
  test(`${name}: random handlers and parallel copies leave each effect once`, { timeout: 10_000 * seeds.length }, async (t) => {
    const proxy = await proxyThatCuts();
    t.after(proxy.close);
    const consumer = await database.consumer(t, connect, { url: proxy.url, poolSize: 3, marginMs: 0 });
    const deliver: Deliver = async (record, handler, isLate) => {
      if (!isLate) return resolves(consumer.inbox.handle(record, handler));
      const response = await consumer.inbox.consume({ Records: [record] }, contextWith(LATE_MS), handler, REPORTING);
      return response.batchItemFailures.length === 0;
    };
    for (const seed of seeds) assert.equal(await play(consumer, deliver, seed), undefined);
  });

  test(`${name}: the same handlers lose or repeat an effect with receive alone`, async (t) => {
    const consumer = await database.consumer(t, connect, { poolSize: 3 });
    const { outbox } = consumer;
    const deliver: Deliver = async (record, handler) => {
      const message = await readMessage(record);
      return resolves(outbox.transaction(async (tx) => (await outbox.receive(tx, "billing", message)) && handler(tx)));
    };
    const whileConnected = Object.entries(mishapsOf(consumer)).filter(([mishap]) => !/^(lose|receive)/.test(mishap));
    for (let seed = 0; !(await play(consumer, deliver, seed, whileConnected)); seed++) assert(seed < 50, "the test finds no fault");
  });
}
