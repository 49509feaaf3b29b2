import type { DataSource, EntityManager } from "typeorm";
import type { Adapter } from "../adapter.js";
import { Outbox, type OutboxOptions } from "../outbox.js";
import { hasEnded, notingEnd } from "./ended.js";

export interface TransactionOptions {
  isolationLevel?: "READ COMMITTED" | "REPEATABLE READ" | "SERIALIZABLE";
}

/** The outbox for TypeORM. A transaction is its `EntityManager`, so with a query runner pass `queryRunner.manager`. */
export function createOutbox(db: DataSource | EntityManager, options?: OutboxOptions): Outbox<EntityManager, TransactionOptions> {
  const adapter: Adapter<EntityManager, TransactionOptions> = {
    db,
    transaction(work, { isolationLevel } = {}) {
      // A query runner's manager serves all of that runner's transactions, so it never ends.
      const body = "queryRunner" in db && db.queryRunner ? work : notingEnd(work);
      return isolationLevel ? db.transaction(isolationLevel, body) : db.transaction(body);
    },
    inTransaction: (manager) => manager.queryRunner?.isTransactionActive === true && !hasEnded(manager),
    async query(manager, sql, values) {
      try {
        return await manager.query(sql, values);
      } catch (error) {
        // TypeORM's error holds the parameters, and so the payload.
        if (error instanceof Error && "parameters" in error) error.parameters = [];
        throw error;
      }
    },
  };
  return new Outbox(adapter, options);
}
