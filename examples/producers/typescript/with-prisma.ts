// An order and its message in one transaction, by Prisma.

import { PrismaPg } from '@prisma/adapter-pg';
import { createOutbox } from 'outbox-relay-client/prisma';
import { PrismaClient } from './generated/client.ts';
import { charge, orderPlaced, run, type Order } from './shop.ts';

const prisma = new PrismaClient({ adapter: new PrismaPg({ connectionString: process.env.DATABASE_URL }) });
const outbox = createOutbox(prisma);

async function placeOrder(order: Order): Promise<void> {
  // After the commit, this wakes the relay if OUTBOX_WAKE_QUEUE_URL is set.
  await outbox.transaction(async (transaction) => {
    // With skipDuplicates it is ON CONFLICT DO NOTHING.
    await transaction.shopOrder.createMany({ data: [order], skipDuplicates: true });
    await outbox.enqueue(transaction, orderPlaced(order));
    charge(order); // An exception rolls the transaction back.
  });
}

try {
  await run(placeOrder);
} finally {
  await prisma.$disconnect();
}
