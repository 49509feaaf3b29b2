import type { ClientBase, Pool, QueryConfig } from "pg";
import { OutboxError } from "../errors.js";
import { Outbox, type OutboxOptions } from "../outbox.js";
import { LONGEST_MS } from "../timer.js";
import type { Library } from "../transaction/traits.js";
import { surviveDisconnects } from "./pg-pool.js";
import { statusOf } from "./shared.js";

const ISOLATION_LEVELS = ["read committed", "repeatable read", "serializable"] as const;

export interface TransactionOptions {
  isolationLevel?: (typeof ISOLATION_LEVELS)[number];
}

/** The clients on which this module has begun a transaction, for versions of pg that don't report a client's status. */
const ours = new WeakSet<ClientBase>();

/** The outbox for pg (node-postgres). With a `Client` in place of a `Pool`, run only one transaction at a time. */
export function createOutbox(db: Pool | ClientBase, options?: OutboxOptions): Outbox<ClientBase, TransactionOptions> {
  const isPool = "totalCount" in Object(db);
  const adapter: Library<ClientBase, TransactionOptions> = {
    db,
    transaction: (work, settings) => transaction(db, work, settings),
    inTransaction: (client) => ours.has(client) || statusOf(client) === "T" || statusOf(client) === "E",
    query: async (client, sql, values) => (await client.query(sql, values)).rows,
    traits: {
      roles: { query: ["query"] },
      queuesStatements: true,
      closesStuckConnection: isPool,
      onlyConnection: isPool ? undefined : db,
      mayRunElsewhere: (client) => !isPool && statusOf(client) !== "T",
      surviveDisconnects: () => surviveDisconnects(db),
    },
  };
  return new Outbox(adapter, options);
}

async function transaction<T>(db: Pool | ClientBase, work: (client: ClientBase) => Promise<T>, options?: TransactionOptions): Promise<T> {
  const level = options?.isolationLevel;
  if (level && !ISOLATION_LEVELS.includes(level)) throw new TypeError(`isolationLevel must be one of: ${ISOLATION_LEVELS.join(", ")}`);
  const pooled = "totalCount" in db ? await db.connect() : undefined;
  const client = pooled ?? (db as ClientBase);
  // Without a listener, a lost connection would end the process. The running query reports it too.
  const ignore = () => {};
  pooled?.on("error", ignore);
  let failedRollback: Error | undefined;
  try {
    await client.query(level ? `BEGIN ISOLATION LEVEL ${level}` : "BEGIN");
    ours.add(client);
    const result = await work(client);
    // Postgres answers COMMIT with ROLLBACK, and no error, if a statement has failed.
    const { command } = await client.query("COMMIT");
    if (command !== "COMMIT") throw new OutboxError("the transaction was rolled back, because one of its statements failed");
    return result;
  } catch (error) {
    failedRollback = await client.query("ROLLBACK").then(ignore, (failure) => failure);
    // pg drops a statement that times out in its queue. A single client's later transactions would then be savepoints that never commit.
    if (failedRollback && !pooled) client.query({ text: "ROLLBACK", query_timeout: LONGEST_MS } as QueryConfig).catch(ignore);
    throw error;
  } finally {
    ours.delete(client);
    pooled?.release(failedRollback); // With an error, the pool closes the connection.
    pooled?.off("error", ignore);
  }
}
