import { CompiledQuery, type IsolationLevel, type Kysely, type Transaction } from "kysely";
import type { Row } from "../adapter.js";
import { Outbox, type OutboxOptions } from "../outbox.js";
import type { Library } from "../transaction/traits.js";

export interface TransactionOptions {
  isolationLevel?: IsolationLevel;
}

/** The outbox for Kysely. */
export function createOutbox<Tables>(db: Kysely<Tables>, options?: OutboxOptions): Outbox<Transaction<Tables>, TransactionOptions> {
  const adapter: Library<Transaction<Tables>, TransactionOptions> = {
    db,
    transaction: (work, { isolationLevel } = {}) =>
      (isolationLevel ? db.transaction().setIsolationLevel(isolationLevel) : db.transaction()).execute(work),
    inTransaction: (tx) => tx.isTransaction === true,
    query: async (tx, sql, values) => (await tx.withoutPlugins().executeQuery<Row>(CompiledQuery.raw(sql, values))).rows,
    traits: {
      roles: {
        query: ["executeQuery"],
        builder: ["insertInto", "updateTable", "deleteFrom", "mergeInto"],
        part: ["getExecutor", "with", "withRecursive"],
        read: ["selectFrom", "selectNoFrom"],
      },
      queuesStatements: true,
      hasObjectPerTransaction: true,
    },
  };
  return new Outbox(adapter, options);
}
