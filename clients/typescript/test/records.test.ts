// Runs clients/records.json, as Python and Rust do. clients/README.md explains its format.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { after, test } from "node:test";
import { S3 } from "@aws-sdk/client-s3";
import { readEvents, readMessage } from "outbox-relay-client";
import { inCheckout, variable } from "./support/environment.js";

type Attributes = Record<string, string>;

interface Case {
  name: string;
  routes: string;
  body: string;
  attributes: Attributes;
  binary?: string[];
  record?: object;
  in_s3?: string;
  read?: { body?: string; bytes?: number[]; attributes?: Attributes; message_group?: string };
  unreadable?: string;
}

interface Batch {
  name: string;
  input: object;
  bodies: string[];
  error?: string;
}

const bucket = randomUUID();
const text = readFileSync(inCheckout("clients/records.json"), "utf8");
const ID: string = JSON.parse(text).message_id;
const DEEP = "[".repeat(20_000) + "]".repeat(20_000);
const table: { routes: Record<string, string[]>; cases: Case[]; batches: Batch[] } = JSON.parse(
  text.replaceAll("$ID", ID).replaceAll("$BUCKET", bucket).replaceAll("$DEEP", DEEP),
);

const s3 = new S3({ endpoint: variable("AWS_ENDPOINT_URL"), forcePathStyle: true });
await s3.createBucket({ Bucket: bucket });
after(async () => {
  await s3.deleteObject({ Bucket: bucket, Key: "k" });
  await s3.deleteBucket({ Bucket: bucket });
});

function wrapped(step: string | undefined, body: string, attributes: Attributes, binary: string[] = []): object {
  const encoded = (value: string) => (step === "polled" ? new TextEncoder().encode(value) : Buffer.from(value).toString("base64"));
  const under = (key: string, binaryKey: string) =>
    Object.fromEntries(
      Object.entries(attributes).map(([name, value]) => [
        name,
        binary.includes(name) ? { Type: "Binary", [binaryKey]: encoded(value) } : { [key]: value },
      ]),
    );
  if (step === "detail") return JSON.parse(body).detail;
  if (step === "sqs") return { body, messageAttributes: under("stringValue", "binaryValue") };
  if (step === "polled") return { Body: body, MessageAttributes: under("StringValue", "BinaryValue") };
  if (step === "sns") return { Type: "Notification", Message: body, MessageAttributes: under("Value", "Value") };
  if (step === "bus_with_id") return { "detail-type": "t", detail: { ...JSON.parse(body), _outbox: attributes } };
  assert.equal(step, "bus");
  return { "detail-type": "t", detail: { metadata: attributes, data: body.startsWith("{") ? JSON.parse(body) : body } };
}

function recordAfter(route: string, { body, attributes, binary }: Case): object {
  const [first, ...later] = route.split(" ");
  const record = later.reduce((inner, step) => wrapped(step, JSON.stringify(inner), {}), wrapped(first, body, attributes, binary));
  return route === "sns" ? { Sns: record } : record;
}

for (const given of table.cases) {
  test(`shared record: ${given.name}`, async () => {
    if (given.in_s3) await s3.putObject({ Bucket: bucket, Key: "k", Body: given.in_s3 });
    const routes = given.record ? ["as written"] : table.routes[given.routes];
    assert.ok(routes);
    for (const route of routes) {
      const read = readMessage(given.record ?? recordAfter(route, given), given.in_s3 ? { s3, bucket } : {});
      if (given.unreadable) {
        await assert.rejects(read, { name: "UnreadableMessageError", code: given.unreadable, message: /^(?!.*s3cret)/s }, route);
        continue;
      }
      const message = await read;
      const { body, bytes, attributes, message_group } = { ...given, ...given.read };
      assert.deepEqual(
        [route, message.messageId, message.messageType, message.messageGroup, message.attributes, message.body],
        [route, ID, attributes.message_type, message_group, attributes, Buffer.from(bytes ?? body)],
      );
    }
  });
}

for (const { name, input, bodies, error } of table.batches) {
  test(`shared batch: ${name}`, async () => {
    const read: string[] = [];
    const readAll = async () => {
      for await (const message of readEvents(input)) read.push(message.text());
    };
    if (error === "not_events") await assert.rejects(readAll, { name: "TypeError", message: /^expected EventBridge events(?!.*s3cret)/s });
    else if (error) await assert.rejects(readAll, { code: error, message: /^(?!.*s3cret)/s });
    else await readAll();
    assert.deepEqual(read, bodies);
  });
}

test("readMessage refuses a batch and names readEvents", async () => {
  await assert.rejects(readMessage([wrapped("bus", "{}", { message_id: ID })]), /use readEvents/);
});

test("an S3 object that is not UTF-8 is unreadable", async () => {
  await s3.putObject({ Bucket: bucket, Key: "k", Body: Buffer.from([255]) });
  const pointer = JSON.stringify(["Pointer", { s3BucketName: bucket, s3Key: "k" }]);
  const record = wrapped("sqs", pointer, { message_id: ID, ExtendedPayloadSize: "1" });
  await assert.rejects(readMessage(record, { s3, bucket }), { code: "body" });
});

test("json() gives an integer beyond the safe range as a string, and changes nothing else", async () => {
  const json = async (body: string) => (await readMessage({ body, messageAttributes: { message_id: { stringValue: crypto.randomUUID() } } })).json();
  assert.equal(await json("9007199254740993"), "9007199254740993");
  assert.deepEqual(await json('{"a\\\\":[9007199254740992,-9007199254740993 ,{"b":123456789012345678901234567890}],"c":1}'), {
    "a\\": ["9007199254740992", "-9007199254740993", { b: "123456789012345678901234567890" }],
    c: 1,
  });
  const deep = (await json(`${"[".repeat(4_000)}9007199254740993${"]".repeat(4_000)}`)) as unknown[];
  assert.deepEqual(deep.flat(Number.POSITIVE_INFINITY), ["9007199254740993"]);

  const unchanged = [
    "[9007199254740991, -9007199254740991, 0.30000000000000004, 12345678901234567.5, 12345678901234567e2, 1e-12345678901234567, 6.02e+23]",
    '{"9007199254740993": "a \\" 9007199254740993", "__proto__": 1}',
    JSON.stringify(`9007199254740993${'"'.repeat(3_000_000)}`),
  ];
  for (const body of unchanged) assert.deepEqual(await json(body), JSON.parse(body));
  for (const body of ["{9007199254740993: 1}", "09007199254740993"]) await assert.rejects(json(body), { code: "body" });
});
