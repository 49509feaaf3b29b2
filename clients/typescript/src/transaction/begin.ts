// Runs a transaction of the package, and resolves only if Postgres has committed it.

import { NotInTransactionError, OutboxError, SetupError } from "../errors.js";
import { confirmCanCommit, confirmCommitted } from "./confirm.js";
import { enter } from "./handle.js";
import { runningHandler } from "./handler-rules.js";
import { isDeepMock, liveScopeOn, register, scopeOf, scopesAround, scopesOn } from "./lookup.js";
import { inSavepoint, join } from "./savepoint.js";
import { type BegunBy, Scope, Transaction } from "./scope.js";
import type { Framework, Library, Work } from "./traits.js";

const MOCKED = "the client runs no transaction: if it is a mock, use a test database, or stub the methods of the outbox or inbox";
const ABANDONED =
  "the transaction or handler that started this code was rolled back: " +
  "if the code doesn't belong to that work, start it outside the callback, or wrap it in AsyncResource.bind there";
const UNNAMED =
  "outbox.transaction was called inside another transaction or a handler: pass its tx on, and call outbox.savepoint(tx, work) instead. " +
  "If this is another request's job, wrap it in AsyncResource.bind before you queue it";
const NESTED_OPTIONS = "a nested outbox.transaction is a savepoint, which takes no options: give them to the outermost transaction or the Inbox";

/** The single connections on which a transaction of ours is beginning, open or ending. */
const busy = new WeakSet<object>();

/** The work runs in a savepoint if the transaction of a test or a framework is open, or if the outbox was created on one. */
export async function transact<Tx, Options, T>(library: Library<Tx, Options>, begunBy: BegunBy, work: Work<Tx, T>, options?: Options) {
  const client = library.db as Tx;
  if (isDeepMock(client)) throw new SetupError(MOCKED);

  const outcome = awaitedOutcome(library);
  if (outcome) await outcome;

  // If the framework knew a test's transaction, code that lacks its own would pass.
  const framework = begunBy === "test" ? undefined : library.traits?.framework?.();
  const outer = outerScope(library, begunBy, framework);
  if (outer || library.inTransaction(client)) {
    if (!outer?.live?.isInTest) refuseOptions(options); // In production, this call would be the outermost.
    return outer ? inSavepoint(library, outer, work) : join(library, client, work);
  }
  const wrongClient = library.traits?.wrongClient?.();
  if (wrongClient) throw wrongClient;
  if (framework && library.inTransaction(framework.current)) {
    const advice = "call outbox.enqueue(dataSource.manager, ...) alone";
    throw new OutboxError(`outbox.transaction would commit separately from the open transaction: ${advice}`);
  }

  return commit(library, begunBy, work, (body) => (framework ?? library).transaction(body, options));
}

/** A call that follows the work waits for the commit, so that it sees the committed rows. A framework joins until the COMMIT. */
function awaitedOutcome<Tx, Options>(library: Library<Tx, Options>): Promise<void> | undefined {
  const scope = liveScopeOn(library) ?? scopesOn(library).at(-1)?.root;
  if (!scope?.isDone || (scope.live && library.traits?.framework?.())) return undefined;
  if (!scope.parent) return scope.transaction.outcome;
  return scope.parent.isInTest ? scope.parent.savepoints : undefined; // In a test, a savepoint stands for the transaction.
}

/** The scope to nest in, if any. It throws if a new transaction can't begin either. */
function outerScope<Tx, Options>(library: Library<Tx, Options>, begunBy: BegunBy, framework?: Framework<Tx, Options>): Scope | undefined {
  const handler = runningHandler(library);
  // With a framework, a slower branch would have joined the transaction in time, so it must not commit after the rollback.
  const isLate = (scope: Scope) => scope.isAbandoned || (framework && scope.refusesLateWork());
  if (handler?.state === "undone" || scopesOn(library).some(isLate)) throw new NotInTransactionError(ABANDONED);
  // The application's repositories follow the framework, which may have suspended our transaction. It must not suspend a handler's.
  const ofFramework = framework && scopeOf(framework.current);
  if (ofFramework || (framework && !handler)) return ofFramework;
  // Behind a shared queue, the async context may be another request's. So it only refuses, except in a test.
  const open = liveScopeOn(library);
  if (open && (open.isInTest || begunBy === "test")) return open;
  if (open) throw handler?.fail(new OutboxError(UNNAMED)) ?? new OutboxError(UNNAMED);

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
  const outcome = Promise.withResolvers<void>();
  if (connection) busy.add(connection);
  try {
    const result = await new Promise<T>((resolve, reject) => {
      const body = (tx: Tx) => {
        scope?.undo(); // An adapter may retry the work in another transaction, also after a failed COMMIT.
        scope?.close();
        const transaction = new Transaction(library, begunBy);
        scope = new Scope(transaction);
        transaction.outcome = outcome.promise;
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
    outcome.resolve();
  }
}
