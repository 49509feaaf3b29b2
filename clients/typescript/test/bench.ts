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
  const [ours, same, shortest, atOnce]: [number[], number[], number[], number[]] = [[], [], [], []];

  // The three take turns, so that a change in the machine's load affects all of them.
  await outbox.transaction(async (tx) => {
    const sql = library.byHand.bind(null, tx);
    const sameSql = (payload: string) => sql`SELECT outbox.enqueue_strict(${"orders"}::text, ${"order.placed.v1"}::text, ${payload}::text,
      ${null}::text, ${null}::text::uuid, ${null}::text::jsonb, ${null}::text::timestamptz, ${null}::text, ${null}::text, ${null}::text,
      ${null}::text)::text AS result`;
    const shortestSql = (payload: string) => sql`SELECT outbox.enqueue(${"orders"}, ${"order.placed.v1"}, ${payload}::text)`;
    for (let n = 0; n < CALLS; n++) {
      ours.push(await timed(() => outbox.enqueue(tx, messageOf(n))));
      same.push(await timed(() => sameSql(JSON.stringify(payloadOf(n)))));
      shortest.push(await timed(() => shortestSql(JSON.stringify(payloadOf(n)))));
    }
  });

  const messages = Array.from({ length: MANY }, (_, n) => messageOf(n));
  const oneByOne = await timed(() =>
    outbox.transaction(async (tx) => {
      for (const message of messages) await outbox.enqueue(tx, message);
    }),
  );
  for (let round = 0; round < ROUNDS; round++) atOnce.push(await timed(() => outbox.transaction((tx) => outbox.enqueueMany(tx, messages))));

  return {
    call_ms: rounded(median(ours)),
    call_to_same_sql: rounded(median(ours) / median(same)),
    call_to_shortest_sql: rounded(median(ours) / median(shortest)),
    one_by_one_ms: rounded(oneByOne),
    at_once_ms: rounded(median(atOnce)),
    many_speedup: rounded(oneByOne / median(atOnce)),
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
