// Reads and resets a test's outbox.

import { parsePayload } from "../consumer/json.js";
import { translate } from "../database-errors.js";
import { NotInTransactionError, SetupError } from "../errors.js";
import { STATEMENTS } from "../generated/statements.js";
import type { PayloadIn, TypeIn } from "../message.js";
import type { Outbox } from "../outbox.js";
import { queryText } from "../result.js";
import { render } from "../schema-name.js";
import { transact } from "../transaction/begin.js";
import { scopeOf, scopesOn } from "../transaction/lookup.js";
import type { Library } from "../transaction/traits.js";
import type { AsJson, EnqueuedMessage } from "./enqueued-message.js";
import { type Filter, matcher } from "./filter.js";

type StoredMessage = Omit<EnqueuedMessage, "payload" | "body" | "availableAt"> & { payload: string; availableAt: string | null };

/**
 * Lists the matching messages, oldest first, whether they have been sent or not. With `tx` or inside a transaction, it
 * includes that transaction's.
 *
 * A login that has only `outbox_producer` must pass `tx`, and sees only that transaction's messages.
 */
export async function enqueued<Tx, Options, Events = unknown, Type extends TypeIn<Events> = TypeIn<Events>>(
  outbox: Outbox<Tx, Options, Events>,
  filter: Filter<Events, Type> = {},
  tx?: Tx,
): Promise<EnqueuedMessage<AsJson<PayloadIn<Events, Type>>>[]> {
  const matches = matcher(filter);
  requireOutbox(outbox);
  const open = tx ?? transactionAround(outbox.adapter);
  const mayRead = (await run(outbox, STATEMENTS.may_read, open)) === "true";
  if (!mayRead && !(open && (scopeOf(open) || outbox.adapter.inTransaction(open)))) {
    throw new SetupError("this login can't read committed messages: test as the schema's owner, or pass the open transaction");
  }
  const rows = mayRead ? "outbox.message" : "outbox.enqueued_in_transaction()";
  const stored: StoredMessage[] = JSON.parse(await run(outbox, STATEMENTS.enqueued.replace(":rows", rows), open));
  return stored.map(decode).filter(matches) as EnqueuedMessage<AsJson<PayloadIn<Events, Type>>>[];
}

/** Another transaction would not see this one's messages, so `assertNotEnqueued` would always pass. */
function transactionAround<Tx>(library: Library<Tx>): Tx | undefined {
  const ofFramework = library.traits?.framework?.()?.current;
  if (ofFramework && library.inTransaction(ofFramework)) return ofFramework;
  return scopesOn(library).at(-1)?.live?.tx as Tx | undefined;
}

/** Deletes all messages, inbox rows and records of failures. It needs the schema's owner. Use it only on a test database. */
export async function clear<Tx, Options, Events = unknown>(outbox: Outbox<Tx, Options, Events>, tx?: Tx): Promise<void> {
  requireOutbox(outbox);
  await run(outbox, STATEMENTS.clear, tx ?? transactionAround(outbox.adapter));
}

/** Runs a test in a transaction, and always rolls it back. `outbox.transaction` and `Inbox` make savepoints in it. */
export async function withRollback<Tx, Options, Events = unknown>(
  outbox: Outbox<Tx, Options, Events>,
  test: (tx: Tx) => Promise<unknown>,
): Promise<void> {
  requireOutbox(outbox);
  const rollback = new Error("rolled back at the end of the test");
  await transact(outbox.adapter, "test", async (tx) => {
    const scope = scopeOf(tx);
    if (scope) scope.isInTest = true;
    await test(tx);
    await scope?.finish(); // A failed call that lacks an await fails the test.
    throw rollback;
  }).catch((error) => {
    if (error !== rollback) throw error;
  });
}

/** Runs a statement in the given transaction or else in a new one. */
async function run<Tx, Options, Events = unknown>(outbox: Outbox<Tx, Options, Events>, sql: string, tx: Tx | undefined): Promise<string> {
  // After the end of its transaction, a producer's login would see no messages at all.
  if (tx && scopeOf(tx) && !scopeOf(tx)?.live) throw new NotInTransactionError();
  const query = (open: Tx) => queryText(outbox.adapter, open, render(sql, outbox.schema));
  return (tx ? query(tx) : outbox.transaction(query)).catch((error) => {
    throw translate(error, outbox.schema);
  });
}

// `instanceof` would miss an outbox from the package's other module format.
function requireOutbox(outbox: { enqueue?: unknown } | undefined): void {
  if (typeof outbox?.enqueue !== "function") throw new TypeError("the first argument must be the outbox that createOutbox returned");
}

function decode(stored: StoredMessage): EnqueuedMessage {
  const isBase64 = stored.headers.content_transfer_encoding === "base64";
  const body = Buffer.from(stored.payload, isBase64 ? "base64" : "utf8");
  const availableAt = stored.availableAt === null ? null : new Date(stored.availableAt);
  const parsed = isBase64 ? body : parsePayload(stored.payload);
  return { ...stored, payload: parsed === undefined ? stored.payload : parsed, body, availableAt };
}
