// Finds the scope that a caller means by the `tx` that it passes.

import { AsyncLocalStorage } from "node:async_hooks";
import type { Scope } from "./scope.js";

/** The property in which a handle has its scope. It can be read through a framework's proxy, and by the package's other module format. */
export const SCOPE = Symbol.for("outbox-relay-client.scope.5");

interface Registry {
  /** The scopes whose work has started the running code. The innermost is last. */
  context: AsyncLocalStorage<Scope[]>;
  /** The package's open transactions, by the library's own object. */
  byObject: Map<unknown, Scope>;
}

// An application can load the package as an ES module and as CommonJS at once. Both copies must see the same transactions.
const shared = globalThis as { [SCOPE]?: Registry };
shared[SCOPE] ??= { context: new AsyncLocalStorage(), byObject: new Map() };
const { context, byObject } = shared[SCOPE];

export function scopesAround(): Scope[] {
  return context.getStore() ?? [];
}

/** Those of them that belong to this client. */
export function scopesOn({ db }: { db: unknown }): Scope[] {
  return scopesAround().filter(({ transaction }) => transaction.library.db === db);
}

/** The innermost of those that still takes calls. */
export function liveScopeOn(library: { db: unknown }): Scope | undefined {
  return scopesOn(library).findLast((scope) => scope.live)?.live;
}

/** `around` is passed in, because a pool may call back in another caller's context. */
export function runWithin<T>(around: Scope[], scope: Scope, work: () => T): T {
  return context.run([...around.filter((outer) => outer.live), scope], work);
}

/** Runs work that outlives its caller's transaction. It stays only in that of `withRollback`. */
export function runDetached<T>(work: () => T): T {
  return context.run(scopesAround().filter((scope) => scope.isInTest), work);
}

/** Until the transaction ends, the library's own object leads to it too. */
export function register(scope: Scope, tx: unknown): void {
  byObject.set(tx, scope);
  scope.transaction.cleanUps.push(() => byObject.get(tx) === scope && byObject.delete(tx));
}

/** Code in a savepoint means that savepoint, even if it uses the outer handle. */
export function innermost(scope: Scope): Scope {
  return scopesAround().findLast((inner) => inner.isWithin(scope) && !inner.isRolledBackByHand) ?? scope;
}

/** Such a mock has every property, but no real scope. */
export function isDeepMock(client: unknown): boolean {
  const found = Object(client)[SCOPE];
  return Boolean(found) && typeof found.state !== "string";
}

/** The scope may have ended. It is undefined if the package knows nothing of this transaction. */
export function scopeOf(tx: unknown): Scope | undefined {
  const ofHandle = (tx as { [SCOPE]?: Scope } | undefined)?.[SCOPE];
  // A mocked client has every property.
  if (typeof ofHandle?.state === "string") return innermost(ofHandle);
  // A library can reuse its object, so the caller's context decides between an earlier transaction and the current one.
  const current = byObject.get(tx);
  return scopesAround().findLast((scope) => scope.tx === tx && (current || scope.root.live)) ?? current;
}
