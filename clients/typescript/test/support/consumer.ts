// A consumer's database and log. The table `effect` has no key, so it shows a repeated effect.

import type { TestContext } from "node:test";
import { Inbox, type InboxOptions } from "outbox-relay-client";
import { sqsRecord } from "outbox-relay-client/testing";
import { createDatabase } from "./database.js";
import type { Connect } from "./libraries.js";

export const recordOf = (payload: unknown = {}, messageId?: string) => sqsRecord({ messageType: "t", payload, messageId });

/** The options of `consume` for a trigger that reports single failures. */
export const REPORTING = { reportBatchItemFailures: true };

export const contextWith = (remainingMs: number) => ({ getRemainingTimeInMillis: () => remainingMs });

export function recordingLogger() {
  const lines: Record<string, unknown>[] = [];
  const note = (line: string) => lines.push(line.startsWith("outbox: ") ? { message: line } : JSON.parse(line));
  return { lines, info: note, warn: note, error: note };
}

export async function createConsumerDatabase() {
  const database = await createDatabase();
  const { owner } = database;
  await owner.query("CREATE TABLE effect (text text); GRANT SELECT, INSERT ON effect TO PUBLIC; GRANT DELETE ON note TO PUBLIC");
  const column = async (sql: string): Promise<string[]> => (await owner.query(sql)).rows.map((row) => row.text).sort();
  const reset = () => owner.query("DELETE FROM effect; DELETE FROM note; DELETE FROM outbox.inbox; DELETE FROM outbox.inbox_failure; DELETE FROM outbox.message");

  return {
    ...database,
    column,
    reset,
    effects: () => column("SELECT text FROM effect"),

    /** Empties the tables, and connects until the end of the test. */
    async consumer(t: TestContext, connect: Connect, { url = database.applicationUrl, poolSize = 1, isPooled = false, ...options }: Options = {}) {
      await reset();
      const library = await connect(url, isPooled, poolSize);
      t.after(() => library.close());
      const logger = recordingLogger();
      const outbox = library.createOutbox({ logger });
      const sql = (tx: unknown) => library.byHand.bind(null, tx);
      const write = async (tx: unknown, text: string) => sql(tx)`INSERT INTO effect VALUES (${text}) RETURNING text`;
      const savepoint = (tx: unknown, work: (tx: unknown) => Promise<unknown>) =>
        library.lacksSavepoints ? outbox.savepoint(tx, work) : library.savepoint(tx, work);
      return { library, outbox, inbox: new Inbox(outbox, "billing", options), log: logger.lines, sql, write, savepoint };
    },
  };
}

type Options = InboxOptions<unknown> & { url?: string; poolSize?: number; isPooled?: boolean };

export type Consumer = Awaited<ReturnType<Awaited<ReturnType<typeof createConsumerDatabase>>["consumer"]>>;

export const swallow = async (work: () => unknown): Promise<unknown> => (async () => work())().catch(() => {});
