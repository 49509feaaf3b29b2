import { CompiledQuery, type IsolationLevel, type Kysely, type Transaction } from "kysely";
import type { Row } from "../adapter.js";
import { STATEMENTS } from "../generated/statements.js";
import { Outbox, type OutboxOptions } from "../outbox.js";
import type { Library } from "../transaction/traits.js";

export interface TransactionOptions {
  isolationLevel?: IsolationLevel;
}

/** The outbox for Kysely. */
export function createOutbox<Tables>(db: Kysely<Tables>, options?: OutboxOptions): Outbox<Transaction<Tables>, TransactionOptions> {
  const adapter: Library<Transaction<Tables>, TransactionOptions> = {
    db,
    transaction(work, { isolationLevel } = {}) {
      const builder = isolationLevel ? db.transaction().setIsolationLevel(isolationLevel) : db.transaction();
      return builder.execute(async (tx) => {
        try {
          return await work(tx);
        } catch (error) {
          // Kysely's ROLLBACK overtakes waiting statements, which then commit by themselves. This statement waits behind them.
          await adapter.query(tx, STATEMENTS.current_id, []).catch(() => {});
          throw error;
        }
      });
    },
    inTransaction: (tx) => tx.isTransaction === true,
    query: async (tx, sql, values) => (await tx.withoutPlugins().executeQuery<Row>(CompiledQuery.raw(sql, values))).rows,
    traits: {
      roles: {
        query: ["executeQuery"],
        builder: ["insertInto", "updateTable", "deleteFrom", "mergeInto"],
        part: ["getExecutor", "with", "withRecursive"],
      },
      queuesStatements: true,
      hasObjectPerTransaction: true,
      hidesRollback: true,
    },
  };
  return new Outbox(adapter, options);
}
