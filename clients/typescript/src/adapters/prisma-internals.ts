// Prisma's ROLLBACK doesn't wait for a write of several statements, whose later ones then commit by themselves. So the package notes each
// write of its transactions, and applies their timeout in Prisma's place.
//
// It wraps two private methods, which lie below every proxy, wrapper and extension. They pass all other calls on unchanged. An extension of
// ours would change `tx` and the arguments, and a wrapper of `$transaction` would bypass it.

import { AsyncLocalStorage } from "node:async_hooks";
import { NotInTransactionError, OutboxError } from "../errors.js";
import { LONGEST_MS } from "../timer.js";
import { innermost, scopeOf } from "../transaction/lookup.js";
import type { Work } from "../transaction/traits.js";
import { isBatchSavepoint, joinBatch, Requests } from "./prisma-requests.js";

interface Client {
  [Symbol.toStringTag]?: unknown;
  $connect?: unknown;
  $queryRawUnsafe(sql: string): PromiseLike<unknown>;
  _originalClient?: Client;
  _engineConfig?: { adapter?: unknown; transactionOptions?: { timeout?: number } };
  _extensions?: { isEmpty?(): boolean; getAllQueryCallbacks?(model: string, operation: string): unknown[] };
  _createPrismaPromise?(run: (transaction?: Interactive) => Promise<void>): PromiseLike<void>;
  _transactionWithCallback?: Method<Begin>;
  _executeRequest?: Method<Request>;
}

type Method<Argument> = (argument: Argument) => Promise<unknown>;
type Interactive = { kind: "itx"; id: string };
type Begin = { callback: Work<Client, unknown>; options?: { timeout?: number } };
type Request = { action: string; model?: string; args?: unknown; transaction?: Interactive | { kind: "batch"; lock: PromiseLike<void> } };

/** Prisma's code for a query in a transaction that has ended. */
export const CODE_WHEN_ENDED = "P2028";

/** True on the way from `outbox.transaction`, through the application's wrappers, to Prisma. */
const isBeginning = new AsyncLocalStorage<boolean>();
/** The `tx` of each running work, by Prisma's id of its transaction. */
const working = new Map<string | undefined, object>();
/** The package's transactions and their savepoints. An entry outlives its transaction, because a late branch can still use `tx`. */
const requestsIn = new WeakMap<Interactive, Requests>();
/** The package's callbacks, for a wrapper whose queue loses the async context. */
const callbacks = new WeakSet<object>();
/** The prototypes of the wrapped classes, numbered from 1 in the order of their wrapping. */
const wrapped = new WeakMap<Client, number>();
let wrappedCount = 0;

/**
 * Runs the work in the transaction that `begin` opens.
 *
 * If a wrapper hides its client, only the first `tx` leads to the class. By then Prisma's own timer is running, and nothing can stop it.
 * So that transaction is rolled back before the work starts, and another one takes its place.
 */
export async function guarded<Tx extends object, T>(prisma: object, work: Work<Tx, T>, begin: (work: Work<Tx, T>) => Promise<T>) {
  wrapMethods(prisma as Client);
  const wrappedBefore = wrappedCount;
  let mayRestart = true;
  let mustRestart = false;
  const callback = (tx: Tx) => {
    wrapMethods(tx as Client);
    requireInternals(tx as Client);
    mustRestart = mayRestart && wrapNumber(tx as Client) > wrappedBefore && hasPrismasTimer(tx as Client);
    if (mustRestart) return Promise.reject(new OutboxError("the outbox restarts its first transaction on a wrapped client: ignore this"));
    mayRestart = false;
    follow(tx as Client, new Requests());
    const id = transactionOf(tx as Client)?.id;
    if (id !== undefined) working.set(id, tx);
    return isBeginning.run(false, work, tx).finally(() => working.delete(id));
  };
  callbacks.add(callback);
  // The wrapper may replace or swallow the error, so the flag decides.
  try {
    const result = await isBeginning.run(true, begin, callback);
    if (!mustRestart) return result;
  } catch (error) {
    if (!mustRestart) throw error;
  }
  mayRestart = false;
  return isBeginning.run(true, begin, callback);
}

export function extendsRawQueries(tx: object): boolean {
  return (tx as Client)._extensions?.getAllQueryCallbacks?.("$none", "$queryRawUnsafe")?.length !== 0;
}

function requireInternals(tx: Client): void {
  if (tx[Symbol.toStringTag] !== "PrismaClient") return;
  if (wrapNumber(tx) > 0 && tx._createPrismaPromise && tx._engineConfig) return;
  throw new OutboxError(
    "this version of Prisma lacks the internals that keep data and message together: update outbox-relay-client, or use Prisma 7.0 to 7.10",
  );
}

/** Does nothing if the transaction is already followed. */
function follow(tx: Client, requests: Requests): Client {
  const transaction = transactionOf(tx);
  if (transaction && !requestsIn.has(transaction)) requestsIn.set(transaction, requests);
  return tx;
}

function hasPrismasTimer(tx: Client): boolean {
  const transaction = transactionOf(tx);
  return transaction !== undefined && !requestsIn.has(transaction) && Boolean(tx._engineConfig?.adapter);
}

/** The prototype of Prisma's own class, above any subclass. It also serves a wrapper that creates a client for each transaction. */
function prototypeOf({ _originalClient: client }: Client): Client | undefined {
  let found: Client | undefined;
  for (let next = client; next?._transactionWithCallback && next._executeRequest; next = Object.getPrototypeOf(next)) found = next;
  return found === client ? undefined : found;
}

/** Returns 0 if the client's class is not wrapped. */
function wrapNumber(client: Client): number {
  return wrapped.get(prototypeOf(client) ?? client) ?? 0;
}

function wrapMethods(client: Client): void {
  const prototype = prototypeOf(client);
  if (!prototype || wrapped.has(prototype)) return;
  const { _transactionWithCallback: begin, _executeRequest: execute } = prototype as Required<Client>;
  wrapped.set(prototype, ++wrappedCount);
  prototype._transactionWithCallback = function (given) {
    const outer = transactionOf(this);
    const requests = outer && requestsIn.get(outer);
    if (requests) return begin.call(this, { ...given, callback: (savepoint) => given.callback(follow(savepoint, requests)) });
    const isOurs = isBeginning.getStore() || callbacks.has(given.callback);
    return isOurs ? beginWithOwnTimer(this, begin.bind(this), given) : begin.call(this, given);
  };
  prototype._executeRequest = function (request) {
    return executeInScope(this, execute.bind(this), request);
  };
}

function transactionOf(client: Client): Interactive | undefined {
  let found: Interactive | undefined;
  const probe = client._createPrismaPromise?.(async (transaction) => {
    found = transaction;
  });
  probe?.then(); // This runs the callback at once.
  return found;
}

async function beginWithOwnTimer(client: Client, begin: Method<Begin>, given: Begin): Promise<unknown> {
  const timeout = given.options?.timeout ?? client._engineConfig?.transactionOptions?.timeout;
  // Without a driver adapter, Prisma's engine or Accelerate runs the transaction. Without `$connect`, this is a savepoint.
  if (!timeout || !client._engineConfig?.adapter || !client.$connect) return begin(given);

  const expired = new OutboxError(`Transaction API error: this is an expired transaction. Its timeout was ${timeout} ms.`);
  let open: Client | undefined;
  const callback = (tx: Client) => {
    const requests = new Requests();
    open = follow(tx, requests);
    let timer: NodeJS.Timeout;
    return new Promise((resolve, reject) => {
      const expire = () => {
        requests.refusesWrites = true;
        const scope = scopeOf(working.get(transactionOf(tx)?.id));
        if (scope) scope.root.abort(expired);
        else reject(expired); // A wrapper's own code is running.
      };
      timer = setTimeout(expire, timeout).unref();
      // A wrapper that catches the timeout must not commit.
      Promise.resolve(given.callback(tx)).then((result) => (requests.refusesWrites ? reject(expired) : resolve(result)), reject);
    }).finally(() => {
      clearTimeout(timer);
      return requests.end();
    });
  };
  try {
    return await begin({ ...given, callback, options: { ...given.options, timeout: LONGEST_MS } });
  } catch (error) {
    if (error !== expired) throw error;
    // A query in the ended transaction fails with the class and the code P2028 of Prisma's own timeout.
    const ofPrisma = await open?.$queryRawUnsafe("").then(undefined, (failure) => failure);
    throw ofPrisma instanceof Error ? Object.assign(ofPrisma, { message: expired.message }) : expired;
  }
}

/** Runs after the application's extensions. It returns Prisma's own promise, because any delay would change the statements' order. */
function executeInScope(client: Client, execute: Method<Request>, request: Request): Promise<unknown> {
  const { action, model, transaction } = request;
  const own = transaction?.kind === "batch" ? transactionOf(client) : transaction;
  const requests = own && requestsIn.get(own);
  if (!own || !requests || isBatchSavepoint(request.args)) return execute(request);

  const scope = scopeOf(working.get(own.id));
  const live = scope && innermost(scope).live;
  const isRead = /^(find|count|aggregate|groupBy)/.test(action);
  const hasEnded = () => requests.refusesWrites || (scope && !live?.live);
  // Prisma keeps `tx.$transaction([...])` in the transaction only for an extended client. A plain one would commit it separately.
  if (transaction?.kind === "batch" && client._extensions?.isEmpty?.()) {
    const whileOpen = (send: () => Promise<unknown>) => (hasEnded() ? refuseLateWrite() : send());
    const target = { requests, scope: live, query: (sql: string) => client.$queryRawUnsafe(sql) };
    return whileOpen(() => joinBatch(transaction.lock, target, () => whileOpen(() => execute({ ...request, transaction: own }))));
  }
  if (transaction !== own) {
    if (isRead) return execute(request);
    return Promise.reject(new OutboxError(`${action} would commit separately, because an extension has put it into $transaction([...])`));
  }
  // The handle notes raw SQL, so that the package's own statements don't count.
  if (isRead || !model) return requests.send(() => execute(request));

  if (hasEnded()) return refuseLateWrite();
  const running = requests.send(() => execute(request));
  live?.noteStatement(running);
  return running;
}

function refuseLateWrite(): Promise<never> {
  return Promise.reject(Object.assign(new NotInTransactionError(), { code: CODE_WHEN_ENDED }));
}
