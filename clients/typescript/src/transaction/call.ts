// Runs one of the outbox's calls in the transaction that its caller means.

import { types } from "node:util";
import { translate } from "../database-errors.js";
import { NotInTransactionError, notInTransaction } from "../errors.js";
import { UnreadableResultError } from "../result.js";
import type { Statement } from "../statements.js";
import { type Identity, runInTransaction } from "./confirm.js";
import { scopeOf, scopesAround } from "./lookup.js";
import type { Scope } from "./scope.js";
import type { Library } from "./traits.js";

/** What a call can do in its transaction. */
export interface OpenTransaction {
  run(statement: Statement): Promise<string>;
  /** Returns false if the package can't see this transaction's commit. */
  afterCommit(wake: () => void): boolean;
}

/** The ids of the application's own transactions. */
const identities = new WeakMap<object, Identity>();

/** `body` must be an async function that awaits nothing before `run`, so that calls reach Postgres in the order they were made. */
export function call<Tx, T>(library: Library<Tx>, schema: string, given: Tx, body: (open: OpenTransaction) => Promise<T>): Promise<T> {
  const meant = scopeOf(given) ?? abandonedScope(library);
  const scope = meant?.live;
  const tx = (meant ? scope?.tx : given) as Tx | undefined;
  if (tx == null || !library.inTransaction(tx)) return Promise.reject(notInTransaction());
  if (given === library.db && scope?.transaction.begunBy === "test" && !scope.parent) {
    return Promise.reject(new NotInTransactionError("the first argument is the outbox's client, which is a transaction only in this test"));
  }

  const identity = scope?.transaction ?? identityOf(library, tx);
  const result = body({
    run: (statement) => runInTransaction(library, tx, identity, statement).catch((error) => failed(scope, translate(error, schema))),
    afterCommit: (wake) => afterCommit(library, tx, scope, wake),
  });
  return scope ? scope.track(result) : result;
}

/** A framework's decorator joins our transaction. In a branch that outlives the rollback, it silently begins a new one instead. */
function abandonedScope<Tx>(library: Library<Tx>): Scope | undefined {
  const root = scopesAround().findLast(({ transaction }) => transaction.db === library.db)?.root;
  return root?.state === "undone" && library.traits?.framework?.() ? root : undefined;
}

/** An object that may serve many transactions has no lasting id. A framework's proxy is such an object. */
function identityOf<Tx>(library: Library<Tx>, tx: Tx & {}): Identity {
  if (!library.traits?.hasObjectPerTransaction || types.isProxy(tx)) return {};
  const identity = identities.get(tx) ?? {};
  identities.set(tx, identity);
  return identity;
}

function failed(scope: Scope | undefined, error: unknown): never {
  if (scope) scope.transaction.lastFailure = error;
  // Postgres has seen no error, but a commit could keep an inbox row whose work was never done.
  if (error instanceof UnreadableResultError) scope?.fail(error);
  throw error;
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
