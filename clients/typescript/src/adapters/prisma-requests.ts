// The order of the requests in a Prisma transaction. They run as they come, except that a batch runs alone.

import type { Scope } from "../transaction/scope.js";

type Send = () => Promise<unknown>;
/** The transaction of a batch. It has no scope while a wrapper's own code runs. */
type Target = { requests: Requests; scope: Scope | undefined; query(sql: string): PromiseLike<unknown> };

const SAVEPOINT = "SAVEPOINT outbox_client_batch";
const RELEASE = `RELEASE ${SAVEPOINT}`;
const ROLLBACK = `ROLLBACK TO ${SAVEPOINT}`;

const batchesByLock = new WeakMap<object, { sends: Send[]; results?: Promise<unknown[]> }>();

/** The requests of a transaction and its savepoints, including those that a wrapper makes around the work. */
export class Requests {
  readonly #running = new Set<Promise<unknown>>();
  #queueEnd: Promise<unknown> | undefined;
  refusesWrites = false;

  /** Requests that wait go on one by one. Prisma would merge those of one tick, and skip the rest after an error. */
  send(send: Send): Promise<unknown> {
    return this.#queueEnd ? this.sendAlone(send) : this.#note(send());
  }

  /** Runs after all earlier requests, and before all later ones. */
  sendAlone<T>(send: () => Promise<T>): Promise<T> {
    const running = (this.#queueEnd ?? Promise.allSettled(this.#running)).then(send);
    const end = Promise.allSettled([running]);
    this.#queueEnd = end;
    void end.then(() => {
      if (this.#queueEnd === end) this.#queueEnd = undefined;
    });
    return this.#note(running);
  }

  /** Refuses further writes, and waits for the running requests. */
  end(): Promise<unknown> {
    this.refusesWrites = true;
    return Promise.allSettled(this.#running);
  }

  #note<T>(request: Promise<T>): Promise<T> {
    const forget = () => this.#running.delete(request);
    this.#running.add(request);
    request.then(forget, forget);
    return request;
  }
}

/** These statements must not wait for the batch that sends them. */
export function isBatchSavepoint(args: unknown): boolean {
  return Array.isArray(args) && [SAVEPOINT, RELEASE, ROLLBACK].includes(args[0]);
}

/** Adds a request to its batch, and returns its result. Prisma's lock opens once every request of the batch has awaited it. */
export async function joinBatch(lock: PromiseLike<void>, target: Target, send: Send): Promise<unknown> {
  const batch = batchesByLock.get(lock) ?? { sends: [] };
  batchesByLock.set(lock, batch);
  const index = batch.sends.push(send) - 1;
  await lock;
  batch.results ??= runAlone(target, batch.sends);
  return (await batch.results)[index];
}

async function runAlone(target: Target, sends: Send[]): Promise<unknown[]> {
  const run = () => target.requests.sendAlone(() => runInSavepoint(target, sends));
  if (!target.scope) return run();
  // It takes turns with other savepoints. The scope must not see its error, because its rollback undoes no other work.
  const [outcome] = await target.scope.nest(() => Promise.allSettled([run()]));
  if (outcome.status === "rejected") throw outcome.reason;
  return outcome.value;
}

/** As in Prisma's own batch, the requests run in order, and an error stops and undoes all of them. */
async function runInSavepoint({ scope, query }: Target, sends: Send[]): Promise<unknown[]> {
  await query(SAVEPOINT);
  try {
    const results: unknown[] = [];
    for (const send of sends) results.push(await send());
    await query(RELEASE);
    return results;
  } catch (error) {
    const undoing = query(ROLLBACK).then(() => query(RELEASE));
    await undoing.then(undefined, (failure) => scope?.fail(failure));
    throw error;
  }
}
