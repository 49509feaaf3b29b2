// `outbox.transaction` inside a transaction that is already open: a test's, a framework's, or the one that the outbox was created on.

import { notInTransaction } from "../errors.js";
import { assignId } from "./confirm.js";
import { enter } from "./handle.js";
import { scopesAround } from "./lookup.js";
import { Scope, Transaction } from "./scope.js";
import type { Library } from "./traits.js";

type Work<Tx, T> = (tx: Tx) => Promise<T>;

/** The application's transactions that have a savepoint of ours. One object can stand for many of them, so the id is a key too. */
const joined = new WeakMap<object, Map<string, Scope>>();

/** Undoes only this work if it fails. */
export function inSavepoint<Tx, T>(library: Library<Tx>, scope: Scope, work: Work<Tx, T>): Promise<T> {
  const outer = scope.live;
  if (!outer) throw notInTransaction();
  const around = scopesAround();
  const run = (sql: string) => library.query(outer.tx as Tx, sql, []);
  return outer.nest(async (savepoint) => {
    savepoint.tx = outer.tx;
    await run("SAVEPOINT outbox_client");
    try {
      const result = await enter(library, savepoint, around, work);
      await run("RELEASE SAVEPOINT outbox_client");
      return result;
    } catch (error) {
      savepoint.undo();
      try {
        await run("ROLLBACK TO SAVEPOINT outbox_client");
        await run("RELEASE SAVEPOINT outbox_client");
      } catch (failure) {
        outer.fail(failure);
      }
      throw error;
    }
  });
}

/** The same, in a transaction that the package didn't begin. */
export async function join<Tx, T>(library: Library<Tx>, tx: Tx, work: Work<Tx, T>): Promise<T> {
  const id = await assignId(library, tx);
  const byId = joined.get(Object(tx)) ?? new Map<string, Scope>();
  const scope = byId.get(id) ?? new Scope(new Transaction(library.db, "application"));
  joined.set(Object(tx), byId.set(id, scope));
  scope.tx = tx;
  scope.transaction.id = id;
  try {
    return await inSavepoint(library, scope, work);
  } finally {
    if (!scope.hasSavepoints) {
      scope.close();
      byId.delete(id);
    }
  }
}
