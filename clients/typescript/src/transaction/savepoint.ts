// Runs work in a savepoint of a transaction that is already open.

import { NotInTransactionError, OutboxError } from "../errors.js";
import { STATEMENTS } from "../generated/statements.js";
import { queryText } from "../result.js";
import { locate, OTHER_TRANSACTION } from "./call.js";
import { enter } from "./handle.js";
import { runningHandler } from "./handler-rules.js";
import { scopesAround } from "./lookup.js";
import { Scope, Transaction } from "./scope.js";
import type { Library, Work } from "./traits.js";

/** The application's transactions that have a savepoint of ours. One object can stand for many of them, so the id is a key too. */
const joined = new WeakMap<object, Map<string, Scope>>();

/** Runs the work in a savepoint of `tx`, whoever began that transaction. */
export function nestIn<Tx, T>(library: Library<Tx>, given: Tx, work: Work<Tx, T>): Promise<T> {
  const { scope, tx, refusal } = locate(library, given);
  if (refusal) throw refusal;
  return scope ? inSavepoint(library, scope, work) : join(library, tx, work);
}

/** Undoes only this work if it fails. */
export function inSavepoint<Tx, T>(library: Library<Tx>, scope: Scope, work: Work<Tx, T>): Promise<T> {
  const outer = scope.live;
  if (!outer) throw new NotInTransactionError();
  const handler = outer.transaction.begunBy === "application" && runningHandler(library);
  if (handler && handler.transaction.id !== outer.transaction.id) throw handler.fail(new NotInTransactionError(OTHER_TRANSACTION));
  const around = scopesAround();
  return outer.nest(async (savepoint) => {
    savepoint.isInTest = false;
    const body = (tx: Tx) => enter(library, savepoint, tx, around, work);
    const result = await (library.traits?.savepoint?.(outer.tx as Tx, body) ?? inSqlSavepoint(library, outer, savepoint, body));
    if (savepoint.state !== "kept") throw new OutboxError("the savepoint was rolled back before its work had ended");
    return result;
  });
}

async function inSqlSavepoint<Tx, T>(library: Library<Tx>, outer: Scope, savepoint: Scope, body: Work<Tx, T>): Promise<T> {
  const run = (sql: string) => library.query(outer.tx as Tx, sql, []);
  const release = () => run("RELEASE SAVEPOINT outbox_client");
  await run("SAVEPOINT outbox_client");
  try {
    const result = await body(outer.tx as Tx);
    await release();
    return result;
  } catch (error) {
    savepoint.undo();
    const undoing = run("ROLLBACK TO SAVEPOINT outbox_client").then(release);
    await undoing.catch((failure) => {
      outer.fail(failure);
      outer.noteError(failure);
    });
    throw error;
  }
}

/** The same, in a transaction that the package didn't begin. */
export async function join<Tx, T>(library: Library<Tx>, tx: Tx, work: Work<Tx, T>): Promise<T> {
  const id = await queryText(library, tx, STATEMENTS.assign_id);
  const byId = joined.get(Object(tx)) ?? new Map<string, Scope>();
  const scope = byId.get(id) ?? new Scope(new Transaction(library, "application"));
  joined.set(Object(tx), byId.set(id, scope));
  scope.tx = tx;
  scope.transaction.id = id;
  library.traits?.watch?.(tx, scope);
  try {
    return await inSavepoint(library, scope, work);
  } finally {
    if (!scope.savepoints) {
      scope.close();
      byId.delete(id);
    }
  }
}
