import type { DataSource, EntityManager, EntitySubscriberInterface, QueryRunner } from "typeorm";
import { Outbox, type OutboxOptions } from "../outbox.js";
import type { Library } from "../transaction/traits.js";
import { typeormTransactional } from "./typeorm-transactional.js";

export interface TransactionOptions {
  isolationLevel?: "READ COMMITTED" | "REPEATABLE READ" | "SERIALIZABLE";
}

const WRITES = "query sql save insert upsert update increment decrement delete remove softDelete softRemove restore recover".split(" ");

/** The outbox for TypeORM. A transaction is its `EntityManager`, so with a query runner pass `queryRunner.manager`. */
export function createOutbox(db: DataSource | EntityManager, options?: OutboxOptions): Outbox<EntityManager, TransactionOptions> {
  const runner = (db as EntityManager | undefined)?.queryRunner;
  const adapter: Library<EntityManager, TransactionOptions> = {
    db,
    transaction: (work, { isolationLevel } = {}) => (isolationLevel ? db.transaction(isolationLevel, work) : db.transaction(work)),
    inTransaction: (manager) => manager.queryRunner?.isTransactionActive === true,
    async query(manager, sql, values) {
      try {
        return await manager.query(sql, values);
      } catch (error) {
        // TypeORM's error holds the parameters, and so the payload.
        if (error instanceof Error && "parameters" in error) error.parameters = [];
        throw error;
      }
    },
    traits: {
      roles: {
        savepoint: ["transaction"],
        query: WRITES,
        builder: ["createQueryBuilder"],
        part: ["getRepository", "getTreeRepository", "withRepository"],
      },
      queuesStatements: true,
      hidesRollback: true,
      rollsBackIfSavepointFails: true,
      onlyConnection: runner,
      afterCommit,
      framework: () => (runner ? undefined : typeormTransactional("connection" in db ? db.connection : db)),
    },
  };
  return new Outbox(adapter, options);
}

const callbacks = new WeakMap<QueryRunner, Set<() => void>>();

// TypeORM reports the end of a savepoint with the same events. The transaction is then still active.
const subscriber: EntitySubscriberInterface = {
  afterTransactionCommit({ queryRunner }) {
    if (queryRunner.isTransactionActive) return;
    for (const callback of callbacks.get(queryRunner) ?? []) callback();
    callbacks.delete(queryRunner);
  },
  afterTransactionRollback({ queryRunner }) {
    if (!queryRunner.isTransactionActive) callbacks.delete(queryRunner);
  },
};

function afterCommit({ queryRunner }: EntityManager, callback: () => void): void {
  if (!queryRunner) return;
  // Not in createOutbox, because `initialize` replaces the list.
  const { subscribers } = queryRunner.connection;
  if (!subscribers.includes(subscriber)) subscribers.push(subscriber);
  callbacks.set(queryRunner, (callbacks.get(queryRunner) ?? new Set()).add(callback));
}
