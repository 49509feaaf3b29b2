// Runs clients/batches.json, which clients/README.md describes.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, describe, test } from "node:test";
import { BatchFailedError, type Handler, messageIdFor } from "outbox-relay-client";
import { type Consumer, contextWith, createConsumerDatabase, REPORTING, swallow } from "./support/consumer.js";
import { inCheckout } from "./support/environment.js";
import { libraries } from "./support/libraries.js";

type Item = { id: number | null; body: string; group?: string };
type Delivery = { remaining_ms?: number; records: Item[]; counts: Record<string, number>; reported?: string[]; effects: string[] };
type Case = { name: string; via: "standard" | "fifo" | "bus"; deliveries: Delivery[] };
type Call = "consume" | "consumeEvents";

const cases: Case[] = JSON.parse(readFileSync(inCheckout("clients/batches.json"), "utf8"));

function handlerOf({ sql, write, savepoint }: Consumer): Handler<unknown> {
  return async (tx, message) => {
    const actions: Record<string, () => unknown> = {
      fail: () => Promise.reject(new Error("declined")),
      "pass over": () => swallow(() => sql(tx)`SELECT 1 / 0`),
      end: () => sql(tx)`ROLLBACK`,
      undo: () => swallow(() => savepoint(tx, async (inner) => sql(inner)`SELECT 1 / 0`)),
      lose: () => sql(tx)`SELECT pg_terminate_backend(pg_backend_pid())::text`,
      "fail over": () => sql(tx)`SET default_transaction_read_only = on`,
      hang: () => sql(tx)`SELECT pg_sleep(600)::text`,
    };
    await write(tx, message.text());
    await actions[message.text()]?.();
  };
}

function eventOf({ name, via }: Case, records: Item[]): object {
  const idOf = (id: number | null) => (id === null ? undefined : messageIdFor(name, id));
  if (via === "bus") return records.map(({ id, body }) => ({ "detail-type": "t", detail: { metadata: { message_id: idOf(id) }, data: body } }));

  const Records = records.map(({ id, body, group }, place) => ({
    messageId: String(place),
    body,
    attributes: { MessageGroupId: group },
    messageAttributes: { message_id: { stringValue: idOf(id) } },
    eventSourceARN: `arn:aws:sqs:us-east-1:000000000000:orders${via === "fifo" ? ".fifo" : ""}`,
  }));
  return { Records };
}

async function deliver(consumer: Consumer, call: Call, batch: Case, { records, remaining_ms = 600_000, counts, reported }: Delivery) {
  const consuming = consumer.inbox[call](eventOf(batch, records) as never, contextWith(remaining_ms), handlerOf(consumer), REPORTING);
  const { not_tried: notTried, ...others } = counts;

  if (call === "consume") assert.deepEqual(await consuming, { batchItemFailures: reported?.map((itemIdentifier) => ({ itemIdentifier })) });
  else if (counts.failed || notTried) await assert.rejects(consuming, { name: BatchFailedError.name, counts: { ...others, notTried } });
  else assert.deepEqual(await consuming, { ...others, notTried });
}

const database = await createConsumerDatabase();
after(() => database.drop());

async function runCase(consumer: Consumer, call: Call, batch: Case) {
  await database.reset();
  for (const delivery of batch.deliveries) {
    await deliver(consumer, call, batch, delivery);
    const log = consumer.log.splice(0);
    const summary = { message: "batch consumed", consumer: "billing", received: delivery.records.length, ...delivery.counts };
    assert.deepEqual(log.find(({ message }) => message === summary.message), summary);
    assert.equal(log.filter(({ message }) => message === "message failed").length, delivery.counts.failed);
    assert.deepEqual(await database.effects(), delivery.effects);
  }
}

describe("the shared batches", () => {
  for (const [name, connect] of Object.entries(libraries)) {
    test(name, async (t) => {
      const consumer = await database.consumer(t, connect);
      for (const batch of cases) await t.test(batch.name, () => runCase(consumer, batch.via === "bus" ? "consumeEvents" : "consume", batch));
    });
  }

  // The two calls differ only outside the transaction, so one library is enough.
  test("consumeEvents follows a queue's rules, and throws if a message is unfinished", async (t) => {
    const consumer = await database.consumer(t, libraries.pg ?? assert.fail());
    for (const batch of cases.filter(({ via }) => via !== "bus")) await t.test(batch.name, () => runCase(consumer, "consumeEvents", batch));
  });
});
