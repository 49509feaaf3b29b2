// `work` with each library. clients/workers has the scenarios that it shares with Python's.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, describe, type TestContext, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { type Handlers, Inbox, ignore, type WorkOptions } from "outbox-relay-client";
import { createOutbox } from "outbox-relay-client/pg";
import pg from "pg";
import { createQueue, sqs } from "./support/aws.js";
import { createConsumerDatabase, recordingLogger } from "./support/consumer.js";
import { createDatabase } from "./support/database.js";
import { libraries } from "./support/libraries.js";

const database = await createConsumerDatabase();
after(() => database.drop());

const onPg = libraries.pg ?? assert.fail();
const nothing = async () => {};
const range = (length: number) => Array.from({ length }, (_, n) => String(n).padStart(3, "0"));

async function waitUntil(isSo: () => unknown): Promise<void> {
  for (const end = Date.now() + 90_000; !(await isSo()); await sleep(100)) assert(Date.now() < end, `still not so: ${isSo}`);
}

/** A queue, and a client for the worker that notes its calls, shortens its polls, and answers some calls with a fault. */
async function queueWith(t: TestContext, bodies: string[], { visibility = 600, faults = {} as Record<string, unknown[]> } = {}) {
  const { url: QueueUrl } = await createQueue(t);
  await sqs.setQueueAttributes({ QueueUrl, Attributes: { VisibilityTimeout: `${visibility}` } });
  const text = (StringValue: string) => ({ DataType: "String", StringValue });
  async function send(MessageBody: string, type = "t", id = randomUUID()) {
    await sqs.sendMessage({ QueueUrl, MessageBody, MessageAttributes: { message_id: text(id), message_type: text(type) } });
  }
  for (const body of bodies) await send(body);

  async function addDeadLetterQueue(maxReceiveCount: number) {
    const { Attributes } = await sqs.getQueueAttributes({ QueueUrl: (await createQueue(t)).url, AttributeNames: ["QueueArn"] });
    const RedrivePolicy = JSON.stringify({ deadLetterTargetArn: Attributes?.QueueArn, maxReceiveCount });
    await sqs.setQueueAttributes({ QueueUrl, Attributes: { RedrivePolicy } });
  }
  async function counts() {
    const { Attributes } = await sqs.getQueueAttributes({ QueueUrl, AttributeNames: ["All"] });
    return [Number(Attributes?.ApproximateNumberOfMessages), Number(Attributes?.ApproximateNumberOfMessagesNotVisible)];
  }
  const calls: { name: string; input: { WaitTimeSeconds?: number; Entries?: { VisibilityTimeout: number }[] } }[] = [];
  const deliveries: string[] = [];
  const client = {
    async send(command: object) {
      const call = { name: command.constructor.name.replace("Command", ""), input: Reflect.get(command, "input") };
      calls.push(call);
      call.input.WaitTimeSeconds &&= 1;
      const fault = faults[call.name]?.pop();
      if (fault instanceof Error) throw fault;
      const reply: { Messages?: { Body: string; Attributes: object }[] } = fault ?? Object(await sqs.send(command as never));
      deliveries.push(...(reply.Messages ?? []).map(({ Body }) => Body));
      return reply;
    },
  };

  /** Runs the worker beside the script, and stops it afterwards. */
  async function work<Tx>(inbox: Inbox<Tx, unknown>, handlers: Handlers<Tx>, script: () => Promise<unknown>, options: WorkOptions = {}) {
    const stop = new AbortController();
    await Promise.all([inbox.work(QueueUrl, handlers, { sqs: client, signal: stop.signal, ...options }), script().finally(() => stop.abort())]);
  }
  const has = (...expected: number[]) => waitUntil(async () => `${await counts()}` === `${expected}`);
  return { url: QueueUrl, send, addDeadLetterQueue, counts, has, calls, deliveries, client, work };
}

const refusal = (httpStatusCode: number, name: string) => Object.assign(new Error("token s3cret"), { name, $metadata: { httpStatusCode } });

test("a worker that is started in a transaction's callback works during that transaction, and after its rollback", async (t) => {
  const { inbox, outbox, write, log } = await database.consumer(t, onPg, { poolSize: 5 });
  const queue = await queueWith(t, ["during"]);
  const stop = new AbortController();
  let working: Promise<void> | undefined;
  t.after(() => stop.abort());
  const failing = outbox.transaction(async () => {
    working = inbox.work(queue.url, (tx, message) => write(tx, message.text()), { sqs: queue.client, signal: stop.signal });
    await queue.has(0, 0);
    throw new Error("declined");
  });
  await assert.rejects(failing, /declined/);
  await queue.send("after");
  await queue.has(0, 0);
  stop.abort();
  await working;
  assert.deepEqual([await database.effects(), log.map(({ message }) => message)], [["after", "during"], ["worker started"]]);
});

describe("each library", { concurrency: 5 }, () => {
  for (const [name, connect] of Object.entries(libraries)) {
    test(`${name}: it deletes what is done, keeps what fails, and spends no delivery on a read-only database`, async (t) => {
      const own = await createConsumerDatabase();
      const { inbox, write, log } = await own.consumer(t, connect, { poolSize: 4 });
      t.after(() => own.drop());
      const queue = await queueWith(t, ["bad", ...range(8)]);
      await queue.send("viewed", "viewed");
      const login = new URL(own.applicationUrl).username;
      const handlers: Handlers<unknown> = {
        t: async (tx, message) => (message.text() === "bad" ? Promise.reject(new Error("declined")) : write(tx, message.text())),
        viewed: ignore,
      };
      async function changeLogin(change: string) {
        await own.owner.query(`ALTER ROLE ${login} ${change}`);
        await own.owner.query("SELECT pg_terminate_backend(pid, 30000) FROM pg_stat_activity WHERE usename = $1", [login]);
      }

      await queue.work(inbox, handlers, async () => {
        await queue.has(0, 1);
        await waitUntil(async () => (await own.column("SELECT error_type AS text FROM outbox.failing")).length === 1);
        await changeLogin("SET default_transaction_read_only = on");
        await queue.send("008");
        await waitUntil(() => log.some((line) => line.message === "no connection to the database"));
        await own.owner.query(`ALTER ROLE ${login} RESET ALL`);
        await queue.has(0, 1);
      });
      assert.deepEqual([await own.effects(), await own.column("SELECT error_type AS text FROM outbox.failing")], [range(9), ["Error"]]);
    });
  }
});

describe("a duplicate of a slow message is a conflict, and no outage", { concurrency: 6 }, () => {
  const cases = Object.entries(libraries).map(([name, connect]) => ({ name, connect, setup: "", handlersLimit: "150" }));
  const revoke = "REVOKE EXECUTE ON FUNCTION set_config FROM PUBLIC";
  cases.push({ name: "a login without set_config", connect: onPg, setup: revoke, handlersLimit: "10" });
  for (const { name, connect, setup, handlersLimit } of cases) {
    test(name, async (t) => {
      const own = await createConsumerDatabase();
      await own.owner.query(setup);
      const { inbox, sql, log } = await own.consumer(t, connect, { poolSize: 2 });
      const other = await new pg.Client(own.applicationUrl).connect();
      t.after(() => other.end().then(() => own.drop()));
      const [queue, id] = [await queueWith(t, ["new"]), randomUUID()];
      await other.query(`BEGIN; SELECT outbox.receive('billing', '${id}')`);
      await queue.send("duplicate", "t", id);
      const handler: Handlers<unknown> = (tx) =>
        sql(tx)`INSERT INTO effect SELECT round(extract(epoch FROM current_setting('lock_timeout')::interval), -1)`;
      const errors = () => log.filter((line) => line.message === "message failed" || line.message === "no connection to the database");
      await queue.work(inbox, handler, () => waitUntil(() => errors().length > 0).then(() => queue.has(0, 1)));
      assert.deepEqual([errors().map((line) => line["error.type"]), await own.effects()], [["55P03"], [handlersLimit]]);
    });
  }
});

test("four handlers run at once, and a backlog takes few calls", async (t) => {
  const { inbox } = await database.consumer(t, onPg, { poolSize: 10 });
  const queue = await queueWith(t, range(200));
  let [running, peak, handled] = [0, 0, 0];
  // The worker receives by its pace. So each message takes 5 ms on its clock, however busy the machine is.
  const start = performance.now();
  const clock = t.mock.method(performance, "now", () => start + handled * 5);
  async function handler() {
    peak = Math.max(peak, ++running);
    await waitUntil(() => peak >= 4);
    await sleep(20);
    running--;
    if (++handled === 200) clock.mock.restore();
  }
  await queue.work(inbox, handler, () => queue.has(0, 0));
  assert.equal(peak, 4);
  assert(queue.calls.length <= 100, `${queue.calls.length} calls`);
});

test("a message that waits for the pool stays invisible, and gets its whole timeout", async (t) => {
  const { inbox, log } = await database.consumer(t, onPg, { poolSize: 1 });
  const queue = await queueWith(t, range(3), { visibility: 4 });
  const polls = async () => (await sqs.receiveMessage({ QueueUrl: queue.url })).Messages?.length ?? 0;
  let started = 0;
  const script = async () => {
    await queue.has(0, 3);
    await waitUntil(async () => assert.equal(await polls(), 0) ?? `${await queue.counts()}` === "0,0");
  };
  await queue.work(inbox, () => sleep(2500, started++), script, { timeoutMs: 4500 });
  assert.deepEqual([started, log.filter((line) => line.message === "message failed")], [3, []]);
});

test("messages that wait behind a slow handler go back to the queue", async (t) => {
  const { inbox } = await database.consumer(t, onPg);
  const queue = await queueWith(t, range(40), { visibility: 8 });
  const { promise: gate, resolve: open } = Promise.withResolvers<void>();
  let [started, isBlocked] = [0, false];
  const handler = async () => {
    isBlocked ||= ++started < queue.deliveries.length; // Others are waiting.
    if (isBlocked) await gate;
  };
  const script = () => waitUntil(async () => isBlocked && `${await queue.counts()}` === `${40 - started},1`);
  await queue.work(inbox, handler, () => script().finally(open), { concurrency: 1 });
  assert(queue.calls.some(({ input }) => input.Entries?.[0]?.VisibilityTimeout === 0));
});

test("redelivered messages get different visibilities before they run", async (t) => {
  const { inbox } = await database.consumer(t, onPg, { poolSize: 4 });
  const queue = await queueWith(t, ["first", ...range(3)], { visibility: 100 });
  const { Messages = [] } = await sqs.receiveMessage({ QueueUrl: queue.url, MaxNumberOfMessages: 10 });
  await queue.send("fresh");
  const hidden = () => queue.calls.flatMap(({ name, input }) => (name.startsWith("Change") ? (input.Entries ?? []) : []));
  const seen: number[][] = [];
  const { promise: gate, resolve: open } = Promise.withResolvers<void>();
  const handler: Handlers<unknown> = async (_, message) => {
    if (message.text() !== "fresh") seen.push(hidden().map((it) => it.VisibilityTimeout));
    await gate;
  };
  await queue.work(inbox, handler, async () => {
    await queue.has(0, 5);
    await waitUntil(() => queue.calls.length > 2);
    const Entries = Messages.slice(1).map(({ ReceiptHandle }, Id) => ({ Id: `${Id}`, ReceiptHandle, VisibilityTimeout: 0 }));
    await sqs.changeMessageVisibilityBatch({ QueueUrl: queue.url, Entries });
    await waitUntil(() => seen.length === 3).finally(open);
  });
  assert.deepEqual(seen.at(-1), [110, 120]);
});

for (const [count, expected] of [
  [3, ["000", "001", "002"]],
  [4, ["002", "001", "000"]],
] as const) {
  test(`after a fresh message, a new worker still runs each delivery number ${count} alone`, async (t) => {
    const { inbox } = await database.consumer(t, onPg, { poolSize: 4 });
    const queue = await queueWith(t, ["fresh", ...range(3)]);
    await queue.addDeadLetterQueue(5);
    const client = {
      async send(command: object) {
        const reply = await queue.client.send(command);
        for (const it of reply.Messages ?? []) if (it.Body !== "fresh") Object.assign(it.Attributes, { ApproximateReceiveCount: `${count}` });
        return reply;
      },
    };
    const steps: string[] = [];
    const handler: Handlers<unknown> = async (_, message) => {
      steps.push(message.text());
      await waitUntil(() => queue.deliveries.length === 4).then(() => sleep(200));
      steps.push(message.text());
    };
    await queue.work(inbox, handler, () => queue.has(0, 0), { sqs: client });
    assert.deepEqual(
      steps,
      ["fresh", ...expected].flatMap((it) => [it, it]),
    );
  });
}

test("a stop returns the messages that wait, and a single connection handles one at a time", async (t) => {
  await database.reset();
  const client = await new pg.Client(database.applicationUrl).connect();
  t.after(() => client.end());
  const [queue, stop, logger] = [await queueWith(t, range(30)), new AbortController(), recordingLogger()];
  let handled = 0;
  const handler = async () => ++handled === 12 && stop.abort();
  await new Inbox(createOutbox(client, { logger }), "billing").work(queue.url, handler, { sqs: queue.client, signal: stop.signal });
  assert.deepEqual([handled, await queue.counts(), logger.lines.length], [12, [18, 0], 1]);
});

test("a message that always kills its connection is no outage", async (t) => {
  const { inbox, sql, write } = await database.consumer(t, onPg, { poolSize: 4 });
  const [queue, tries] = [await queueWith(t, ["always", "once"]), [] as string[]];
  const handler: Handlers<unknown> = async (tx, message) => {
    const isFirst = !tries.includes(message.text());
    tries.push(message.text());
    if (isFirst || message.text() === "always") await sql(tx)`SELECT pg_terminate_backend(pg_backend_pid())::text`;
    await write(tx, message.text());
  };
  await queue.work(inbox, handler, () => waitUntil(() => tries.length === 5).then(() => sleep(1500)));
  assert.deepEqual([await database.effects(), tries.length, await queue.counts()], [["once"], 5, [0, 1]]);
});

test("it retries failed requests and entries, and logs no text of theirs", async (t) => {
  const { inbox, log } = await database.consumer(t, onPg);
  const passing = () => [refusal(500, "InternalError"), refusal(403, "RequestThrottled")];
  const entry = { Failed: [{ Id: "0", Code: "InternalError" }] };
  const faults = { GetQueueAttributes: passing(), ReceiveMessage: passing(), DeleteMessageBatch: [entry, refusal(503, "Unavailable")] };
  const queue = await queueWith(t, ["a"], { faults });
  await queue.work(inbox, nothing, () => queue.has(0, 0));
  assert.equal(log.filter(({ message }) => message === "a request to SQS failed").length, 6);
  assert.doesNotMatch(JSON.stringify(log), /s3cret/);
});

test("an extension and a deletion outlast some seconds without SQS", async (t) => {
  const { inbox } = await database.consumer(t, onPg);
  const outage = () => range(4).map(() => refusal(503, "Unavailable"));
  const queue = await queueWith(t, ["a"], { visibility: 20, faults: { ChangeMessageVisibilityBatch: outage(), DeleteMessageBatch: outage() } });
  const count = (call: string) => queue.calls.filter(({ name }) => name === call).length;
  const handler = () => waitUntil(() => count("ChangeMessageVisibilityBatch") >= 5);
  await queue.work(inbox, handler, () => queue.has(0, 0));
  assert.deepEqual([count("DeleteMessageBatch"), queue.deliveries], [5, ["a"]]);
});

test("a wrong setup rejects", async (t) => {
  const { inbox } = await database.consumer(t, onPg);
  const queue = await queueWith(t, ["a"]);
  await assert.rejects(inbox.work(`${queue.url}-missing`, nothing), /QueueDoesNotExist/);
  await assert.rejects(inbox.work("orders", nothing), /the queue's URL/);
  for (const options of [{ concurrency: 0 }, { timeoutMs: 0 }, { onDead: "go on" }, { timeout: 5 }]) {
    await assert.rejects(inbox.work(queue.url, nothing, options as never), new RegExp(Object.keys(options).join()));
  }
  const empty = await createDatabase({ isEmpty: true });
  const library = await onPg(empty.ownerUrl, false);
  t.after(() => library.close().then(() => empty.drop()));
  await assert.rejects(new Inbox(library.createOutbox(), "billing").work(queue.url, nothing), /missing or too old/);
  assert.deepEqual(await queue.counts(), [1, 0]);

  for (const call of ["ReceiveMessage", "DeleteMessageBatch"]) {
    const denied = await queueWith(t, ["a"], { faults: { [call]: [refusal(403, "AccessDenied")] } });
    await assert.rejects(inbox.work(denied.url, nothing, { sqs: denied.client }), /AccessDenied: check/);
  }
});
