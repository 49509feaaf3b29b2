// Reads and resets a test's outbox.

import { translate } from "../database-errors.js";
import { SetupError } from "../errors.js";
import { STATEMENTS } from "../generated/statements.js";
import type { Outbox } from "../outbox.js";
import { render } from "../schema-name.js";
import { type Filter, matcher } from "./filter.js";

export interface EnqueuedMessage {
  /** The id that `enqueue` returned. */
  id: string;
  messageId: string;
  destination: string;
  messageType: string;
  /** Parsed if it is JSON. Otherwise a string, or a `Buffer` if it is sent as base64. */
  payload: unknown;
  /** The payload's bytes. */
  body: Buffer;
  messageGroup: string | null;
  headers: Record<string, string | number>;
  availableAt: Date | null;
  correlationId: string | null;
  contentType: string;
  traceparent: string | null;
  tracestate: string | null;
}

type StoredMessage = Omit<EnqueuedMessage, "payload" | "body" | "availableAt"> & { payload: string; availableAt: string | null };

/**
 * Lists the matching messages, oldest first, whether they have been sent or not. With `tx`, it includes that transaction's.
 *
 * A login that has only `outbox_producer` must pass `tx`, and sees only that transaction's messages.
 */
export async function enqueued<Tx, Options>(outbox: Outbox<Tx, Options>, filter: Filter = {}, tx?: Tx): Promise<EnqueuedMessage[]> {
  const matches = matcher(filter);
  const mayRead = (await run(outbox, STATEMENTS.may_read, tx)) === "true";
  if (!mayRead && !(tx && outbox.adapter.inTransaction(tx))) {
    throw new SetupError("this login can't read committed messages: test as the schema's owner, or pass the open transaction");
  }
  const stored: StoredMessage[] = JSON.parse(await run(outbox, mayRead ? STATEMENTS.enqueued : STATEMENTS.enqueued_in_transaction, tx));
  return stored.map(decode).filter(matches);
}

/** Deletes all messages and inbox rows, so that a test starts with none. It needs the schema's owner. Use it only on a test database. */
export async function clear<Tx, Options>(outbox: Outbox<Tx, Options>, tx?: Tx): Promise<void> {
  await run(outbox, STATEMENTS.clear, tx);
}

/** Runs a test in a transaction, and always rolls it back. */
export async function withRollback<Tx, Options>(outbox: Outbox<Tx, Options>, test: (tx: Tx) => Promise<unknown>): Promise<void> {
  requireOutbox(outbox);
  const rollback = new Error("rolled back at the end of the test");
  try {
    await outbox.transaction(async (tx) => {
      await test(tx);
      throw rollback;
    });
  } catch (error) {
    if (error !== rollback) throw error;
  }
}

/** Runs a statement in the given transaction or else in a new one. */
async function run<Tx, Options>(outbox: Outbox<Tx, Options>, sql: string, tx: Tx | undefined): Promise<string> {
  requireOutbox(outbox);
  const query = (open: Tx) => outbox.adapter.query(open, render(sql, outbox.schema), []);
  try {
    const rows = await (tx ? query(tx) : outbox.transaction(query));
    return String(rows[0]?.result);
  } catch (error) {
    throw translate(error, outbox.schema);
  }
}

// `instanceof` would miss an outbox from the package's other module format.
function requireOutbox(outbox: { enqueue?: unknown } | undefined): void {
  if (typeof outbox?.enqueue !== "function") throw new TypeError("the first argument must be the outbox that createOutbox returned");
}

function decode(stored: StoredMessage): EnqueuedMessage {
  const isBase64 = stored.headers.content_transfer_encoding === "base64";
  const body = Buffer.from(stored.payload, isBase64 ? "base64" : "utf8");
  const availableAt = stored.availableAt === null ? null : new Date(stored.availableAt);
  return { ...stored, payload: isBase64 ? body : parsed(stored.payload), body, availableAt };
}

function parsed(payload: string): unknown {
  try {
    return JSON.parse(payload);
  } catch {
    return payload;
  }
}
