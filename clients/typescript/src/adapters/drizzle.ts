import { DrizzleQueryError, type SQLWrapper, sql } from "drizzle-orm";
import type { Adapter, Row } from "../adapter.js";
import { Outbox, type OutboxOptions } from "../outbox.js";
import { hasEnded, notingEnd } from "./ended.js";
import { splitAtParameters } from "./parameters.js";

interface DrizzleTransaction {
  execute(query: SQLWrapper): PromiseLike<unknown>;
  rollback(): never;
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

async function query(tx: DrizzleTransaction, statement: string, values: (string | null)[]): Promise<Row[]> {
  const parts = splitAtParameters(statement);
  try {
    // Drizzle returns its driver's result: the rows for postgres.js, and an object for pg.
    const result = (await tx.execute(sql(Object.assign(parts, { raw: parts }), ...values))) as Row[] | { rows: Row[] };
    return Array.isArray(result) ? result : result.rows;
  } catch (error) {
    // Its message lists the parameters, and so the payload.
    throw error instanceof DrizzleQueryError ? new DrizzleQueryError(error.query, [], error.cause) : error;
  }
}
