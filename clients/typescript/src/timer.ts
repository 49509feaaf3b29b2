// Timers that run in real time, even while a test has fake timers.

const { setTimeout, clearTimeout } = globalThis;
/** Fake timers replace the global class, but keep its prototype. */
const RealAbortSignal = AbortSignal.prototype.constructor as unknown as typeof AbortSignal;
/** A longer timer would fire at once. */
export const LONGEST_MS = 2 ** 31 - 1;

/** Aborts after this time. It doesn't keep the process alive. */
export function deadline(ms: number): AbortSignal {
  return RealAbortSignal.timeout(ms > 0 ? Math.min(Math.ceil(ms), LONGEST_MS) : 0);
}

/** Calls back after this time, unless the result is called first. The process stays alive until then. */
export function schedule(ms: number, callback: () => void): () => void {
  const timer = ms === Infinity ? undefined : setTimeout(callback, Math.min(Math.max(Math.ceil(ms), 0), LONGEST_MS));
  return () => clearTimeout(timer);
}

/** Ends early if the signal aborts. */
export function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  const { promise, resolve } = Promise.withResolvers<void>();
  const cancel = schedule(ms, resolve);
  // Node warns about more than ten listeners on one signal.
  return signal ? until(RealAbortSignal.any([signal]), promise).catch(cancel) : promise;
}

/** Settles as the work does, or rejects when the signal aborts. The process stays alive until then. */
export function until<T>(signal: AbortSignal, work: Promise<T>): Promise<T> {
  const keepAlive = setTimeout(() => {}, LONGEST_MS);
  let onAbort: () => void;
  return new Promise<T>((resolve, reject) => {
    onAbort = () => reject(signal.reason);
    signal.addEventListener("abort", onAbort);
    if (signal.aborted) onAbort();
    Promise.resolve(work).then(resolve, reject);
  }).finally(() => {
    clearTimeout(keepAlive);
    signal.removeEventListener("abort", onAbort);
  });
}
