// Runs a transaction of the package, and resolves only if Postgres has committed it.

import { sqlState } from "../database-errors.js";
import { OutboxError } from "../errors.js";
import { confirmCanCommit, confirmCommitted } from "./confirm.js";
import { enter } from "./handle.js";
import { register, scopeOf, scopesAround } from "./lookup.js";
import { inSavepoint, join } from "./savepoint.js";
import { Scope, Transaction } from "./scope.js";
import type { Library } from "./traits.js";

/** The single connections on which a transaction of ours is beginning, open or ending. */
const busy = new WeakSet<object>();

export async function transact<Tx, Options, T>(
  library: Library<Tx, Options>,
  begunBy: "package" | "test",
  work: (tx: Tx) => Promise<T>,
  options?: Options,
): Promise<T> {
  const client = library.db as Tx;
  const connection = library.traits?.onlyConnection;

  const scope = scopeOf(client);
  const isTaken = scope ? scope.transaction.db === client && scope.transaction.begunBy === "package" : connection && busy.has(connection);
  if (isTaken) throw new OutboxError("a single connection runs one transaction at a time: pass a Pool, or a client that has one");
  if (scope) return inSavepoint(library, scope, work);
  if (library.inTransaction(client)) return join(library, client, work);

  // If the framework knew a test's transaction, code that lacks its own would pass.
  const framework = begunBy === "test" ? undefined : library.traits?.framework?.();
  if (framework && library.inTransaction(framework.current)) throw new OutboxError(framework.conflict);

  if (connection) busy.add(connection);
  try {
    return await commit(library, begunBy, work, (body) => (framework ?? library).transaction(body, options));
  } finally {
    if (connection) busy.delete(connection);
  }
}

async function commit<Tx, T>(
  library: Library<Tx>,
  begunBy: "package" | "test",
  work: (tx: Tx) => Promise<T>,
  begin: (body: (tx: Tx) => Promise<T>) => Promise<T>,
): Promise<T> {
  const around = scopesAround();
  let scope: Scope | undefined;
  let result: T;
  try {
    result = await begin((tx) => {
      scope?.close(); // An adapter may retry the work in another transaction.
      const transaction = new Transaction(library.db, begunBy);
      scope = new Scope(transaction);
      scope.tx = tx;
      // A test's transaction is never committed, and may end with an error that the test expected.
      if (begunBy === "package")
        scope.check = () => confirmCanCommit(library, tx, transaction).catch((error) => explain(error, transaction));
      register(scope);
      return enter(library, scope, around, work);
    });
  } finally {
    scope?.close();
  }
  if (scope?.state !== "kept") throw new OutboxError("the transaction was rolled back before its work had ended");
  for (const wake of scope.transaction.wakes) wake();
  await confirmCommitted(library, scope.transaction);
  return result;
}

/** Throws an error that says why a transaction can't commit. A lost connection or a timeout stays the library's own error. */
function explain(error: unknown, { lastFailure }: Transaction): never {
  switch (sqlState(error)) {
    case "25P02":
      throw new OutboxError("the transaction was rolled back, because a statement failed: to catch an error and go on, use a savepoint", {
        cause: lastFailure ?? error,
      });
    case "25P01":
      throw new OutboxError("the work ended its transaction with COMMIT or ROLLBACK: return to commit, or throw to roll back");
    default:
      throw error;
  }
}
