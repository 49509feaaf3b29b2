// An order and its message in one transaction, by pg (node-postgres).

import { Pool, type PoolClient } from 'pg';
import { charge, eventOf, run, type Order } from './shop.ts';
import { wake } from './wake.ts';

const pool = new Pool({ connectionString: process.env.DATABASE_URL });

/** pg has no helper for a transaction: this is the one that its documentation suggests. */
async function inTransaction(work: (client: PoolClient) => Promise<void>): Promise<void> {
  const client = await pool.connect();
  try {
    await client.query('BEGIN');
    await work(client);
    await client.query('COMMIT');
  } catch (error) {
    await client.query('ROLLBACK');
    throw error;
  } finally {
    client.release();
  }
}

async function placeOrder(order: Order): Promise<void> {
  await inTransaction(async (client) => {
    await client.query(
      'INSERT INTO shop_order (id, customer, cents) VALUES ($1, $2, $3) ON CONFLICT (id) DO NOTHING',
      [order.id, order.customer, order.cents],
    );
    // The order's id is its message's too: called again, this returns the first row's id and inserts nothing.
    await client.query(
      `SELECT outbox.enqueue(
         destination => 'orders', message_type => 'order.placed.v1', payload => $1,
         message_group => $2, message_id => $3, correlation_id => $4
       )`,
      [eventOf(order), order.id, order.id, `order-${order.id}`],
    );
    charge(order); // An exception rolls the transaction back.
  });
  wake();
}

try {
  await run(placeOrder);
} finally {
  await pool.end();
}
