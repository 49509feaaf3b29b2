import type { EventEmitter } from "node:events";
import { type SQLWrapper, sql } from "drizzle-orm";
import type { Row } from "../adapter.js";
import { Outbox, type OutboxOptions } from "../outbox.js";
import { scopeOf } from "../transaction/lookup.js";
import type { Library, Work } from "../transaction/traits.js";
import { discardConnectionOf, surviveDisconnects } from "./pg-pool.js";
import { splitAtParameters, statusOf } from "./shared.js";

interface DrizzleTransaction {
  execute(query: SQLWrapper): PromiseLike<unknown>;
  rollback(): never;
}

interface DrizzleDatabase<Tx, Config> {
  transaction<T>(work: (tx: Tx) => Promise<T>, config?: Config): Promise<T>;
}

type QueryErrorClass = new (statement: string, parameters: unknown[], cause: unknown) => Error;

/** The outbox for Drizzle. A transaction's options are those of `db.transaction`. */
export function createOutbox<Tx extends DrizzleTransaction, Config>(
  db: DrizzleDatabase<Tx, Config>,
  options?: OutboxOptions,
): Outbox<Tx, Config> {
  const driver = (db as { $client?: object } | undefined)?.$client ?? {};
  const isPgClient = "escapeLiteral" in driver;
  const adapter: Library<Tx, Config> = {
    db,
    transaction: (work, config) => transaction(db, work, config),
    inTransaction: (tx) => typeof tx.rollback === "function",
    query,
    traits: {
      roles: {
        savepoint: ["transaction"],
        builder: ["execute", "insert", "update", "delete", "refreshMaterializedView"],
        part: ["with"],
        read: ["select", "selectDistinct", "selectDistinctOn", "query", "$count"],
      },
      savepoint: (tx, work) => (tx as Tx & DrizzleDatabase<Tx, never>).transaction(work),
      queuesStatements: isPgClient || "totalCount" in driver,
      hasObjectPerTransaction: true,
      onlyConnection: isPgClient ? driver : undefined,
      // The transaction has no connection of its own with a single client, or with a pool that Drizzle takes for one.
      mayRunElsewhere: (tx) => (tx as { session?: { client?: object } }).session?.client === driver && statusOf(driver) !== "T",
      surviveDisconnects: () => surviveDisconnects(driver),
    },
  };
  return new Outbox(adapter, options);
}

async function transaction<Tx, Config, T>(db: DrizzleDatabase<Tx, Config>, work: Work<Tx, T>, config?: Config): Promise<T> {
  let hasBegun = false;
  try {
    return await db.transaction((tx) => {
      hasBegun = true;
      return runWatchingErrors(tx, work);
    }, config);
  } catch (error) {
    // Drizzle never releases a connection whose BEGIN has failed, so each failover would shrink the pool.
    if (!hasBegun) discardConnectionOf(Object(error).cause ?? error);
    throw error;
  }
}

/**
 * Drizzle discards the answer to its COMMIT, so it hides a rollback after a failed statement that bypassed `tx`. Each error on pg's
 * connection therefore counts as a use of the transaction. If one comes after the work, the package checks the commit.
 */
function runWatchingErrors<Tx, T>(tx: Tx, work: Work<Tx, T>): Promise<T> {
  const running = work(tx); // This registers the scope.
  const transaction = scopeOf(tx)?.transaction;
  const connection = (tx as { session?: { client?: { connection?: Partial<EventEmitter> } } }).session?.client?.connection;
  if (transaction) {
    const onError = () => transaction.uses++;
    connection?.on?.("errorMessage", onError);
    transaction.cleanUps.push(() => connection?.off?.("errorMessage", onError));
  }
  return running;
}

async function query(tx: DrizzleTransaction, statement: string, values: (string | null)[]): Promise<readonly Row[]> {
  const parts = splitAtParameters(statement);
  try {
    // Drizzle returns its driver's result: the rows, or an object that has them.
    const result = (await tx.execute(sql(Object.assign(parts, { raw: parts }), ...values))) as Row[] | { rows: Row[] };
    return Array.isArray(result) ? result : result.rows;
  } catch (error) {
    // DrizzleQueryError lists the parameters, and so the payload. Not every version exports that class.
    throw error instanceof Error && "params" in error ? new (error.constructor as QueryErrorClass)(statement, [], error.cause) : error;
  }
}
