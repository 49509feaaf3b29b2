// Runs the handler with batches made by hand, on the database that DATABASE_URL names.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { type AddressInfo, type Socket, connect, createServer } from "node:net";
import { after, beforeEach, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import type { Context, SQSRecord } from "aws-lambda";
import pg from "pg";

const ORDER = '{"customer": "c", "cents": 100}';
const BROKEN = "not an order";

const database = new pg.Client({ connectionString: process.env.DATABASE_URL });
await database.connect();

// The way of the consumer's connections, which can be cut.
const url = new URL(process.env.DATABASE_URL!);
const [port, host] = [Number(url.port), url.hostname];
const connections = new Set<Socket>();
const way = createServer((connection) => {
  connections.add(connection);
  const server = connect(port, host);
  for (const end of [connection, server]) end.on("error", () => {});
  connection.pipe(server).pipe(connection);
});
await once(way.listen(0, "127.0.0.1"), "listening");
url.port = String((way.address() as AddressInfo).port);
process.env.DATABASE_URL = url.href;
const { handler, pool } = await import("./consumer.js");

beforeEach(() => database.query("TRUNCATE revenue"));
after(async () => {
  await database.end();
  await pool.end();
  way.close();
});

function record(sqsId: string, body: string, messageId = randomUUID() as string, group?: string): SQSRecord {
  const name = group ? "orders.fifo" : "orders";
  return {
    messageId: sqsId,
    body,
    attributes: group ? { MessageGroupId: group } : {},
    messageAttributes: {
      message_id: { stringValue: messageId, dataType: "String" },
      message_type: { stringValue: "order.placed.v1", dataType: "String" },
    },
    eventSource: "aws:sqs",
    eventSourceARN: `arn:aws:sqs:us-east-1:000000000000:${name}`,
  } as unknown as SQSRecord;
}

async function reported(...records: SQSRecord[]): Promise<string[]> {
  const answer = await handler({ Records: records }, { getRemainingTimeInMillis: () => 60_000 } as Context);
  return answer.batchItemFailures.map((failure) => failure.itemIdentifier);
}

async function nOrders(): Promise<number> {
  const found = await database.query("SELECT coalesce(sum(n_orders), 0)::int AS n FROM revenue");
  return found.rows[0].n;
}

test("a copy has no second effect, and only what failed is reported", async () => {
  const again = randomUUID();
  const batch = [record("1", ORDER, again), record("2", BROKEN), record("3", ORDER, again), record("4", ORDER)];
  for (const _ of ["first", "again"]) {
    assert.deepEqual(await reported(...batch), ["2"]);
    assert.equal(await nOrders(), 2);
  }
});

test("two sources may use the same id", async () => {
  const messageId = randomUUID();
  for (const source of ["acme", "globex", "acme"]) {
    const order = record("1", ORDER, messageId);
    order.messageAttributes.outbox_source = { stringValue: source, dataType: "String" };
    assert.deepEqual(await reported(order), []);
  }
  assert.equal(await nOrders(), 2);
});

test("what failed has its effect when it comes again", async () => {
  const messageId = randomUUID();
  assert.deepEqual(await reported(record("1", BROKEN, messageId)), ["1"]);
  assert.deepEqual(await reported(record("1", ORDER, messageId)), []);
  assert.equal(await nOrders(), 1);
});

test("without a message_id a message fails alone", async () => {
  const nameless = { ...record("1", ORDER), messageAttributes: {} };
  assert.deepEqual(await reported(nameless, record("2", ORDER)), ["1"]);
  assert.equal(await nOrders(), 1);
});

test("a message of an unknown type fails", async () => {
  const cancellation = record("1", ORDER);
  cancellation.messageAttributes.message_type = { stringValue: "order.cancelled.v1", dataType: "String" };
  assert.deepEqual(await reported(cancellation), ["1"]);
  assert.equal(await nOrders(), 0);
});

test("on a FIFO queue a failure holds its group and no other", async () => {
  const bodies = [["1", ORDER, "a"], ["2", BROKEN, "a"], ["3", ORDER, "b"], ["4", ORDER, "a"], ["5", ORDER, "b"]];
  const batch = bodies.map(([sqsId, body, group]) => record(sqsId!, body!, randomUUID(), group));
  assert.deepEqual(await reported(...batch), ["2", "4"]);
  assert.equal(await nOrders(), 3);
});

test("a lost connection is opened anew", async () => {
  assert.deepEqual(await reported(record("1", ORDER)), []);
  const others = "datname = current_database() AND pid <> pg_backend_pid()";
  await database.query(`SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_activity WHERE ${others}`);
  const batch = [record("2", ORDER), record("3", ORDER)];
  for (const _ of ["perhaps with the old one", "again"]) await reported(...batch);
  assert.deepEqual(await reported(...batch), []);
  assert.equal(await nOrders(), 3);
});

test("a connection that is lost at work fails the message and not the process", { timeout: 30_000 }, async () => {
  await database.query("BEGIN; LOCK TABLE revenue");
  const answer = reported(record("1", ORDER));
  const waiting = "NOT granted AND relation = 'revenue'::regclass";
  while ((await database.query(`SELECT FROM pg_locks WHERE ${waiting}`)).rowCount === 0) await sleep(10);
  for (const connection of connections) connection.resetAndDestroy();
  await database.query(`SELECT pg_terminate_backend(pid, 5000) FROM pg_locks WHERE ${waiting}`);
  await database.query("ROLLBACK");
  assert.deepEqual(await answer, ["1"]);
  assert.equal(await nOrders(), 0);
});
