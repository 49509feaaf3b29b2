import { CompiledQuery, type IsolationLevel, type Kysely, type Transaction } from "kysely";
import type { Row } from "../adapter.js";
import { isClientTimeout } from "../database-errors.js";
import { Outbox, type OutboxOptions } from "../outbox.js";
import type { Library, Work } from "../transaction/traits.js";

export interface TransactionOptions {
  isolationLevel?: IsolationLevel;
}

/** The outbox for Kysely. */
export function createOutbox<Tables>(db: Kysely<Tables>, options?: OutboxOptions): Outbox<Transaction<Tables>, TransactionOptions> {
  const adapter: Library<Transaction<Tables>, TransactionOptions> = {
    db,
    transaction: (work, { isolationLevel } = {}) => transaction(db, work, isolationLevel),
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

/** After a BEGIN that timed out, Kysely sends no ROLLBACK. The caller gets the error at once, and the connection stays ours until then. */
function transaction<Tables, T>(db: Kysely<Tables>, work: Work<Transaction<Tables>, T>, level?: IsolationLevel): Promise<T> {
  return new Promise((resolve, reject) => {
    const run = (connection: Kysely<Tables>) =>
      (level ? connection.transaction().setIsolationLevel(level) : connection.transaction()).execute(work).catch(async (error) => {
        if (!isClientTimeout(error)) throw error;
        reject(error);
        while (await connection.executeQuery(CompiledQuery.raw("ROLLBACK")).then(() => false, isClientTimeout));
        throw error;
      });
    db.connection().execute(run).then(resolve, reject);
  });
}
