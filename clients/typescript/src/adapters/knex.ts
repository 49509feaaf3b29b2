import type { Knex } from "knex";
import type { Adapter } from "../adapter.js";
import { Outbox, type OutboxOptions } from "../outbox.js";
import { splitAtParameters } from "./parameters.js";

/** The outbox for knex. A transaction's options are those of `knex.transaction`. */
export function createOutbox(knex: Knex, options?: OutboxOptions): Outbox<Knex.Transaction, Knex.TransactionConfig> {
  const adapter: Adapter<Knex.Transaction, Knex.TransactionConfig> = {
    db: knex,
    // By default knex resolves after `trx.rollback()`, which would look like a commit.
    transaction: (work, config) => knex.transaction(work, { ...config, doNotRejectOnRollback: false }),
    inTransaction: (trx) => trx.isTransaction === true && !trx.isCompleted(),
    async query(trx, sql, values) {
      const parts = splitAtParameters(sql).map((part) => part.replaceAll("?", "\\?"));
      return (await trx.raw(parts.join("?"), values)).rows;
    },
  };
  return new Outbox(adapter, options);
}
