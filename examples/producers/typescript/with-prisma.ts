// An order and its message in one transaction, by Prisma.

import { PrismaPg } from '@prisma/adapter-pg';
import { PrismaClient } from './generated/client.ts';
import { charge, eventOf, run, type Order } from './shop.ts';
import { wake } from './wake.ts';

const prisma = new PrismaClient({ adapter: new PrismaPg({ connectionString: process.env.DATABASE_URL }) });

async function placeOrder(order: Order): Promise<void> {
  await prisma.$transaction(async (transaction) => {
    // With skipDuplicates it is ON CONFLICT DO NOTHING.
    await transaction.shopOrder.createMany({ data: [order], skipDuplicates: true });
    // The order's id is its message's too: called again, this returns the first row's id and inserts nothing.
    // Each ${} is a bound parameter, and Prisma binds a string as text.
    await transaction.$queryRaw`SELECT outbox.enqueue(
      destination => 'orders', message_type => 'order.placed.v1', payload => ${eventOf(order)},
      message_group => ${order.id}, message_id => ${order.id}::uuid, correlation_id => ${`order-${order.id}`}
    )`;
    charge(order); // An exception rolls the transaction back.
  });
  wake();
}

try {
  await run(placeOrder);
} finally {
  await prisma.$disconnect();
}
