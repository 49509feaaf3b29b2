// Some libraries let you keep using a transaction's object after its end, and then commit each statement by itself.

const ended = new WeakSet<object>();

/** Wraps the work of a transaction, to note when it has ended. */
export function notingEnd<Tx extends object, T>(work: (tx: Tx) => Promise<T>): (tx: Tx) => Promise<T> {
  return async (tx) => {
    try {
      return await work(tx);
    } finally {
      ended.add(tx);
    }
  };
}

export function hasEnded(tx: object): boolean {
  return ended.has(tx);
}
