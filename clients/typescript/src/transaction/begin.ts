// Runs a transaction of the package, and resolves only if Postgres has committed it.

import { NotInTransactionError, OutboxError, SetupError } from "../errors.js";
import { confirmCanCommit, confirmCommitted } from "./confirm.js";
import { enter } from "./handle.js";
import { innermost, isDeepMock, register, scopeOf, scopesAround, scopesOn } from "./lookup.js";
import { inSavepoint, join } from "./savepoint.js";
import { type BegunBy, Scope, Transaction } from "./scope.js";
import type { Framework, Library, Work } from "./traits.js";

const MOCKED = "the client runs no transaction: if it is a mock, use a test database, or stub the methods of the outbox or inbox";
const ABANDONED =
  "the transaction or handler that started this code was rolled back: if the code doesn't belong to that work, start it outside the callback";
const NESTED_OPTIONS = "a nested outbox.transaction is a savepoint, which takes no options: give them to the outermost transaction or the Inbox";

/** The single connections on which a transaction of ours is beginning, open or ending. */
const busy = new WeakSet<object>();

/** Inside an open transaction, the work runs in a savepoint of it. */
export async function transact<Tx, Options, T>(library: Library<Tx, Options>, begunBy: BegunBy, work: Work<Tx, T>, options?: Options) {
  const client = library.db as Tx;
  if (isDeepMock(client)) throw new SetupError(MOCKED);

  // Late work waits for the commit, so that it sees the committed rows, or learns of a failure.
  for (const scope of scopesOn(library)) if (scope.committing) await scope.committing;

  // If the framework knew a test's transaction, code that lacks its own would pass.
  const framework = begunBy === "test" ? undefined : library.traits?.framework?.();
  const outer = outerScope(library, framework);
  if (outer) {
    if (!outer.live?.isInTest) refuseOptions(options); // In production, this call would be the outermost.
    return inSavepoint(library, outer, work);
  }
  if (library.inTransaction(client)) {
    refuseOptions(options);
    return join(library, client, work);
  }
  const wrongClient = library.traits?.wrongClient?.();
  if (wrongClient) throw wrongClient;
  if (framework && library.inTransaction(framework.current)) {
    const advice = "call outbox.enqueue(dataSource.manager, ...) alone";
    throw new OutboxError(`outbox.transaction would commit separately from the open transaction: ${advice}`);
  }

  return commit(library, begunBy, work, (body) => (framework ?? library).transaction(body, options));
}

/** The scope that the caller is in, or that the outbox was created on. It throws if a new transaction can't take its place. */
function outerScope<Tx, Options>(library: Library<Tx, Options>, framework: Framework<Tx, Options> | undefined): Scope | undefined {
  const around = scopesOn(library);
  if (around.some((scope) => scope.isAbandoned || scope.refusesLateWork())) throw new NotInTransactionError(ABANDONED);
  // The application's repositories follow the framework, which may have suspended our transaction.
  if (framework) return scopeOf(framework.current);
  const open = around.findLast((scope) => scope.live);
  if (open) return innermost(open);

  const scope = scopeOf(library.db);
  const connection = library.traits?.onlyConnection;
  const isTaken = scope ? scope.transaction.library.db === library.db && scope.transaction.begunBy === "package" : connection && busy.has(connection);
  if (isTaken) throw new OutboxError("a single connection runs one transaction at a time: pass a Pool, or a client that has one");
  return scope;
}

/** An empty object asks for nothing. */
function refuseOptions(options: unknown): void {
  const values = typeof options === "object" ? Object.values(options ?? {}) : [options || undefined];
  if (values.some((value) => value !== undefined)) throw new OutboxError(NESTED_OPTIONS);
}

async function commit<Tx, T>(library: Library<Tx>, begunBy: BegunBy, work: Work<Tx, T>, begin: (body: Work<Tx, T>) => Promise<T>) {
  const around = scopesAround();
  const connection = library.traits?.onlyConnection;
  let scope: Scope | undefined;
  let onOutcome = () => {};
  const outcome = new Promise<void>((resolve) => (onOutcome = resolve));
  if (connection) busy.add(connection);
  try {
    const result = await new Promise<T>((resolve, reject) => {
      const body = (tx: Tx) => {
        scope?.undo(); // An adapter may retry the work in another transaction, also after a failed COMMIT.
        scope?.close();
        const transaction = new Transaction(library, begunBy);
        scope = new Scope(transaction);
        transaction.outcome = outcome;
        transaction.isKnownOpen = library.traits !== undefined; // The package can't see an own adapter's statements.
        // On a single connection, the caller's next statement would join the transaction.
        if (!connection) transaction.giveUp = reject;
        // A test's transaction is never committed, and may end with an error that the test expected.
        if (begunBy === "package") scope.check = () => confirmCanCommit(library, tx, transaction);
        register(scope, tx);
        library.traits?.watch?.(tx, scope);
        return enter(library, scope, tx, around, work);
      };
      const ended = Promise.resolve(begin(body)).finally(() => scope?.close());
      ended.then(resolve, reject);
    });
    if (!scope) throw new SetupError(MOCKED);
    if (scope.state !== "kept") throw new OutboxError("the transaction was rolled back before its work had ended");
    for (const wake of scope.transaction.wakes) wake();
    if (scope.transaction.uses > scope.usesByWork) await confirmCommitted(library, scope.transaction);
    return result;
  } catch (error) {
    if (scope?.state === "kept") scope.undo(); // The COMMIT has failed.
    throw error;
  } finally {
    if (connection) busy.delete(connection);
    if (scope) scope.transaction.outcome = undefined;
    onOutcome();
  }
}
