// Runs one of the outbox's calls in the transaction that its caller means.

import { types } from "node:util";
import { translate } from "../database-errors.js";
import { NotInTransactionError } from "../errors.js";
import { UnreadableResultError } from "../result.js";
import { render } from "../schema-name.js";
import type { Statement } from "../statements.js";
import { runInTransaction } from "./confirm.js";
import { scopeOf, scopesAround, scopesOn } from "./lookup.js";
import { type Scope, Transaction } from "./scope.js";
import type { Library } from "./traits.js";

export type Run = <Result extends string = string>(statement: Statement) => Promise<Result>;
/** Called if the relay needs a wake. `afterCommit` returns false if the package can't see this transaction's commit. */
type OnDue = (afterCommit: (wake: () => void) => boolean) => void;

/** The application's own transactions, by the library's object. */
const known = new WeakMap<object, Transaction>();

/** `body` must be an async function that awaits nothing before `run`, so that calls reach Postgres in the order they were made. */
export function call<Tx, T>(library: Library<Tx>, schema: string, given: Tx, body: (run: Run) => Promise<T>, onDue?: OnDue): Promise<T> {
  const meant = scopeOf(given) ?? abandonedScope(library);
  const scope = meant?.live;
  const tx = (meant ? scope?.tx : given) as Tx | undefined;
  if (tx == null || !library.inTransaction(tx)) return Promise.reject(library.traits?.wrongClient?.() ?? new NotInTransactionError());
  if (given === library.db && scope?.transaction.begunBy === "test" && !scope.parent) {
    return Promise.reject(new NotInTransactionError("the first argument is the outbox's client, which is a transaction only in this test"));
  }

  const transaction = scope?.transaction ?? ownTransaction(library, tx);
  const result = body(async (statement) => {
    try {
      const answer = await runInTransaction(library, tx, transaction, { ...statement, sql: render(statement.sql, schema) });
      if (statement.needsWake?.test(answer)) onDue?.((wake) => afterCommit(library, tx, scope, wake));
      return answer as never;
    } catch (error) {
      // Postgres has seen no error, but a commit could keep an inbox row whose work was never done.
      if (error instanceof UnreadableResultError) scope?.fail(error);
      transaction.lastFailure = translate(error, schema);
      throw transaction.lastFailure;
    }
  });
  return scope ? scope.track(result) : result;
}

/** A framework's decorator joins our transaction. In a branch that outlives the rollback, it silently begins a new one instead. */
function abandonedScope<Tx>(library: Library<Tx>): Scope | undefined {
  const root = scopesOn(library).at(-1)?.root;
  return root?.state === "undone" && library.traits?.framework?.() ? root : undefined;
}

/** An object that may serve many transactions has no lasting id. A framework's proxy is such an object. */
function ownTransaction<Tx>(library: Library<Tx>, tx: Tx & {}): Transaction {
  const transaction = known.get(tx) ?? new Transaction(library, "application");
  if (library.traits?.hasObjectPerTransaction && !types.isProxy(tx)) known.set(tx, transaction);
  return transaction;
}

function afterCommit<Tx>(library: Library<Tx>, tx: Tx, scope: Scope | undefined, wake: () => void): boolean {
  const isOurs = (some: Scope | undefined) => some !== undefined && some.transaction.begunBy !== "application";
  if (!isOurs(scope) && library.traits?.afterCommit) {
    library.traits.afterCommit(tx, wake);
    return true;
  }
  // An unknown object inside a transaction of ours is most likely a savepoint of it.
  const owner = scope ?? scopesAround().at(-1)?.root.live;
  if (isOurs(owner)) owner?.transaction.wakes.add(wake);
  return isOurs(owner);
}
