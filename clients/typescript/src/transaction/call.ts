// Runs one of the outbox's calls in the transaction that its caller means.

import { types } from "node:util";
import { sqlState, translate } from "../database-errors.js";
import { NotInTransactionError } from "../errors.js";
import { UnreadableResultError } from "../result.js";
import { render } from "../schema-name.js";
import type { Statement } from "../statements.js";
import { runInTransaction } from "./confirm.js";
import { runningHandler } from "./handler-rules.js";
import { scopeOf, scopesAround, scopesOn } from "./lookup.js";
import { type Scope, Transaction } from "./scope.js";
import type { Library } from "./traits.js";

export type Run = <Result extends string = string>(statement: Statement) => Promise<Result>;
/** Called if the relay needs a wake. `afterCommit` returns false if the package can't see this transaction's commit. */
type OnDue = (afterCommit: (wake: () => void) => boolean) => void;

export const OTHER_TRANSACTION =
  "a handler called the outbox in another transaction, which would commit at each delivery: pass the handler's tx. " +
  "If this is another request's job or callback, wrap it in AsyncResource.bind before you queue it";

/** The application's own transactions, by the library's object. */
const known = new WeakMap<object, Transaction>();

/** `body` must be an async function that awaits nothing before `run`, so that calls reach Postgres in the order they were made. */
export function call<Tx, T>(library: Library<Tx>, schema: string, given: Tx, body: (run: Run) => Promise<T>, onDue?: OnDue): Promise<T> {
  const { scope, tx, refusal } = locate(library, given);
  if (refusal) return Promise.reject(refusal);

  // A `tx` that the application began may be a savepoint of the handler. Postgres knows, because each call checks the transaction's id.
  const handler = isOurs(scope) ? undefined : runningHandler(library);
  const transaction = (handler ?? scope)?.transaction ?? ownTransaction(library, tx);
  const result = body(async (statement) => {
    try {
      const answer = await runInTransaction(library, tx, transaction, { ...statement, sql: render(statement.sql, schema) });
      if (statement.needsWake?.test(answer)) onDue?.((wake) => afterCommit(library, tx, handler ?? scope, wake));
      return answer as never;
    } catch (error) {
      if (handler && error instanceof NotInTransactionError) throw handler.fail(new NotInTransactionError(OTHER_TRANSACTION));
      // Postgres has seen no error, but a commit could keep an inbox row whose work was never done.
      if (error instanceof UnreadableResultError) scope?.fail(error);
      transaction.lastFailure = translate(error, schema);
      // A handler that has received its own message again might catch the error, and skip its work.
      if (sqlState(error) === "OB004") transaction.activeRules?.scope.fail(transaction.lastFailure);
      throw transaction.lastFailure;
    }
  });
  return scope ? scope.track(result) : result;
}

/** The open transaction that the caller means, with its scope if it has one. */
export function locate<Tx>(library: Library<Tx>, given: Tx) {
  // A framework's decorator joins our transaction. In a branch that outlives the rollback, it silently begins a new one instead.
  const root = scopesOn(library).at(-1)?.root;
  const meant = scopeOf(given) ?? (root?.state === "undone" && isOurs(root) && library.traits?.framework?.() ? root : undefined);
  const scope = meant?.live;
  const tx = (meant ? scope?.tx : given) as Tx | undefined;
  if (tx == null || !library.inTransaction(tx)) return { refusal: library.traits?.wrongClient?.() ?? new NotInTransactionError() };
  if (given === library.db && scope?.transaction.begunBy === "test" && !scope.parent) {
    return { refusal: new NotInTransactionError("the first argument is the outbox's client, which is a transaction only in this test") };
  }
  return { scope, tx };
}

/** An object that may serve many transactions has no lasting id. A framework's proxy is such an object. */
function ownTransaction<Tx>(library: Library<Tx>, tx: Tx & {}): Transaction {
  const transaction = known.get(tx) ?? new Transaction(library, "application");
  if (library.traits?.hasObjectPerTransaction && !types.isProxy(tx)) known.set(tx, transaction);
  return transaction;
}

const isOurs = (scope: Scope | undefined) => scope !== undefined && scope.transaction.begunBy !== "application";

function afterCommit<Tx>(library: Library<Tx>, tx: Tx, scope: Scope | undefined, wake: () => void): boolean {
  if (!isOurs(scope) && library.traits?.afterCommit) {
    library.traits.afterCommit(tx, wake);
    return true;
  }
  // An unknown object inside a transaction of ours is most likely a savepoint of it.
  const owner = scope ?? scopesAround().at(-1)?.root.live;
  if (isOurs(owner)) owner?.transaction.wakes.add(wake);
  return isOurs(owner);
}
