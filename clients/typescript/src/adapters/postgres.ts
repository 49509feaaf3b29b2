import type { Sql, TransactionSql } from "postgres";
import { Outbox, type OutboxOptions } from "../outbox.js";
import type { Library } from "../transaction/traits.js";

const TEXT_OID = 25;
const STREAMS = ["cursor", "forEach", "readable", "writable"];

/** The outbox for postgres.js. A transaction's options are those of `sql.begin`, such as `"isolation level serializable"`. */
export function createOutbox<Types extends Record<string, unknown>>(
  sql: Sql<Types>,
  options?: OutboxOptions,
): Outbox<TransactionSql<Types>, string> {
  const adapter: Library<TransactionSql<Types>, string> = {
    db: sql,
    transaction: <T>(work: (tx: TransactionSql<Types>) => Promise<T>, mode = "") => sql.begin(mode, work) as Promise<T>,
    inTransaction: (tx) => typeof tx.savepoint === "function",
    query(tx, statement, values) {
      // By default, postgres.js first asks the server for the parameters' types. Version 4 doesn't if the types are given.
      // Version 3 asks unless the statement is prepared, which `prepare: false` forbids.
      const typed = values.map((value) => tx.typed(value, TEXT_OID));
      return tx.unsafe(statement, typed as never[], { prepare: true }).execute();
    },
    traits: {
      roles: { savepoint: ["savepoint", "begin"], rollback: ["rollback"], builder: ["()", "unsafe", "file"], read: STREAMS },
      savepoint: <T>(tx: TransactionSql<Types>, work: (tx: TransactionSql<Types>) => Promise<T>) => tx.savepoint(work) as Promise<T>,
      queuesStatements: false, // Once the transaction has ended, a queued statement may never get its answer.
      hasObjectPerTransaction: true,
    },
  };
  return new Outbox(adapter, options);
}
