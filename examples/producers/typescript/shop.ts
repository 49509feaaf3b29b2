// What an order is, for both TypeScript examples, and what each of them is asked to do. `check` verifies what became of it.

import { randomUUID } from 'node:crypto';

export interface Order {
  /** Made once by the application, not by each try to place the order. */
  id: string;
  customer: string;
  cents: number;
}

/** The customer can't pay. */
export class Declined extends Error {}

/** The payload of its event. */
export function eventOf({ id, customer, cents }: Order): string {
  return JSON.stringify({ order_id: id, customer, cents });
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
