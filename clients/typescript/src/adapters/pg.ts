import type { ClientBase, Pool } from "pg";
import { OutboxError } from "../errors.js";
import { Outbox, type OutboxOptions } from "../outbox.js";
import type { Library } from "../transaction/traits.js";

const ISOLATION_LEVELS = ["read committed", "repeatable read", "serializable"] as const;

export interface TransactionOptions {
  isolationLevel?: (typeof ISOLATION_LEVELS)[number];
}

/** The clients on which this module has begun a transaction. Before version 8.21, pg doesn't report a client's status. */
const ours = new WeakSet<ClientBase>();

/** The outbox for pg (node-postgres). With a `Client` in place of a `Pool`, run only one transaction at a time. */
export function createOutbox(db: Pool | ClientBase, options?: OutboxOptions): Outbox<ClientBase, TransactionOptions> {
  const adapter: Library<ClientBase, TransactionOptions> = {
    db,
    transaction: (work, settings) => ("totalCount" in db ? onPool(db, work, settings) : onClient(db, work, settings)),
    inTransaction(client: ClientBase & { getTransactionStatus?(): string | null }) {
      const status = client.getTransactionStatus?.();
      return ours.has(client) || status === "T" || status === "E";
    },
    query: async (client, sql, values) => (await client.query(sql, values)).rows,
    traits: {
      roles: { query: ["query"] },
      queuesStatements: true,
      onlyConnection: db && !("totalCount" in db) ? db : undefined,
    },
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
  try {
    await client.query(isolationLevel ? `BEGIN ISOLATION LEVEL ${isolationLevel}` : "BEGIN");
    ours.add(client);
    const result = await work(client);
    // Postgres answers COMMIT with ROLLBACK, and no error, if a statement has failed.
    const { command } = await client.query("COMMIT");
    if (command !== "COMMIT") throw new OutboxError("the transaction was rolled back, because one of its statements failed");
    return result;
  } catch (error) {
    await client.query("ROLLBACK").catch(onFailedRollback);
    throw error;
  } finally {
    ours.delete(client);
  }
}
