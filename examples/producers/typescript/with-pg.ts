// An order and its message in one transaction, by pg (node-postgres).

import { createOutbox } from 'outbox-relay-client/pg';
import { Pool } from 'pg';
import { charge, orderPlaced, run, type Order } from './shop.ts';

const pool = new Pool({ connectionString: process.env.DATABASE_URL });
const outbox = createOutbox(pool);

async function placeOrder(order: Order): Promise<void> {
  // After the commit, this wakes the relay if OUTBOX_WAKE_QUEUE_URL is set.
  await outbox.transaction(async (client) => {
    await client.query(
      'INSERT INTO shop_order (id, customer, cents) VALUES ($1, $2, $3) ON CONFLICT (id) DO NOTHING',
      [order.id, order.customer, order.cents],
    );
    await outbox.enqueue(client, orderPlaced(order));
    charge(order); // An exception rolls the transaction back.
  });
}

try {
  await run(placeOrder);
} finally {
  await pool.end();
}
