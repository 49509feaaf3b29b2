// What every peer needs: its arguments, a sender that gathers messages to requests of ten, and the start signal.
import { readFileSync } from "node:fs";
import { Agent } from "node:http";
import process from "node:process";
import { SQSClient, SendMessageBatchCommand } from "@aws-sdk/client-sqs";

export const [databaseUrl, queueUrl, workload] = process.argv.slice(2);
export const purgeSeconds = Number(process.argv[5]);

const sqs = new SQSClient({
  region: "us-east-1",
  endpoint: new URL(queueUrl).origin,
  credentials: { accessKeyId: "bench", secretAccessKey: "bench" },
  requestHandler: { httpAgent: new Agent({ keepAlive: true, maxSockets: 64 }) },
});

const text = (StringValue) => ({ DataType: "String", StringValue });

/** Sends up to ten messages in one request, with the attributes of the relay's; every one must be accepted. */
export async function sendBatch(messages) {
  const Entries = messages.map(({ id, body, group }, index) => ({
    Id: String(index),
    MessageBody: body,
    ...(group && { MessageGroupId: group, MessageDeduplicationId: String(id) }),
    MessageAttributes: {
      message_id: text(String(id)),
      message_type: text("bench.made.v1"),
      content_type: text("application/json"),
    },
  }));
  const answer = await sqs.send(new SendMessageBatchCommand({ QueueUrl: queueUrl, Entries }));
  if (answer.Successful?.length !== messages.length) throw new Error("not every entry was accepted");
}

/** Sends many messages in requests of ten, side by side. */
export function sendAll(messages) {
  const requests = [];
  for (let first = 0; first < messages.length; first += 10) {
    requests.push(sendBatch(messages.slice(first, first + 10)));
  }
  return Promise.all(requests);
}

let gathered = [];

/** Sends one message, gathered with those that come at the same time: who has a handler for each message sends batches, too. */
export function send(message) {
  return new Promise((resolve, reject) => {
    gathered.push({ message, resolve, reject });
    if (gathered.length === 10) flush();
    else if (gathered.length === 1) setTimeout(flush, 2);
  });
}

function flush() {
  const batch = gathered;
  gathered = [];
  if (batch.length === 0) return;
  sendBatch(batch.map(({ message }) => message)).then(
    () => batch.forEach(({ resolve }) => resolve()),
    (error) => batch.forEach(({ reject }) => reject(error)),
  );
}

/** Reports that the schema is installed, and calls `work` when the benchmark says start. */
export function whenStarted(name, work) {
  const { version } = JSON.parse(readFileSync(new URL(`node_modules/${name}/package.json`, import.meta.url)));
  console.log(JSON.stringify({ name: `${name} ${version}` }));
  process.stdin.once("data", work).on("end", () => process.exit(0));
}
