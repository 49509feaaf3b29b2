// What an order is, for both TypeScript examples, and what each of them is asked to do. `check` verifies what became of it.

import { randomUUID } from 'node:crypto';
import { type Message, messageIdFor } from 'outbox-relay-client';

export interface Order {
  /** Made once by the application, not by each try to place the order. */
  id: string;
  customer: string;
  cents: number;
}

/** The customer can't pay. */
export class Declined extends Error {}

/** The message id comes from the event's type and the order's id, so a retry enqueues nothing. */
export function orderPlaced({ id, customer, cents }: Order): Message {
  return {
    destination: 'orders',
    messageType: 'order.placed.v1',
    payload: { order_id: id, customer, cents },
    messageGroup: id,
    messageId: messageIdFor('order.placed.v1', id),
    correlationId: `order-${id}`,
  };
}

/** The last step of placing an order, and one that can fail. */
export function charge(order: Order): void {
  if (order.cents > 100_000) throw new Declined('the payment was declined');
}

/** Places an order twice and has another one declined; prints the ids of both. */
export async function run(place: (order: Order) => Promise<void>): Promise<void> {
  const order = { id: randomUUID(), customer: 'Zoë "½" O\'Neill', cents: 1250 };
  if (!process.env.SHOP_ONLY_DECLINED) {
    await place(order);
    await place(order); // Again, as after a COMMIT whose answer was lost: nothing is there twice.
  }

  const dear = { ...order, id: randomUUID(), cents: 125_000 };
  const outcome = await place(dear).catch((error: unknown) => error);
  if (outcome === undefined) throw new Error('an order that costs too much was placed');
  if (!(outcome instanceof Declined)) throw outcome;
  console.log(order.id, dear.id);
}
