// Prints the speed ratios of each library. Its arguments select libraries by name, and --calls and --many shorten a trial run.

import { randomUUID } from "node:crypto";
import { parseArgs } from "node:util";
import { Inbox, readMessage } from "outbox-relay-client";
import { sqsRecord } from "outbox-relay-client/testing";
import { createDatabase, type Database } from "./support/database.js";
import { type Library, libraries } from "./support/libraries.js";

const { values, positionals: selected } = parseArgs({
  allowPositionals: true,
  options: { calls: { type: "string", default: "1500" }, many: { type: "string", default: "10000" } },
});
const CALLS = Number(values.calls);
const MANY = Number(values.many);
const ROUNDS = 3;
/** The first calls prepare statements and run in the interpreter, so they don't count. */
const WARM_UP = Math.ceil(CALLS / 5);

if (![CALLS, MANY].every((count) => Number.isInteger(count) && count > 0)) throw new Error("--calls and --many take a positive number");
if (!selected.every((name) => name in libraries)) throw new Error(`the libraries are: ${Object.keys(libraries).join(", ")}`);

const payloadOf = (n: number) => ({ order_id: n, customer: "customer-7", cents: 1250 });
const messageOf = (n: number) => ({ destination: "orders", messageType: "order.placed.v1", payload: payloadOf(n) });

const median = (samples: number[]) => samples.sort((a, b) => a - b)[samples.length >> 1] ?? Number.NaN;
const rounded = (value: number) => Number(value.toPrecision(3));

type Way = (round: number) => PromiseLike<unknown>;

/** Each way's median time in milliseconds. The ways take turns, also at going first, so that the machine's load affects them alike. */
async function medians<Name extends string>(rounds: number, ways: Record<Name, Way>, reset?: () => Promise<unknown>) {
  const turns = Object.entries<Way>(ways).map(([name, way]) => ({ name, way, samples: [] as number[] }));
  for (let round = 0; round < rounds; round++) {
    const first = round % turns.length;
    for (const { way, samples } of [...turns.slice(first), ...turns.slice(0, first)]) {
      await reset?.();
      const start = performance.now();
      await way(round);
      samples.push(performance.now() - start);
    }
  }
  return Object.fromEntries(turns.map(({ name, samples }) => [name, median(samples)])) as Record<Name, number>;
}

async function measure(library: Library, database: Database) {
  // With a wake queue, so that the cost of tracking the commit is included.
  const outbox = library.createOutbox({ wakeQueueUrl: "http://127.0.0.1/unused", sqs: { send: async () => {} } });

  const json = (n: number) => JSON.stringify(payloadOf(n));
  function sameSql(tx: unknown, n: number) {
    const sql = library.byHand.bind(null, tx);
    return sql`SELECT outbox.enqueue(${"orders"}::text, ${"order.placed.v1"}::text, ${json(n)}::text,
        ${null}::text, ${null}::text::uuid, ${null}::text::jsonb, ${null}::text::timestamptz, ${null}::text, ${null}::text, ${null}::text,
        ${null}::text)::text AS result`;
  }

  const call = await outbox.transaction(async (tx) => {
    const sql = library.byHand.bind(null, tx);
    const ways = {
      ours: (n: number) => outbox.enqueue(tx, messageOf(n)),
      sameSql: (n: number) => sameSql(tx, n),
      shortestSql: (n: number) => sql`SELECT outbox.enqueue(${"orders"}, ${"order.placed.v1"}, ${json(n)}::text)`,
    };
    await medians(WARM_UP, ways);
    return medians(CALLS, ways);
  });

  // A row of the application's and its message, from BEGIN to the confirmed commit.
  const insert = (tx: unknown) => library.byHand.bind(null, tx)`INSERT INTO note VALUES (${randomUUID()}) RETURNING text`;
  const transactions = {
    ours: (n: number) =>
      outbox.transaction(async (tx) => {
        await insert(tx);
        await outbox.enqueue(tx, messageOf(n));
      }),
    byHand: (n: number) =>
      library.ownTransaction(async (tx) => {
        await insert(tx);
        await sameSql(tx, n);
      }),
  };
  await medians(WARM_UP, transactions);
  const whole = await medians(CALLS, transactions);

  // A first delivery that writes one row.
  const inbox = new Inbox(outbox, "billing");
  let record = {};
  const nextRecord = async () => (record = sqsRecord(messageOf(0)));
  const deliveries = {
    handle: () => inbox.handle(record, insert),
    async receive() {
      const message = await readMessage(record);
      await outbox.transaction(async (tx) => (await outbox.receive(tx, "billing", message)) && insert(tx));
    },
  };
  await medians(WARM_UP, deliveries, nextRecord);
  const delivery = await medians(CALLS, deliveries, nextRecord);

  const messages = Array.from({ length: MANY }, (_, n) => messageOf(n));
  const ways = {
    atOnce: () => outbox.transaction((tx) => outbox.enqueueMany(tx, messages)),
    oneByOne: () =>
      outbox.transaction(async (tx) => {
        for (const message of messages) await outbox.enqueue(tx, message);
      }),
  };
  const many = await medians(ROUNDS, ways, () => database.owner.query("TRUNCATE outbox.message"));

  return {
    call_microseconds: Math.round(call.ours * 1000),
    call_vs_by_hand: rounded(call.ours / call.sameSql),
    call_vs_shortest_sql: rounded(call.ours / call.shortestSql),
    transaction_microseconds: Math.round(whole.ours * 1000),
    transaction_vs_by_hand: rounded(whole.ours / whole.byHand),
    handle_microseconds: Math.round(delivery.handle * 1000),
    handle_vs_receive: rounded(delivery.handle / delivery.receive),
    at_once_milliseconds: Math.round(many.atOnce),
    many_vs_one_by_one: rounded(many.oneByOne / many.atOnce),
  };
}

const results: Record<string, Awaited<ReturnType<typeof measure>>> = {};
for (const [name, connect] of Object.entries(libraries)) {
  if (selected.length > 0 && !selected.includes(name)) continue;
  const database = await createDatabase();
  const library = await connect(database.applicationUrl, false);
  try {
    results[name] = await measure(library, database);
  } finally {
    await library.close();
    await database.drop();
  }
}
const worst = {
  call_vs_by_hand: Math.max(...Object.values(results).map((result) => result.call_vs_by_hand)),
  transaction_vs_by_hand: Math.max(...Object.values(results).map((result) => result.transaction_vs_by_hand)),
  handle_vs_receive: Math.max(...Object.values(results).map((result) => result.handle_vs_receive)),
  many_vs_one_by_one: Math.min(...Object.values(results).map((result) => result.many_vs_one_by_one)),
};
console.log(JSON.stringify({ ...worst, libraries: results }, null, 2));
