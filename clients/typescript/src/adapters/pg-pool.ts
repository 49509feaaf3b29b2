// Keeps a consumer's pg pool working when the database restarts.

import type { EventEmitter } from "node:events";

type Client = EventEmitter & { connection?: Partial<EventEmitter>; release(destroy: boolean): void };

const watched = new WeakSet<object>();
const clientByError = new WeakMap<object, Client>();

/** The pool replaces a lost connection, and a running query reports it. But without a listener, the process would end first. */
export function surviveDisconnects(driver: object): void {
  const pool = driver as EventEmitter;
  if (!("totalCount" in pool) || watched.has(pool)) return;
  watched.add(pool);
  pool.on("error", () => {}).on("acquire", watch);
}

function watch(client: Client): void {
  if (watched.has(client)) return;
  watched.add(client);
  const note = (error: unknown) => clientByError.set(Object(error), client);
  client.on("error", note).connection?.on?.("errorMessage", note);
}

/** Closes the connection that had this error, if its pool is watched. */
export function discardConnectionOf(error: unknown): void {
  try {
    clientByError.get(Object(error))?.release(true);
  } catch {
    // It has been released already.
  }
}
