import { DrizzleQueryError, type SQLWrapper, sql } from "drizzle-orm";
import type { Adapter, Row } from "../adapter.js";
import { Outbox, type OutboxOptions } from "../outbox.js";
import { hasEnded, notingEnd } from "./ended.js";
import { splitAtParameters } from "./parameters.js";
import { type PostgresJs, queryPostgresJs } from "./postgres-query.js";

interface DrizzleTransaction {
  execute(query: SQLWrapper): PromiseLike<unknown>;
  rollback(): never;
}

/** A transaction of Drizzle on postgres.js has the driver's own transaction here. */
interface OnPostgresJs {
  _?: { session?: { client?: PostgresJs } };
}

interface DrizzleDatabase<Tx, Config> {
  transaction<T>(work: (tx: Tx) => Promise<T>, config?: Config): Promise<T>;
}

/** The outbox for Drizzle. A transaction's options are those of `db.transaction`. */
export function createOutbox<Tx extends DrizzleTransaction, Config>(
  db: DrizzleDatabase<Tx, Config>,
  options?: OutboxOptions,
): Outbox<Tx, Config> {
  const adapter: Adapter<Tx, Config> = {
    db,
    transaction: (work, config) => db.transaction(notingEnd(work), config),
    inTransaction: (tx) => typeof tx.rollback === "function" && !hasEnded(tx),
    query,
  };
  return new Outbox(adapter, options);
}

async function query(tx: DrizzleTransaction, statement: string, values: (string | null)[]): Promise<readonly Row[]> {
  const driver = (tx as OnPostgresJs)._?.session?.client;
  if (typeof driver?.typed === "function") {
    // Through Drizzle, postgres.js would need a second round trip.
    return queryPostgresJs(driver, statement, values).catch((cause) => {
      throw new DrizzleQueryError(statement, [], cause);
    });
  }
  const parts = splitAtParameters(statement);
  try {
    // Drizzle returns its driver's result: the rows, or an object that has them.
    const result = (await tx.execute(sql(Object.assign(parts, { raw: parts }), ...values))) as Row[] | { rows: Row[] };
    return Array.isArray(result) ? result : result.rows;
  } catch (error) {
    // Drizzle's error lists the parameters, and so the payload. `instanceof` would miss one from its other module format.
    throw error instanceof Error && "params" in error ? new DrizzleQueryError(statement, [], error.cause as Error) : error;
  }
}
