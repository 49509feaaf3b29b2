// How a wake is sent, with AWS's SDK and the emulator's SQS.

import assert from "node:assert/strict";
import dns, { lookup } from "node:dns";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { after, type TestContext, test } from "node:test";
import { SQS } from "@aws-sdk/client-sqs";
import type { APIGatewayProxyHandlerV2 } from "aws-lambda";
import type { OutboxOptions } from "outbox-relay-client";
import { installSql } from "outbox-relay-client/migrations";
import { createOutbox } from "outbox-relay-client/pg";
import { createQueue, endpoint } from "./support/aws.js";
import { cases, messageOf } from "./support/cases.js";
import { createDatabase } from "./support/database.js";
import { run } from "./support/environment.js";
import { listen } from "./support/network.js";

const PATIENT = 60_000;

const database = await createDatabase();
after(() => database.drop());

const bodies = (messages: { Body?: string | undefined }[]) => messages.map((message) => message.Body);

/** A server that never answers. */
async function silentServer(t: TestContext) {
  const server = createServer();
  t.after(() => server.close().closeAllConnections());
  return { server, url: `http://127.0.0.1:${await listen(server)}` };
}

test("a commit sends a wake, and a rollback none", async (t) => {
  const queue = await createQueue(t);
  const outbox = createOutbox(database.owner, { wakeQueueUrl: queue.url });
  const declined = outbox.transaction((tx) => outbox.enqueue(tx, messageOf()).then(() => Promise.reject(new Error("declined"))));
  await assert.rejects(declined, /declined/);
  await outbox.flush(PATIENT);
  assert.deepEqual(await queue.receive(), []);

  await outbox.transaction((tx) => outbox.enqueue(tx, messageOf()));
  assert.deepEqual(bodies(await queue.receive(20)), ["wake"]);
});

test("calls at the same time share a wake", async (t) => {
  const queue = await createQueue(t);
  const outbox = createOutbox(database.owner, { wakeQueueUrl: queue.url });
  for (let n = 0; n < 100; n++) outbox.wake();
  await outbox.flush(PATIENT);
  assert.deepEqual(bodies(await queue.receive(20)), ["wake"]);
});

test("a wake names its source, and an invalid name only warns once", async (t) => {
  const queue = await createQueue(t);
  const warnings: string[] = [];
  const outbox = createOutbox(database.owner, { wakeQueueUrl: queue.url, logger: { warn: (warning) => warnings.push(warning) } });
  for (const { source } of cases.wakes) outbox.forSource(source).wake();
  outbox.forSource(undefined as unknown as string).wake();
  await outbox.flush(PATIENT);
  assert.deepEqual(new Set(bodies(await queue.receive(20))), new Set(cases.wakes.flatMap(({ body }) => body ?? [])));
  assert.deepEqual(warnings, ["outbox: could not wake the relay: a source's name has 1 to 63 letters, digits, - and _"]);
});

test("the source comes from the environment unless it is given, and one flush covers outboxes with the same options", async (t) => {
  const queue = await createQueue(t);
  process.env.OUTBOX_SOURCE = "acme";
  t.after(() => delete process.env.OUTBOX_SOURCE);
  for (const source of [undefined, "", 42]) createOutbox(database.owner, { wakeQueueUrl: queue.url, source }).wake();
  await createOutbox(database.owner, { wakeQueueUrl: queue.url }).flush(PATIENT);
  assert.deepEqual(bodies(await queue.receive()).sort(), ["wake", '{"source":"42"}', '{"source":"acme"}']);
});

test("a tenant's outbox writes to its own schema", async () => {
  await database.owner.query(installSql({ schema: "acme" }));
  const acme = createOutbox(database.owner).forSource("acme", { schema: "acme" });
  await acme.transaction((tx) => acme.enqueue(tx, messageOf()));
  assert.equal((await database.owner.query("SELECT FROM acme.message")).rows.length, 1);
});

/** Wakes a thousand sources, the first of them often. `answer` gets the number of each request. */
async function wakeThousand(answer: (n: number) => object) {
  const batches: string[][] = [];
  const warnings: string[] = [];
  const send = async ({ input }: { input: { Entries: { MessageBody: string }[] } }) =>
    answer(batches.push(input.Entries.map((entry) => entry.MessageBody)));
  const logger = { warn: (warning: string) => warnings.push(warning) };
  const outbox = createOutbox(database.owner, { wakeQueueUrl: `${endpoint}/unused`, sqs: { send }, logger });
  for (let n = 0; n < 1000; n++) for (const source of [0, n]) outbox.forSource(source).wake();
  await outbox.flush(PATIENT);
  return { batches, warnings };
}

test("a thousand sources get one wake each in batches, even after a refusal", async () => {
  const { batches, warnings } = await wakeThousand((n) => (n === 1 ? { Failed: [{ Code: "InternalError" }] } : {}));
  assert.equal(batches.length, 100);
  const expected = Array.from({ length: 1000 }, (_, n) => `{"source":"${n}"}`);
  assert.deepEqual(batches.flat(), expected);
  assert.deepEqual(warnings, ["outbox: could not wake the relay: InternalError"]);
});

test("an outage ends a round early", async () => {
  const { batches } = await wakeThousand(() => Promise.reject(new Error("down")));
  assert.equal(batches.length, 8);
});

test("a handler returns only after its wake, even if it throws", async () => {
  let sent = 0;
  const send = () => new Promise(setImmediate).then(() => sent++);
  const outbox = createOutbox(database.owner, { wakeQueueUrl: `${endpoint}/unused`, sqs: { send } });
  const handler = outbox.flushAfter(async (event: string) => {
    await outbox.transaction((tx) => outbox.enqueue(tx, messageOf()));
    if (event === "fail") throw new Error("failed after the commit");
    return event;
  });
  assert.deepEqual([await handler("ok"), sent], ["ok", 1]);
  await assert.rejects(handler("fail"), /failed after the commit/);
  assert.equal(sent, 2);
});

test("on Vercel, the request waits for its wake", async (t) => {
  const waits: Promise<unknown>[] = [];
  const context = Symbol.for("@vercel/request-context");
  Reflect.set(globalThis, context, { get: () => ({ waitUntil: (task: Promise<unknown>) => waits.push(task) }) });
  t.after(() => Reflect.deleteProperty(globalThis, context));
  const send = t.mock.fn(async () => {});
  const outbox = createOutbox(database.owner, { wakeQueueUrl: "http://127.0.0.1/unused", sqs: { send } });
  await outbox.transaction((tx) => outbox.enqueue(tx, messageOf()));
  await Promise.all(waits);
  assert.deepEqual([waits.length, send.mock.callCount()], [1, 1]);
});

test("a missing queue is logged once and fails nobody, even with a broken logger", async () => {
  const warnings: string[] = [];
  const warn = (warning: string) => {
    warnings.push(warning);
    throw new Error("the logger is broken");
  };
  const outbox = createOutbox(database.owner, { wakeQueueUrl: `${endpoint}/000000000000/no-such-queue`, logger: { warn } });
  for (const _ of ["first", "again"]) {
    await outbox.transaction((tx) => outbox.enqueue(tx, messageOf()));
    await outbox.flush(PATIENT);
  }
  assert.equal(warnings.length, 1);
  assert.match(String(warnings), /could not wake the relay: .*no-such-queue does not exist.*OUTBOX_WAKE_QUEUE_URL/);
});

test("a warning names the cause", async () => {
  const causes: [OutboxOptions, RegExp][] = [
    [{ wakeQueueUrl: "wake" }, /must be the queue's URL/],
    [{ wakeQueueUrl: "arn:aws:sqs:us-east-1:000000000000:wake" }, /must be the queue's URL/],
    [
      { wakeQueueUrl: `${endpoint}/unused`, sqs: new SQS({ endpoint, region: () => Promise.reject<string>(new Error("no region")) }) },
      /no region/,
    ],
  ];
  for (const [options, cause] of causes) {
    const warnings: string[] = [];
    const outbox = createOutbox(database.owner, { ...options, logger: { warn: (warning) => warnings.push(warning) } });
    outbox.wake();
    await outbox.flush(Number.POSITIVE_INFINITY);
    assert.match(String(warnings), cause);
  }
});

test("a queue that doesn't answer holds up neither the commit nor later wakes", async (t) => {
  const { server, url } = await silentServer(t);
  const warnings: string[] = [];
  const logger = { warn: (warning: string) => warnings.push(warning) };
  const outbox = createOutbox(database.owner, { wakeQueueUrl: `${url}/0/wake`, sqs: new SQS({ endpoint: url }), logger });
  const first = once(server, "request");
  await outbox.transaction((tx) => outbox.enqueue(tx, messageOf()));
  await outbox.flush(0);
  assert.deepEqual(warnings, []);

  await first;
  outbox.wake();
  const [, response] = await once(server, "request");
  assert.deepEqual(warnings, ["outbox: could not wake the relay: TimeoutError"]);
  response.writeHead(400).end("{}");
  await outbox.flush(PATIENT);
});

test("the region in the queue's URL signs the request", async (t) => {
  const { server, url } = await silentServer(t);
  // Whether the SDK uses this endpoint or the queue's host, the request reaches the test's own server.
  t.mock.method(dns, "lookup", (_host: string, options: object, callback: () => void) => lookup("127.0.0.1", options, callback));
  process.env.AWS_ENDPOINT_URL_SQS = url;
  t.after(() => delete process.env.AWS_ENDPOINT_URL_SQS);
  const hosts = ["sqs.eu-west-1", "sqs-fips.eu-west-1", "eu-west-1.queue", "vpce-0a.sqs.eu-west-1.vpce"];
  for (const host of hosts) {
    const wakeQueueUrl = `http://${host}.localhost:${new URL(url).port}/0/wake`;
    const outbox = createOutbox(database.owner, { wakeQueueUrl, logger: { warn() {} } });
    outbox.wake();
    const [request, response] = await once(server, "request");
    response.writeHead(400).end("{}");
    assert.match(request.headers.authorization, /\/eu-west-1\/sqs\//, host);
  }
});

test("a forked worker sends its wake before it exits", async (t) => {
  const queue = await createQueue(t);
  const program = `
    import cluster from "node:cluster";
    import { createOutbox } from "outbox-relay-client/pg";
    const outbox = createOutbox({});
    if (cluster.isPrimary) {
      cluster.fork();
    } else {
      outbox.wake();
      cluster.worker.disconnect();
    }`;
  writeFileSync("dist/forking.js", program);
  await run("node", ["dist/forking.js"], { env: { OUTBOX_WAKE_QUEUE_URL: queue.url } });
  assert.deepEqual(bodies(await queue.receive()), ["wake"]);
});

test("a bundled handler sends its wake before Lambda freezes it", async (t) => {
  const queue = await createQueue(t);
  const program = `
    import { createOutbox } from "outbox-relay-client/pg";
    import pg from "pg";
    const outbox = createOutbox(new pg.Pool({ connectionString: process.env.DATABASE_URL }));
    const message = { destination: "orders", messageType: "t", payload: {} };
    const handler = outbox.flushAfter(() => outbox.transaction((tx) => outbox.enqueue(tx, message)));
    handler().then(() => process.exit());`;
  writeFileSync("dist/handler.js", program);
  const banner = '--banner:js=import { createRequire } from "node:module"; const require = createRequire(import.meta.url);';
  const formats = { cjs: [], mjs: ["--format=esm", "--splitting", banner] };
  for (const [extension, flags] of Object.entries(formats)) {
    const output = ["--outdir=dist/bundle", `--out-extension:.js=.${extension}`];
    await run("esbuild", ["dist/handler.js", "--bundle", "--minify", "--platform=node", ...output, ...flags]);
    await run("node", [`dist/bundle/handler.${extension}`], {
      env: { DATABASE_URL: database.applicationUrl, OUTBOX_WAKE_QUEUE_URL: queue.url },
    });
    assert.deepEqual(bodies(await queue.receive()), ["wake"], extension);
  }
});

test("a handler keeps its type, and doesn't wait for the pause between wakes", async () => {
  let sent = 0;
  const outbox = createOutbox(database.owner, { wakeQueueUrl: `${endpoint}/unused`, sqs: { send: async () => sent++ } });
  const plain: APIGatewayProxyHandlerV2 = async () => String(outbox.wake());
  const handler: APIGatewayProxyHandlerV2 = outbox.flushAfter(plain);
  const invoke = () => handler({} as never, {} as never, () => {});
  await invoke();
  void invoke();
  await new Promise(setImmediate);
  assert.equal(sent, 2);
});

test("wakes go out under fake timers and after them, and the process exits", async () => {
  const program = `
    import timers from "@sinonjs/fake-timers";
    import { createOutbox } from "outbox-relay-client/pg";
    let onSend;
    const outbox = createOutbox({}, { wakeQueueUrl: "http://127.0.0.1/unused", sqs: { send: async () => onSend() } });
    const wake = () => new Promise((resolve) => { onSend = resolve; outbox.wake(); });
    await wake();
    const clock = timers.install();
    await wake();
    clock.tick(3_600_000);
    await wake();
    await outbox.flush();
    clock.uninstall();
    await wake();
    console.log("sent");`;
  assert.equal(await run("node", ["--input-type=module", "--eval", program]), "sent\n");
});
