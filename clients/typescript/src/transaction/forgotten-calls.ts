// Keeps a missing `await` from committing the data without its message.

/** A call's promise. `await` skips `then` on a plain Promise, but calls it on a subclass. */
export class Call<T> extends Promise<T> {
  /** The application has got the result, or is waiting for it. */
  isAwaited = false;
  /** Resolves when the call ends, and is undefined afterwards. */
  running: Promise<void> | undefined;
  /** For the package, whose wait must not count as the application's. */
  readonly result: Promise<T>;

  /** The call stays in the set unless it succeeds. */
  constructor(result: Promise<T>, calls: Set<Call<unknown>>) {
    super((resolve, reject) => result.then(resolve, reject));
    this.result = result;
    calls.add(this);
    const end = () => (this.running = undefined);
    this.running = super.then(() => calls.delete(this)).then(end, end);
  }

  static override readonly [Symbol.species] = Promise;

  // biome-ignore lint/suspicious/noThenProperty: This is a Promise.
  override then<A = T, B = never>(
    onResult?: ((result: T) => A | PromiseLike<A>) | null,
    onError?: ((error: unknown) => B | PromiseLike<B>) | null,
  ): Promise<A | B> {
    this.isAwaited = true;
    return super.then(onResult, onError);
  }
}

const watched = new Map<unknown, () => void>();

/** The application may have wrapped the call's error in its own. */
function report(error: unknown): void {
  const chain = new Set([error]);
  for (const link of chain) {
    watched.get(link)?.();
    chain.add((link as Error | undefined)?.cause);
  }
}

/**
 * Calls back if the error becomes an unhandled rejection. That happens when a function awaits a call, but nobody awaits the function.
 * Returns a function that stops watching.
 */
export function watchUnhandled(error: unknown, callback: () => void): () => void {
  if (watched.size === 0) {
    // The first listener for unhandledRejection would keep the process from crashing. The monitor changes nothing.
    if (process.listenerCount("unhandledRejection") > 0) process.on("unhandledRejection", report);
    process.on("uncaughtExceptionMonitor", report);
  }
  watched.set(error, callback);
  return () => {
    watched.delete(error);
    if (watched.size === 0) process.off("unhandledRejection", report).off("uncaughtExceptionMonitor", report);
  };
}
