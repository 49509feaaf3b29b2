import type { Row } from "../adapter.js";
import { sqlState } from "../database-errors.js";
import { OutboxError } from "../errors.js";
import { Outbox, type OutboxOptions } from "../outbox.js";
import { LONGEST_MS } from "../timer.js";
import { scopeOf } from "../transaction/lookup.js";
import { runStatement } from "../transaction/own-statements.js";
import type { Library, Work } from "../transaction/traits.js";

interface PrismaTransaction {
  $queryRawUnsafe(sql: string, ...values: unknown[]): PromiseLike<unknown>;
}

interface PrismaClient<Tx, Options> {
  $transaction<T>(work: (tx: Tx) => Promise<T>, options?: Options): Promise<T>;
}

/** A wrapper or another version may lack any of these. The transaction then runs as it would in Prisma alone. */
interface Client extends PrismaClient<never, object> {
  $extends?(extension: object): object;
  $parent?: unknown;
  _engineConfig?: { adapter?: unknown; transactionOptions?: { timeout?: number } };
  _extensions?: { getAllQueryCallbacks?(model: string, operation: string): unknown[] };
}

interface Operation {
  operation: string;
  args: unknown;
  query(args: unknown): PromiseLike<unknown>;
  __internalParams?: { args: unknown; transaction?: { kind: string } };
}

/** The outbox for Prisma. A transaction's options are those of `prisma.$transaction`. */
export function createOutbox<Tx extends PrismaTransaction, Options>(
  prisma: PrismaClient<Tx, Options>,
  options?: OutboxOptions,
): Outbox<Tx, Options> {
  const adapter: Library<Tx, Options> = {
    db: prisma,
    transaction: (work, settings) => transaction(prisma as Client, work, settings ?? {}),
    // Prisma removes `$connect` from the client of a transaction.
    inTransaction: (tx) => typeof tx.$queryRawUnsafe === "function" && !Reflect.get(tx, "$connect"),
    query: async (tx, sql, values) => (await tx.$queryRawUnsafe(sql, ...values).then(undefined, asModelError)) as Row[],
    traits: {
      roles: { savepoint: ["$transaction"], builder: ["$executeRaw", "$executeRawUnsafe", "$queryRaw", "$queryRawUnsafe"] },
      queuesStatements: true,
      mayRunElsewhere: () => (prisma as Client)._extensions?.getAllQueryCallbacks?.("$none", "$queryRawUnsafe").length !== 0,
    },
  };
  return new Outbox(adapter, options);
}

/**
 * Prisma's ROLLBACK doesn't wait for a write of several statements, whose later ones then commit by themselves.
 * So an extension notes each write, and the package applies the timeout in Prisma's place.
 */
async function transaction<Tx extends PrismaTransaction, T>(prisma: Client, work: Work<Tx, T>, options: { timeout?: number }): Promise<T> {
  let open: Tx | undefined;
  const client = prisma.$extends?.({ query: { $allOperations: (operation: Operation) => runOperation(open, operation) } }) ?? prisma;
  // The application's extensions must find the same `$parent` as without ours.
  if (client !== prisma) Object.defineProperty(client, "_appliedParent", { value: prisma.$parent });

  // Without a driver adapter, Prisma's engine or Accelerate runs the transaction.
  const timeout = prisma._engineConfig?.adapter ? (options.timeout ?? prisma._engineConfig.transactionOptions?.timeout) : undefined;
  const expired = new OutboxError(`Transaction API error: this is an expired transaction. Its timeout was ${timeout} ms.`);
  const timedWork = (tx: Tx) => {
    open = tx;
    const timer = timeout ? setTimeout(() => scopeOf(tx)?.root.abort(expired), timeout).unref() : undefined;
    return work(tx).finally(() => clearTimeout(timer));
  };
  try {
    // A wrapper around the client keeps its own `$transaction`.
    return await Reflect.apply(prisma.$transaction, client, [timedWork, timeout ? { ...options, timeout: LONGEST_MS } : options]);
  } catch (error) {
    if (error !== expired) throw error;
    // A query in the ended transaction fails with the class and the code P2028 of Prisma's own timeout.
    const ofPrisma = await open?.$queryRawUnsafe("").then(undefined, (failure) => failure);
    throw ofPrisma instanceof Error ? Object.assign(ofPrisma, { message: expired.message }) : expired;
  }
}

/** Runs after the application's extensions. */
function runOperation(tx: unknown, { operation, args, query, __internalParams: params }: Operation): unknown {
  const run = () => query(params ? params.args : args); // `args` is a copy that has lost every `toJSON`.
  if (/^(find|count|aggregate|groupBy)/.test(operation)) return run();
  if (params && params.transaction?.kind !== "itx") {
    throw new OutboxError(`${operation} would commit separately, because an extension or your code has put it into $transaction([...])`);
  }
  const scope = scopeOf(tx);
  return scope && !operation.startsWith("$") ? runStatement(scope, () => Promise.resolve(run()), []) : run();
}

/** Prisma gives every failed raw query the code P2010. Retry loops expect a conflict or a deadlock as its models report it. */
function asModelError(error: Error): never {
  if (sqlState(error) !== "40001" && sqlState(error) !== "40P01") throw error;
  throw Object.assign(error, { code: "P2034", message: `${error.message}\nTransaction failed due to a write conflict or a deadlock.` });
}
