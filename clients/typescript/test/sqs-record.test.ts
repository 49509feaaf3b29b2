// Compares sqsRecord with what a real relay delivers.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, test } from "node:test";
import { BatchProcessor, EventType, processPartialResponse } from "@aws-lambda-powertools/batch";
import type { SQSRecord } from "aws-lambda";
import { readMessage } from "outbox-relay-client";
import { createOutbox } from "outbox-relay-client/pg";
import { clear, type EnqueuedMessage, enqueued, Relay, sqsRecord } from "outbox-relay-client/testing";
import { endpoint, sqs } from "./support/aws.js";
import { messageOf } from "./support/cases.js";
import { createDatabase } from "./support/database.js";

const TRACEPARENT = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
const TRACED = { traceparent: TRACEPARENT, tracestate: "acme=1", correlationId: 7 };
const FROM_THE_RELAY = ["MessageGroupId", "MessageDeduplicationId", "AWSTraceHeader"] as const;
const BYTES = Buffer.from([0, 255]);

const headers = (length: number) => Object.fromEntries(Array.from({ length }, (_, n) => [`h${n}`, "x"]));

const MESSAGES = [
  { payload: ' {"name": "Zoë", "n": 1.10}\n', messageGroup: "order-1" },
  { payload: Buffer.from('{"bytes":"that are JSON"}') },
  { payload: BYTES, headers: headers(6) },
  { payload: Buffer.from("text"), contentType: "application/x-protobuf" },
  { headers: { text: "7", whole: -7, fraction: 0.1, tiny: 1.5e-7, huge: 1e21 } },
  { ...TRACED, headers: { tracestate: "mine" } },
  { tracestate: "alone=1" },
  ...["broken", `${TRACEPARENT}-more`, `01${TRACEPARENT.slice(2, -2)}02-more`].map((traceparent) => ({ traceparent })),
  ...[4, 5, 6].flatMap((count) => [undefined, "text/plain"].map((contentType) => ({ ...TRACED, headers: headers(count), contentType }))),
  { ...TRACED, headers: headers(7) },
  { traceparent: TRACEPARENT, headers: headers(8) },
];

const database = await createDatabase();
after(() => database.drop());
const outbox = createOutbox(database.owner);

async function enqueue(...messages: Record<string, unknown>[]): Promise<EnqueuedMessage[]> {
  await clear(outbox);
  await outbox.transaction((tx) => outbox.enqueueMany(tx, messages.map(messageOf)));
  return enqueued(outbox);
}

for (const fifo of [false, true]) {
  test(`a record has what the relay delivers to a ${fifo ? "FIFO" : "standard"} queue`, async (t) => {
    const QueueName = randomUUID() + (fifo ? ".fifo" : "");
    const QueueUrl = `${endpoint}/000000000000/${QueueName}`;
    await sqs.createQueue({ QueueName, Attributes: { VisibilityTimeout: "3600", ...(fifo ? { FifoQueue: "true" } : {}) } });
    t.after(() => sqs.deleteQueue({ QueueUrl }));
    const records = new Map((await enqueue(...MESSAGES)).map((message) => [message.messageId, sqsRecord(message, { fifo })]));
    assert.equal(records.size, MESSAGES.length);
    await new Relay({ databaseUrl: database.ownerUrl, endpointUrl: endpoint, destinations: { orders: QueueUrl } }).drain();

    const request = { QueueUrl, MaxNumberOfMessages: 10, WaitTimeSeconds: 20, MessageAttributeNames: ["All"] };
    while (records.size > 0) {
      const { Messages = [] } = await sqs.receiveMessage({ ...request, MessageSystemAttributeNames: ["All"] });
      assert.notEqual(Messages.length, 0);
      for (const real of Messages) {
        const { messageId, messageGroup } = await readMessage(real);
        const record = records.get(messageId) ?? assert.fail("an unknown message");
        records.delete(messageId);
        assert.deepEqual([record.body, record.md5OfBody], [real.Body, real.MD5OfBody]);
        const typed = Object.entries(record.messageAttributes).map(([name, it]) => [
          name,
          { StringValue: it.stringValue, DataType: it.dataType },
        ]);
        assert.deepEqual(Object.fromEntries(typed), real.MessageAttributes);
        assert.deepEqual(Object.keys(record.attributes).sort(), Object.keys(real.Attributes ?? {}).sort());
        for (const name of FROM_THE_RELAY) assert.equal(record.attributes[name], real.Attributes?.[name]);
        assert.deepEqual([record.eventSourceARN.endsWith(".fifo"), record.attributes.MessageGroupId], [fifo, messageGroup]);
      }
    }
  });
}

test("a plain message makes the same record as an enqueued one", async () => {
  const more = [{ payload: Buffer.from("a,b"), contentType: "text/csv" }, { payload: Buffer.from("\x01"), contentType: "text/csv" }];
  const plain = [...MESSAGES, ...more].map((fields) => ({ ...fields, messageId: randomUUID() }));
  const contentsOf = (message: Parameters<typeof sqsRecord>[0]) => {
    const { body, messageAttributes, attributes } = sqsRecord(message, { fifo: true });
    return [body, messageAttributes, FROM_THE_RELAY.map((name) => attributes[name])];
  };
  assert.deepEqual(plain.map(messageOf).map(contentsOf), (await enqueue(...plain)).map(contentsOf));
});

test("Powertools handles two copies of a message", async () => {
  const [message = assert.fail()] = await enqueue({ payload: BYTES });
  const Records: SQSRecord[] = [sqsRecord(message), sqsRecord(message)];
  assert.notEqual(Records[0]?.messageId, Records[1]?.messageId);
  const bodies: Buffer[] = [];
  const handle = async (record: SQSRecord) => bodies.push((await readMessage(record)).body);
  await processPartialResponse({ Records }, handle, new BatchProcessor(EventType.SQS));
  assert.deepEqual(bodies, [BYTES, BYTES]);
});

test("a promise is an error, and a group that AWS refuses is its digest", async () => {
  const [message = assert.fail()] = await enqueue({ messageGroup: "Zürich AG" });
  assert.throws(() => sqsRecord(Promise.resolve(message) as never), /awaited result/);
  const { MessageGroupId } = sqsRecord(message, { fifo: true }).attributes;
  assert.equal(MessageGroupId, "sha256:7fd1a2a1e316c9b87f0ed4f727a18f8e3e15286909bc32fbf96772a184fc93d9");
});

test("a message whose attributes do not fit has no record", () => {
  for (const fields of [{ correlationId: "c-42" }, { contentType: "text/plain" }]) {
    assert.throws(() => sqsRecord(messageOf({ ...fields, headers: headers(8) })), /leave no room/);
  }
});
