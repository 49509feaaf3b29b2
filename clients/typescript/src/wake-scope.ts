// Holds wakes back until the commit. The scope follows the async calls, so it also covers the libraries' own savepoints.

import { AsyncLocalStorage } from "node:async_hooks";
import type { Waker } from "./waker.js";

interface Scope {
  isOpen: boolean;
  wakers: Set<Waker>;
}

const scopes = new AsyncLocalStorage<Scope>();

/** Runs `begin`, which calls `work` in a transaction and commits. Then sends the wakes that the work has requested. */
export async function wakingAfter<Tx, T>(begin: (work: (tx: Tx) => Promise<T>) => Promise<T>, work: (tx: Tx) => Promise<T>): Promise<T> {
  const scope: Scope = { isOpen: true, wakers: new Set() };
  try {
    // The scope starts inside the transaction, because a pool may call back in another caller's context.
    const result = await begin((tx) => scopes.run(scope, work, tx));
    for (const waker of scope.wakers) waker.wake();
    return result;
  } finally {
    scope.isOpen = false;
  }
}

/** Requests a wake after the commit. Returns false outside `wakingAfter`, where the commit can't be observed. */
export function requestWake(waker: Waker): boolean {
  const scope = scopes.getStore();
  if (!scope?.isOpen) return false;
  scope.wakers.add(waker);
  return true;
}
