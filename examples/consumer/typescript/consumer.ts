// The consumer of ../src/main.rs in TypeScript: each order is added to its customer's revenue once.

import {
  BatchProcessor,
  EventType,
  SqsFifoPartialProcessorAsync,
  processPartialResponse,
} from "@aws-lambda-powertools/batch";
import type { Context, SQSBatchResponse, SQSEvent, SQSRecord } from "aws-lambda";
import pg from "pg";

// Lambda ends a function without a word to the server, which would stay at work and hold the inbox's row.
const BEGIN = "BEGIN; SET LOCAL statement_timeout = '10s'; SET LOCAL idle_in_transaction_session_timeout = '10s'";
const FIRST = "SELECT outbox.receive('revenue', $1) AS is_first";
const ADD = `INSERT INTO revenue (customer, n_orders, cents) VALUES ($1, 1, $2)
             ON CONFLICT (customer) DO UPDATE
             SET n_orders = revenue.n_orders + 1, cents = revenue.cents + excluded.cents`;

const standard = new BatchProcessor(EventType.SQS);
const fifo = new SqsFifoPartialProcessorAsync();
const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL, max: 2 });
// A connection that is lost, idle or at work: the pool opens another. Without somebody who listens the process would end.
pool.on("error", () => {});
pool.on("connect", (client) => client.on("error", () => {}));

// The inbox and the effect, in one transaction: both are committed, or neither.
async function addOrder(record: SQSRecord): Promise<void> {
  const messageId = record.messageAttributes.message_id?.stringValue;
  if (messageId === undefined) throw new Error("the attribute message_id is missing");
  const client = await pool.connect();
  let failure: unknown;
  try {
    await client.query(BEGIN);
    if ((await client.query(FIRST, [messageId])).rows[0].is_first) {
      const order = JSON.parse(record.body);
      await client.query(ADD, [order.customer, order.cents]);
    }
    await client.query("COMMIT");
  } catch (error) {
    failure = error;
    throw error;
  } finally {
    client.release(failure !== undefined); // Closes it after a failure, which rolls back.
  }
}

export async function handler(event: SQSEvent, context: Context): Promise<SQSBatchResponse> {
  const isFifo = event.Records[0]?.eventSourceARN.endsWith(".fifo");
  const options = { context, throwOnFullBatchFailure: false };
  return isFifo
    ? processPartialResponse(event, addOrder, fifo, { ...options, skipGroupOnError: true })
    : processPartialResponse(event, addOrder, standard, { ...options, processInParallel: false });
}

export const close = () => pool.end();
