// Prints the speed ratios of each library. Its arguments select libraries by name.

import { createDatabase } from "./support/database.js";
import { type Library, libraries } from "./support/libraries.js";

const CALLS = 2000;
const MANY = 10_000;
const ROUNDS = 3;

const payloadOf = (n: number) => ({ order_id: n, customer: "customer-7", cents: 1250 });
const messageOf = (n: number) => ({ destination: "orders", messageType: "order.placed.v1", payload: payloadOf(n) });

const median = (values: number[]) => values.sort((a, b) => a - b)[values.length >> 1] ?? Number.NaN;
const rounded = (value: number) => Number(value.toPrecision(3));

async function timed(work: () => PromiseLike<unknown>): Promise<number> {
  const start = performance.now();
  await work();
  return performance.now() - start;
}

async function measure(library: Library) {
  // With a wake queue, so that the cost of tracking the commit is included.
  const outbox = library.createOutbox({ wakeQueueUrl: "http://127.0.0.1/unused", sqs: { send: async () => {} } });
  const [ours, byHand, oneByOne, atOnce]: [number[], number[], number[], number[]] = [[], [], [], []];

  // The two take turns, so that a change in the machine's load affects both.
  await outbox.transaction(async (tx) => {
    const sql = library.byHand.bind(null, tx);
    for (let n = 0; n < CALLS; n++) {
      ours.push(await timed(() => outbox.enqueue(tx, messageOf(n))));
      byHand.push(await timed(() => sql`SELECT outbox.enqueue(${"orders"}, ${"order.placed.v1"}, ${JSON.stringify(payloadOf(n))}::text)`));
    }
  });

  const messages = Array.from({ length: MANY }, (_, n) => messageOf(n));
  for (let round = 0; round < ROUNDS; round++) {
    const each = async (tx: unknown) => {
      for (const message of messages) await outbox.enqueue(tx, message);
    };
    oneByOne.push(await timed(() => outbox.transaction(each)));
    atOnce.push(await timed(() => outbox.transaction((tx) => outbox.enqueueMany(tx, messages))));
  }
  return {
    call_ms: rounded(median(ours)),
    by_hand_ms: rounded(median(byHand)),
    call_to_by_hand: rounded(median(ours) / median(byHand)),
    one_by_one_ms: rounded(median(oneByOne)),
    at_once_ms: rounded(median(atOnce)),
    many_speedup: rounded(median(oneByOne) / median(atOnce)),
  };
}

const selected = process.argv.slice(2);
const results: Record<string, object> = {};
for (const [name, connect] of Object.entries(libraries)) {
  if (selected.length > 0 && !selected.includes(name)) continue;
  const database = await createDatabase();
  const library = await connect(database.applicationUrl, false);
  try {
    results[name] = await measure(library);
  } finally {
    await library.close();
    await database.drop();
  }
}
console.log(JSON.stringify(results, null, 2));
