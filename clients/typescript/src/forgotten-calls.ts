// Keeps a missing `await` on an outbox call from committing the data without its message.

/** A call's promise. `await` skips `then` on a plain Promise, but calls it on a subclass. */
class Call<T> extends Promise<T> {
  isAwaited = false;
  hasFailed = false;

  static override get [Symbol.species]() {
    return Promise;
  }

  // biome-ignore lint/suspicious/noThenProperty: This is a Promise.
  override then<A = T, B = never>(
    onResult?: ((result: T) => A | PromiseLike<A>) | null,
    onError?: ((error: unknown) => B | PromiseLike<B>) | null,
  ): Promise<A | B> {
    this.isAwaited = true;
    return super.then(onResult, onError);
  }

  /** Keeps this call in the set unless it succeeds. */
  addTo(calls: Set<Call<unknown>>): this {
    calls.add(this);
    super.then(
      () => calls.delete(this),
      () => {
        this.hasFailed = true;
      },
    );
    return this;
  }
}

/** A transaction has several sets while savepoints reuse its object. The innermost is last. */
const running = new Map<unknown, Set<Call<unknown>>[]>();

/** Wraps a transaction's work. It then waits for its pending calls, and throws the error of any call that the work didn't wait for. */
export function finishingCalls<Tx, T>(work: (tx: Tx) => Promise<T>): (tx: Tx) => Promise<T> {
  return async (tx) => {
    const calls = new Set<Call<unknown>>();
    const sets = running.get(tx) ?? [];
    sets.push(calls);
    running.set(tx, sets);
    try {
      const result = await work(tx);
      for (const call of calls) {
        const isHandled = call.hasFailed && call.isAwaited;
        if (!isHandled) await call;
      }
      return result;
    } finally {
      sets.splice(sets.indexOf(calls), 1);
      if (sets.length === 0) running.delete(tx);
    }
  };
}

/** Starts a call, and notes it if `finishingCalls` is running on this transaction. */
export function noteCall<T>(tx: unknown, start: () => Promise<T>): Promise<T> {
  const calls = running.get(tx)?.at(-1);
  return calls ? new Call<T>((resolve, reject) => start().then(resolve, reject)).addTo(calls) : start();
}
