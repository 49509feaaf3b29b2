import type { Adapter } from "./adapter.js";

/** Runs the work in a transaction that is already open, and undoes only this work if it fails. */
export async function inSavepoint<Tx, T>(adapter: Pick<Adapter<Tx>, "query">, tx: Tx, work: (tx: Tx) => Promise<T>): Promise<T> {
  await adapter.query(tx, "SAVEPOINT outbox_client", []);
  try {
    const result = await work(tx);
    await adapter.query(tx, "RELEASE SAVEPOINT outbox_client", []);
    return result;
  } catch (error) {
    await adapter.query(tx, "ROLLBACK TO SAVEPOINT outbox_client", []);
    await adapter.query(tx, "RELEASE SAVEPOINT outbox_client", []);
    throw error;
  }
}
