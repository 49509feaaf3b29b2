import type { Sql, TransactionSql } from "postgres";
import type { Adapter } from "../adapter.js";
import { Outbox, type OutboxOptions } from "../outbox.js";
import { hasEnded, notingEnd } from "./ended.js";
import { queryPostgresJs } from "./postgres-query.js";

/** The outbox for postgres.js. A transaction's options are those of `sql.begin`, such as `"isolation level serializable"`. */
export function createOutbox<Types extends Record<string, unknown>>(
  sql: Sql<Types>,
  options?: OutboxOptions,
): Outbox<TransactionSql<Types>, string> {
  const adapter: Adapter<TransactionSql<Types>, string> = {
    db: sql,
    transaction: <T>(work: (tx: TransactionSql<Types>) => Promise<T>, mode = "") => sql.begin(mode, notingEnd(work)) as Promise<T>,
    inTransaction: (tx) => typeof tx.savepoint === "function" && !hasEnded(tx),
    query: queryPostgresJs,
  };
  return new Outbox(adapter, options);
}
