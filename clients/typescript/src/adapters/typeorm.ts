import type { DataSource, EntityManager, EntitySubscriberInterface, QueryRunner } from "typeorm";
import { isClientTimeout } from "../database-errors.js";
import { Outbox, type OutboxOptions } from "../outbox.js";
import { innermost } from "../transaction/lookup.js";
import type { Scope } from "../transaction/scope.js";
import type { Library } from "../transaction/traits.js";
import { typeormTransactional } from "./typeorm-transactional.js";

export interface TransactionOptions {
  isolationLevel?: "READ COMMITTED" | "REPEATABLE READ" | "SERIALIZABLE";
}

const WRITES = "query sql save insert upsert update increment decrement delete remove softDelete softRemove restore recover".split(" ");

/** The outbox for TypeORM. A transaction is its `EntityManager`, so with a query runner pass `queryRunner.manager`. */
export function createOutbox(db: DataSource | EntityManager, options?: OutboxOptions): Outbox<EntityManager, TransactionOptions> {
  const runner = (db as EntityManager | undefined)?.queryRunner;
  if (db) subscribeTo(db); // The application's own transactions can fail before their first call.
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
      onlyConnection: runner,
      watch: (manager, scope) => Object.assign(listen(manager), { scope }),
      afterCommit: (manager, callback) => listen(manager).onCommit.add(callback),
      // This runs before each BEGIN, which the subscriber must see too.
      framework: () => (runner ? undefined : typeormTransactional(subscribeTo(db))),
    },
  };
  return new Outbox(adapter, options);
}

const listeners = new WeakMap<QueryRunner, { onCommit: Set<() => void>; scope?: Scope }>();

// TypeORM reports the end of a savepoint with the same events. The transaction is then still active.
const subscriber: EntitySubscriberInterface = {
  beforeQuery: ({ queryRunner, query }) => listeners.get(queryRunner)?.scope?.transaction.observe(query),
  async afterQuery({ queryRunner, query, error }) {
    // pg may have dropped this ROLLBACK. TypeORM would return the connection to its pool with the transaction open.
    if (query === "ROLLBACK" && isClientTimeout(error)) (await queryRunner.connect()).end();
    const scope = listeners.get(queryRunner)?.scope;
    if (!scope || !error) return;
    innermost(scope).noteError(error);
    // TypeORM now rolls back the level above. Later statements would commit by themselves.
    if (query.startsWith("SAVEPOINT typeorm_")) scope.abort(error);
    // TypeORM still counts this savepoint. It would roll back to it again at the end, and leave the transaction open.
    if (query.startsWith("ROLLBACK TO SAVEPOINT typeorm_")) (queryRunner as QueryRunner & { transactionDepth: number }).transactionDepth--;
  },
  afterTransactionCommit({ queryRunner }) {
    if (queryRunner.isTransactionActive) return rollBackAfterHandler(queryRunner);
    for (const callback of listeners.get(queryRunner)?.onCommit ?? []) callback();
    listeners.delete(queryRunner);
    return undefined;
  },
  afterTransactionRollback({ queryRunner }) {
    if (queryRunner.isTransactionActive) return rollBackAfterHandler(queryRunner);
    listeners.delete(queryRunner);
    return undefined;
  },
};

/** If a handler leaves a savepoint open, TypeORM ends only that. The connection's next user would then commit the inbox row. */
function rollBackAfterHandler(runner: QueryRunner): Promise<void> | undefined {
  const scope = listeners.get(runner)?.scope;
  return scope?.transaction.rules && scope.state !== "open" && !scope.savepoints ? runner.rollbackTransaction() : undefined;
}

/** It is called before each use, because `initialize` replaces the list of subscribers. */
function subscribeTo(db: DataSource | EntityManager): DataSource {
  const source = (db as EntityManager).connection ?? db;
  if (source.subscribers?.includes(subscriber) === false) source.subscribers.push(subscriber);
  return source;
}

function listen(manager: EntityManager): { onCommit: Set<() => void> } {
  const runner = manager.queryRunner as QueryRunner;
  subscribeTo(runner.connection);
  const ofRunner = listeners.get(runner) ?? { onCommit: new Set() };
  listeners.set(runner, ofRunner);
  return ofRunner;
}
