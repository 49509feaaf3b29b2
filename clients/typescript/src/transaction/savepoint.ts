// `outbox.transaction` inside a transaction that is already open: a test's, a framework's, or the one that the outbox was created on.

import { NotInTransactionError } from "../errors.js";
import { STATEMENTS } from "../generated/statements.js";
import { queryText } from "../result.js";
import { enter } from "./handle.js";
import { scopesAround } from "./lookup.js";
import { Scope, Transaction } from "./scope.js";
import type { Library, Work } from "./traits.js";

/** The application's transactions that have a savepoint of ours. One object can stand for many of them, so the id is a key too. */
const joined = new WeakMap<object, Map<string, Scope>>();

/** Undoes only this work if it fails. */
export function inSavepoint<Tx, T>(library: Library<Tx>, scope: Scope, work: Work<Tx, T>): Promise<T> {
  const outer = scope.live;
  if (!outer) throw new NotInTransactionError();
  const around = scopesAround();
  const run = (sql: string) => library.query(outer.tx as Tx, sql, []);
  const release = () => run("RELEASE SAVEPOINT outbox_client");
  return outer.nest(async (savepoint) => {
    await run("SAVEPOINT outbox_client");
    try {
      const result = await enter(library, savepoint, outer.tx as Tx, around, work);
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
  });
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
