// The consumer of ../src/main.rs in TypeScript: each order is added to its customer's revenue once.

import type { Context, SQSEvent } from "aws-lambda";
import { Inbox, type ReceivedMessage } from "outbox-relay-client";
import { createOutbox } from "outbox-relay-client/pg";
import pg from "pg";

const ADD = `INSERT INTO revenue (customer, n_orders, cents) VALUES ($1, 1, $2)
             ON CONFLICT (customer) DO UPDATE
             SET n_orders = revenue.n_orders + 1, cents = revenue.cents + excluded.cents`;

export const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL, allowExitOnIdle: true });
const inbox = new Inbox(createOutbox(pool), "revenue");

async function addOrder(client: pg.ClientBase, message: ReceivedMessage): Promise<void> {
  const order = message.json<{ customer: string; cents: number }>();
  await client.query(ADD, [order.customer, order.cents]);
}

// The trigger has ReportBatchItemFailures, as in ../template.yaml.
export const handler = (event: SQSEvent, context: Context) =>
  inbox.consume(event, context, { "order.placed.v1": addOrder }, { reportBatchItemFailures: true });
