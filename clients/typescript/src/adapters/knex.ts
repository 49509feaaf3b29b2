import type { Knex } from "knex";
import { Outbox, type OutboxOptions } from "../outbox.js";
import { innermost } from "../transaction/lookup.js";
import type { Library } from "../transaction/traits.js";
import { splitAtParameters } from "./shared.js";

/** The outbox for knex. A transaction's options are those of `knex.transaction`. */
export function createOutbox(knex: Knex, options?: OutboxOptions): Outbox<Knex.Transaction, Knex.TransactionConfig> {
  const adapter: Library<Knex.Transaction, Knex.TransactionConfig> = {
    db: knex,
    // By default knex resolves after `trx.rollback()`, which would look like a commit.
    transaction: (work, config) => knex.transaction(work, { ...config, doNotRejectOnRollback: false }),
    inTransaction: (trx) => trx.isTransaction === true && !trx.isCompleted(),
    async query(trx, sql, values) {
      const parts = splitAtParameters(sql).map((part) => part.replaceAll("?", "\\?"));
      const result = await trx.raw(parts.join("?"), values);
      return result?.rows ?? result; // A postProcessResponse may have unpacked the rows.
    },
    traits: {
      roles: {
        savepoint: ["transaction", "savepoint"],
        commit: ["commit"],
        rollback: ["rollback"],
        builder: ["()", "raw", "table", "from", "into", "insert", "update", "delete", "del", "with", "withSchema", "queryBuilder"],
      },
      queuesStatements: true,
      hasObjectPerTransaction: true,
      watch(trx, scope) {
        if (scope.transaction.begunBy === "application") return; // Its listeners would pile up.
        trx.on("query", ({ sql }) => scope.transaction.observe(sql)).on("query-error", (error) => innermost(scope).noteError(error));
      },
    },
  };
  return new Outbox(adapter, options);
}
