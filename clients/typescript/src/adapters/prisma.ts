import type { Row } from "../adapter.js";
import { Outbox, type OutboxOptions } from "../outbox.js";
import type { Library } from "../transaction/traits.js";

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
  const adapter: Library<Tx, Options> = {
    db: prisma,
    transaction: (work, settings) => prisma.$transaction(work, settings),
    // Prisma removes `$connect` from the client of a transaction.
    inTransaction: (tx) => typeof tx.$queryRawUnsafe === "function" && !Reflect.get(tx, "$connect"),
    query: async (tx, sql, values) => (await tx.$queryRawUnsafe(sql, ...values)) as Row[],
    traits: {
      roles: { savepoint: ["$transaction"], builder: ["$executeRaw", "$executeRawUnsafe", "$queryRaw", "$queryRawUnsafe"] },
      queuesStatements: true,
      hidesRollback: true,
    },
  };
  return new Outbox(adapter, options);
}
