// readMessage, mostly on what a real relay has sent through the emulator.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, type TestContext, test } from "node:test";
import { BatchProcessor, EventType, processPartialResponse } from "@aws-lambda-powertools/batch";
import { EventBridge } from "@aws-sdk/client-eventbridge";
import { S3 } from "@aws-sdk/client-s3";
import { SNS } from "@aws-sdk/client-sns";
import type { SQSRecord } from "aws-lambda";
import { Inbox, type Message, type ReadOptions, readMessage } from "outbox-relay-client";
import { createOutbox } from "outbox-relay-client/pg";
import { Relay } from "outbox-relay-client/testing";
import { Consumer } from "sqs-consumer";
import { createQueue, endpoint, sqs } from "./support/aws.js";
import { cases, messageOf } from "./support/cases.js";
import { recordingLogger } from "./support/consumer.js";
import { createDatabase } from "./support/database.js";

type Queue = Awaited<ReturnType<typeof createQueue>>;

const ID = "6f1c9f0e-0b1f-4c55-9d59-0f6d1a2b3c4d";
const TRACE = { traceparent: "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01", tracestate: "acme=1" };
const EXACT_JSON = { payload: '{"n": 12345678901234567890, "data": "}\\",{", "a": [1.10, {}]}' };
const SIMPLE_JSON = { payload: '{"id":42}' };
const TEXT = { payload: 'Zoë, "½"\n', contentType: "text/csv" };
const BYTES = { payload: Buffer.from([0, 1, 254, 255]) };
const ALL = [EXACT_JSON, { payload: '"a JSON string"' }, { payload: " [1]\n" }, TEXT, BYTES];

const database = await createDatabase();
after(() => database.drop());
const outbox = createOutbox(database.owner, { logger: recordingLogger() });

async function deliver(destination: string | object, messages: Message[]): Promise<void> {
  await outbox.transaction((tx) => outbox.enqueueMany(tx, messages));
  await new Relay({ databaseUrl: database.ownerUrl, endpointUrl: endpoint, destinations: { orders: destination } }).drain();
}

/** Sends each payload to the destination, and expects to read the same message from the queue behind it. */
async function assertArrives(queue: Queue, destination: string | object, contents: { payload: string | Buffer }[], options?: ReadOptions) {
  const sent = new Map<string, (typeof contents)[0]>(contents.map((content) => [randomUUID(), content]));
  const common = { headers: { tenant: "acme" }, correlationId: 7, ...TRACE };
  await deliver(
    destination,
    [...sent].map(([messageId, content]) => messageOf({ messageId, ...content, ...common })),
  );
  while (sent.size > 0) {
    const records = await queue.receive(20);
    assert.notEqual(records.length, 0);
    for (const record of records) {
      const { messageId, messageType, body, attributes } = await readMessage(record, options);
      assert.deepEqual(body, Buffer.from(sent.get(messageId)?.payload ?? "an unknown message"));
      const { tenant, correlation_id, traceparent, tracestate, content_transfer_encoding } = attributes;
      assert.deepEqual([messageType, tenant, correlation_id, content_transfer_encoding], ["t", "acme", "7", undefined]);
      assert.deepEqual({ traceparent, tracestate }, TRACE);
      sent.delete(messageId);
    }
  }
}

async function topicFor(t: TestContext, queue: Queue): Promise<string> {
  const sns = new SNS({ endpoint });
  const { TopicArn = "" } = await sns.createTopic({ Name: randomUUID() });
  t.after(() => sns.deleteTopic({ TopicArn }));
  await sns.subscribe({ TopicArn, Protocol: "sqs", Endpoint: queue.arn });
  return TopicArn;
}

function lambdaRecord(body: string, attributes: Record<string, string> = {}): SQSRecord {
  const messageAttributes = Object.fromEntries(Object.entries(attributes).map(([name, stringValue]) => [name, { stringValue }]));
  return { messageId: randomUUID(), body, messageAttributes, attributes: { MessageGroupId: "g" } } as SQSRecord;
}

test("a message arrives through a queue", async (t) => {
  const queue = await createQueue(t);
  await assertArrives(queue, queue.url, ALL);
});

test("a message arrives in a CloudEvent", async (t) => {
  const queue = await createQueue(t);
  await assertArrives(queue, { target: queue.url, envelope: "cloudevents" }, ALL);
});

test("a producer's own CloudEvent arrives whole, with or without an envelope", async (t) => {
  const queue = await createQueue(t);
  for (const destination of [queue.url, { target: queue.url, envelope: "cloudevents", source: "/shop" }]) {
    const messageId = randomUUID();
    const payload = { specversion: "1.0", id: messageId, source: "/shop", type: "t", time: new Date().toISOString(), data: { id: 42 } };
    const traced = { messageGroup: "g", correlationId: 7, ...TRACE };
    await deliver(destination, [messageOf({ messageId, payload, contentType: "application/cloudevents+json", ...traced })]);
    const [record = {}] = await queue.receive(20);
    assert.deepEqual((await readMessage(record)).json(), payload);
  }
});

test("a message arrives in a notification of SNS", async (t) => {
  const queue = await createQueue(t);
  await assertArrives(queue, await topicFor(t, queue), ALL);
});

test("a message arrives through a bus", async (t) => {
  const queue = await createQueue(t);
  const events = new EventBridge({ endpoint });
  const name = randomUUID();
  const { EventBusArn = "" } = await events.createEventBus({ Name: name });
  await events.putRule({ EventBusName: name, Name: "all", EventPattern: '{"source":["orders"]}' });
  await events.putTargets({ EventBusName: name, Rule: "all", Targets: [{ Id: "queue", Arn: queue.arn }] });
  t.after(async () => {
    await events.removeTargets({ EventBusName: name, Rule: "all", Ids: ["queue"] });
    await events.deleteRule({ EventBusName: name, Name: "all" });
    await events.deleteEventBus({ Name: name });
  });
  await assertArrives(queue, EventBusArn, [SIMPLE_JSON, BYTES]);
});

test("a large body arrives through S3, a CloudEvent and SNS", async (t) => {
  const queue = await createQueue(t);
  const s3 = new S3({ endpoint, forcePathStyle: true });
  const bucket = randomUUID();
  await s3.createBucket({ Bucket: bucket });
  t.after(async () => {
    for (const { Key } of (await s3.listObjectsV2({ Bucket: bucket })).Contents ?? []) await s3.deleteObject({ Bucket: bucket, Key });
    await s3.deleteBucket({ Bucket: bucket });
  });
  const destination = { target: await topicFor(t, queue), envelope: "cloudevents", claim_check: `s3://${bucket}/large` };
  const large = [{ payload: JSON.stringify("é".repeat(200_000)) }, { payload: Buffer.alloc(300_000, 255) }];
  await assertArrives(queue, destination, large, { s3, bucket });

  const Key = (await s3.listObjectsV2({ Bucket: bucket })).Contents?.[0]?.Key;
  const pointer = (s3BucketName: string) =>
    lambdaRecord(JSON.stringify(["Pointer", { s3BucketName, s3Key: Key }]), { message_id: ID, ExtendedPayloadSize: "1" });
  await assert.rejects(readMessage(pointer(bucket)), { code: "body_in_s3", message: /pass the option bucket/ });
  await assert.rejects(readMessage(pointer("another"), { s3, bucket }), { code: "body_in_s3", message: /another bucket/ });
  await assert.rejects(readMessage(pointer(bucket), { s3, bucket }), { code: "body_in_s3", message: /size differs/ });
});

test("Lambda's SNS records and EventBridge events are read", async () => {
  const records = [
    { Sns: { Message: '{"id":42}', MessageAttributes: { message_id: { Type: "String", Value: ID } } } },
    { id: randomUUID(), "detail-type": "t", detail: { metadata: { message_id: ID }, data: { id: 42 } } },
    lambdaRecord(JSON.stringify({ specversion: "1.0", id: ID, data: { id: 42 } })),
  ];
  for (const record of records) {
    const message = await readMessage(record);
    assert.deepEqual([message.messageId, message.json()], [ID, { id: 42 }]);
  }
});

test("a payload that only looks like a wrapper is left alone", async () => {
  const payloads = [
    '{"Type":"Notification","Message":"mine"}',
    '{"detail-type":"t","detail":{"metadata":{},"data":{}}}',
    '{"specversion":"1.0","id":"mine","data":{}}',
    '["software.amazon.payloadoffloading.PayloadS3Pointer",{"s3BucketName":"b","s3Key":"k"}]',
  ];
  for (const payload of payloads) {
    const message = await readMessage(lambdaRecord(payload, { message_id: ID }));
    assert.deepEqual([message.text(), message.messageGroup], [payload, "g"]);
  }
});

test("an unreadable record has a code, and its error doesn't quote it", async () => {
  const unreadable = {
    no_message_id: lambdaRecord("s3cret"),
    message_id_not_uuid: lambdaRecord("{}", { message_id: "s3cret" }),
    malformed_notification: lambdaRecord('{"Type":"Notification","Message":{"s3cret":1}}'),
    malformed_pointer: lambdaRecord("s3cret", { message_id: ID, ExtendedPayloadSize: "6" }),
    body: lambdaRecord("s3cret", { message_id: ID }),
  };
  for (const [code, record] of Object.entries(unreadable)) {
    const read = readMessage(record).then((message) => message.json());
    await assert.rejects(read, { name: "UnreadableMessageError", code, message: /^(?!.*s3cret)/s });
  }
});

test("a body that is missing, already parsed or not base64 is unreadable", async () => {
  const record = lambdaRecord("{}", { message_id: ID });
  const notBase64 = lambdaRecord("{}", { message_id: ID, content_transfer_encoding: "base64" });
  for (const unreadable of [{ ...record, body: undefined }, { ...record, body: { id: 42 } }, notBase64]) {
    await assert.rejects(readMessage(unreadable), { name: "UnreadableMessageError", code: "body" });
  }
  await assert.rejects(readMessage({ Records: [record] }), /pass one record at a time/);
});

test("with Powertools, a copy is skipped and an unreadable record fails alone", async () => {
  const handled: unknown[] = [];
  const inbox = new Inbox(outbox, "powertools");
  const handle = (record: SQSRecord) => inbox.handle(record, async (_, message) => handled.push(message.json()));
  const unreadable = lambdaRecord("{}");
  const Records = [lambdaRecord("1", { message_id: ID }), unreadable, lambdaRecord("1", { message_id: ID })];
  const response = await processPartialResponse({ Records }, handle, new BatchProcessor(EventType.SQS));
  assert.deepEqual(response.batchItemFailures, [{ itemIdentifier: unreadable.messageId }]);
  assert.deepEqual(handled, [1]);
});

test("sqs-consumer's messages are handled", async (t) => {
  const queue = await createQueue(t);
  await deliver(queue.url, [messageOf(SIMPLE_JSON)]);
  const payload = await new Promise((resolve, reject) => {
    const consumer = Consumer.create({
      sqs,
      queueUrl: queue.url,
      messageAttributeNames: ["All"],
      async handleMessage(record) {
        consumer.stop();
        let received: unknown;
        await new Inbox(outbox, "worker").handle(record, async (_, message) => (received = message.json()));
        resolve(received);
        return undefined;
      },
    });
    consumer.on("error", reject).on("processing_error", reject).start();
  });
  assert.deepEqual(payload, { id: 42 });
});

test("equal ids of two sources are no duplicates", async () => {
  for (const { source, message_id, inbox_id } of cases.inbox_ids) {
    const messageAttributes = { message_id: { stringValue: message_id.toUpperCase() }, outbox_source: { stringValue: source } };
    const message = await readMessage({ body: "{}", messageAttributes });
    assert.deepEqual([message.source, message.inboxId], [source ?? undefined, inbox_id]);
    const receive = () => outbox.transaction((tx) => outbox.receive(tx, "sources", message));
    // The case without a source comes first, and `default` is its duplicate.
    assert.deepEqual([await receive(), await receive()], [source !== "default", false]);
  }
});
