// Lets Postgres confirm that a call runs in its transaction, and that the transaction has committed.
//
// It all rests on the transaction's id. A marker made with SET would pin the session in RDS Proxy. The id is read at the first call and
// not at BEGIN, because SET TRANSACTION fails after any query.

import { notInTransaction, OutboxError } from "../errors.js";
import { STATEMENTS } from "../generated/statements.js";
import { queryText, UnreadableResultError } from "../result.js";
import type { Statement } from "../statements.js";
import { deadline, until } from "../timer.js";
import type { Library } from "./traits.js";

/** How long the check after a commit waits for a connection and an answer. */
const STATUS_TIMEOUT_MS = 1000;
const ELSEWHERE = "elsewhere";

export interface Identity {
  /** Postgres's id of the transaction, once it is known. */
  id?: string;
  /** A call has found the transaction without an id. Later calls then ask for it too, so that they don't overtake that call. */
  lackedId?: boolean;
}

export function assignId<Tx>(library: Library<Tx>, tx: Tx): Promise<string> {
  return queryText(library, tx, STATEMENTS.assign_id);
}

/** Runs a call's statement in this transaction. In any other, or outside a transaction, it throws and changes nothing. */
export async function runInTransaction<Tx>(library: Library<Tx>, tx: Tx, identity: Identity, call: Statement): Promise<string> {
  const sql = STATEMENTS.guard.replace(":id", () => `$${call.values.length + 1}`).replace(":call", () => call.sql);
  const runIn = (id: string | null) => queryText(library, tx, sql, [...call.values, id]);

  const answer = await (identity.id === undefined ? runFirstCall(library, tx, identity, runIn) : runIn(identity.id));
  if (answer === ELSEWHERE) throw notInTransaction();
  const [result = "", id] = answer.split(" ");
  identity.id ??= id;
  if (!call.expected.test(result)) throw new UnreadableResultError();
  return result;
}

/**
 * The call starts at once. If it waited for the id, the application's next statement could overtake it, even a rollback.
 * A transaction has no id until it writes. So the call follows a statement that assigns one, or else gets a second try.
 */
async function runFirstCall<Tx>(library: Library<Tx>, tx: Tx, identity: Identity, runIn: (id: string | null) => Promise<string>) {
  if (!identity.lackedId) {
    const assigning = library.traits?.queuesStatements ? assignId(library, tx) : undefined;
    const calling = runIn(null);
    await Promise.allSettled([assigning, calling]);
    await assigning;
    if ((await calling) !== ELSEWHERE) return calling;
    identity.lackedId = true;
  }
  return runIn(await assignId(library, tx));
}

/** Before a commit: throws if Postgres has aborted the transaction, or if the application has rolled it back with SQL. */
export async function confirmCanCommit<Tx>(library: Library<Tx>, tx: Tx, identity: Identity): Promise<void> {
  const current = await queryText(library, tx, STATEMENTS.current_id);
  if (current !== "none") identity.id ??= current;
  if (identity.id === undefined) {
    await library.query(tx, "SAVEPOINT outbox_client_probe", []); // Fails outside a transaction.
  } else if (identity.id !== current && (await queryText(library, tx, STATEMENTS.status, [identity.id])) !== "committed") {
    throw new OutboxError("the transaction was rolled back before its work had ended");
  }
}

/**
 * After a commit: throws if Postgres rolled back instead. A statement that nobody awaits can fail just before the COMMIT.
 * Without an answer, the check before the commit stands. Otherwise a closing or busy pool would make real commits look failed.
 */
export async function confirmCommitted<Tx>(library: Library<Tx>, { id }: Identity): Promise<void> {
  if (id === undefined || !library.traits?.hidesRollback) return;
  const status = until(deadline(STATUS_TIMEOUT_MS), queryText(library, library.db as Tx, STATEMENTS.status, [id]));
  if ((await status.catch(() => "unknown")) === "aborted") {
    throw new OutboxError("the transaction was rolled back, because a statement failed after its work had ended: add the missing await");
  }
}
