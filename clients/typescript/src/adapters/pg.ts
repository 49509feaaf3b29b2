import type { ClientBase, Pool } from "pg";
import type { Adapter } from "../adapter.js";
import { OutboxError } from "../errors.js";
import { Outbox, type OutboxOptions } from "../outbox.js";

const ISOLATION_LEVELS = ["read committed", "repeatable read", "serializable"] as const;

export interface TransactionOptions {
  isolationLevel?: (typeof ISOLATION_LEVELS)[number];
}

/** For a client in `outbox.transaction`: whether its work is still running. pg's own status changes only after the commit's answer. */
const ours = new WeakMap<ClientBase, boolean>();

/** The outbox for pg (node-postgres). With a `Client` in place of a `Pool`, run only one transaction at a time. */
export function createOutbox(db: Pool | ClientBase, options?: OutboxOptions): Outbox<ClientBase, TransactionOptions> {
  const adapter: Adapter<ClientBase, TransactionOptions> = {
    db,
    transaction: (work, settings) => ("totalCount" in db ? onPool(db, work, settings) : onClient(db, work, settings)),
    inTransaction(client: ClientBase & { getTransactionStatus?(): string | null }) {
      const status = client.getTransactionStatus?.();
      return ours.get(client) ?? (status === "T" || status === "E");
    },
    query: async (client, sql, values) => (await client.query(sql, values)).rows,
  };
  return new Outbox(adapter, options);
}

async function onPool<T>(pool: Pool, work: (client: ClientBase) => Promise<T>, settings?: TransactionOptions): Promise<T> {
  const client = await pool.connect();
  // Without a listener, a lost connection would end the process. The running query reports it too.
  const ignore = () => {};
  client.on("error", ignore);
  let isBroken = false;
  try {
    return await onClient(client, work, settings, () => {
      isBroken = true;
    });
  } finally {
    client.release(isBroken);
    client.off("error", ignore);
  }
}

async function onClient<T>(
  client: ClientBase,
  work: (client: ClientBase) => Promise<T>,
  { isolationLevel }: TransactionOptions = {},
  onFailedRollback = () => {},
): Promise<T> {
  if (isolationLevel && !ISOLATION_LEVELS.includes(isolationLevel)) {
    throw new TypeError(`isolationLevel must be one of: ${ISOLATION_LEVELS.join(", ")}`);
  }
  if (ours.has(client)) throw new OutboxError("a Client runs one transaction at a time: pass a Pool to createOutbox");
  ours.set(client, false);
  try {
    await client.query(isolationLevel ? `BEGIN ISOLATION LEVEL ${isolationLevel}` : "BEGIN");
    ours.set(client, true);
    const result = await work(client);
    ours.set(client, false);
    // Postgres answers COMMIT with ROLLBACK, and no error, if a statement has failed.
    const { command } = await client.query("COMMIT");
    if (command !== "COMMIT") throw new OutboxError("the transaction was rolled back, because one of its statements failed");
    return result;
  } catch (error) {
    ours.set(client, false);
    await client.query("ROLLBACK").catch(onFailedRollback);
    throw error;
  } finally {
    ours.delete(client);
  }
}
