import type { Adapter, Row } from "../adapter.js";
import { Outbox, type OutboxOptions } from "../outbox.js";
import { hasEnded, notingEnd } from "./ended.js";

interface PrismaTransaction {
  $queryRawUnsafe(sql: string, ...values: unknown[]): PromiseLike<unknown>;
}

interface PrismaClient<Tx, Options> {
  $transaction<T>(work: (tx: Tx) => Promise<T>, options?: Options): Promise<T>;
}

/** The outbox for Prisma. A transaction's options are those of `prisma.$transaction`. */
export function createOutbox<Tx extends PrismaTransaction, Options>(
  prisma: PrismaClient<Tx, Options>,
  options?: OutboxOptions,
): Outbox<Tx, Options> {
  const adapter: Adapter<Tx, Options> = {
    db: prisma,
    transaction: (work, settings) => prisma.$transaction(notingEnd(work), settings),
    // Prisma removes `$connect` from the client of a transaction.
    inTransaction: (tx) => typeof tx.$queryRawUnsafe === "function" && !Reflect.get(tx, "$connect") && !hasEnded(tx),
    query: async (tx, sql, values) => (await tx.$queryRawUnsafe(sql, ...values)) as Row[],
  };
  return new Outbox(adapter, options);
}
