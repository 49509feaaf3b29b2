import { CompiledQuery, type IsolationLevel, type Kysely, type Transaction } from "kysely";
import type { Adapter, Row } from "../adapter.js";
import { Outbox, type OutboxOptions } from "../outbox.js";
import { hasEnded, notingEnd } from "./ended.js";

export interface TransactionOptions {
  isolationLevel?: IsolationLevel;
}

/** The outbox for Kysely. */
export function createOutbox<Tables>(db: Kysely<Tables>, options?: OutboxOptions): Outbox<Transaction<Tables>, TransactionOptions> {
  const adapter: Adapter<Transaction<Tables>, TransactionOptions> = {
    db,
    transaction(work, { isolationLevel } = {}) {
      const builder = isolationLevel ? db.transaction().setIsolationLevel(isolationLevel) : db.transaction();
      return builder.execute(notingEnd(work));
    },
    inTransaction: (tx) => tx.isTransaction === true && !hasEnded(tx),
    query: async (tx, sql, values) => (await tx.executeQuery<Row>(CompiledQuery.raw(sql, values))).rows,
  };
  return new Outbox(adapter, options);
}
