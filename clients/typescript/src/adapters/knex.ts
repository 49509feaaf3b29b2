import type { Knex } from "knex";
import { isClientTimeout } from "../database-errors.js";
import { STATEMENTS } from "../generated/statements.js";
import { Outbox, type OutboxOptions } from "../outbox.js";
import { innermost } from "../transaction/lookup.js";
import type { Library, Work } from "../transaction/traits.js";
import { splitAtParameters } from "./shared.js";

/** The outbox for knex. A transaction's options are those of `knex.transaction`. */
export function createOutbox(knex: Knex, options?: OutboxOptions): Outbox<Knex.Transaction, Knex.TransactionConfig> {
  const adapter: Library<Knex.Transaction, Knex.TransactionConfig> = {
    db: knex,
    transaction: (work, config) => transaction(knex, work, config),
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
      savepoint,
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

/** After a failed RELEASE, knex doesn't roll back to its savepoint. So another statement finds a swallowed error first. */
async function savepoint<T>(outer: Knex.Transaction, work: Work<Knex.Transaction, T>): Promise<T> {
  const checked = async (trx: Knex.Transaction) => {
    const result = await work(trx);
    if (!trx.isCompleted()) await trx.raw(STATEMENTS.current_id);
    return result;
  };
  return outer.transaction(checked, { doNotRejectOnRollback: false });
}

async function transaction<T>(knex: Knex, work: Work<Knex.Transaction, T>, config?: Knex.TransactionConfig): Promise<T> {
  const pooled = config?.connection || knex.isTransaction ? undefined : await knex.client.acquireConnection();
  try {
    // By default knex resolves after `trx.rollback()`, which would look like a commit.
    return await knex.transaction(work, { ...config, connection: pooled ?? config?.connection, doNotRejectOnRollback: false });
  } catch (error) {
    // After a BEGIN that timed out, knex would return the connection to its pool with the transaction open.
    if (isClientTimeout(error)) await pooled?.end();
    throw error;
  } finally {
    if (pooled) knex.client.releaseConnection(pooled);
  }
}
