// For clients/workers/benchmark.py: the package's worker, or with the argument `sqs-consumer` that library, on the same inbox and pool.

import { type Handlers, Inbox } from "outbox-relay-client";
import { createOutbox } from "outbox-relay-client/pg";
import pg from "pg";
import { Consumer } from "sqs-consumer";
import { variable } from "./environment.js";

const queueUrl = variable("QUEUE_URL");
const inbox = new Inbox(createOutbox(new pg.Pool({ connectionString: variable("DATABASE_URL") }), { logger: { warn: console.error } }), "billing");
const handlers: Handlers<pg.ClientBase> = {
  "order.placed.v1": (tx, message) => tx.query("INSERT INTO invoice VALUES ($1)", [message.json<{ id: number }>().id]),
};

if (process.argv[2] === "sqs-consumer") {
  // Its quickest way: a batch runs in parallel, and is deleted with one call.
  Consumer.create({
    queueUrl,
    batchSize: 10,
    messageAttributeNames: ["All"],
    messageSystemAttributeNames: ["All"],
    handleMessageBatch: (records) => Promise.all(records.map((record) => inbox.handle(record, handlers).then(() => record))),
  }).start();
} else {
  await inbox.work(queueUrl, handlers);
}
