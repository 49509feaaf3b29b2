// The `tx` that the application gets: the library's own object behind a proxy, which ties it to one scope.
// Postgres can't know which transaction a caller meant, and libraries reuse their objects and connections.

import { notInTransaction } from "../errors.js";
import { innermost, runWithin, SCOPE, scopesAround } from "./lookup.js";
import { guardBuilder, runStatement } from "./own-statements.js";
import { intercept, type Method } from "./proxy.js";
import type { Scope, Transaction } from "./scope.js";
import type { Library, Role } from "./traits.js";

/** Runs the application's work with a handle for the scope. */
export function enter<Tx, T>(library: Library<Tx>, scope: Scope, around: Scope[], work: (tx: Tx) => T | Promise<T>): Promise<T> {
  // An application's own adapter may rely on the object's identity, so it gets no proxy.
  const tx = (library.traits ? handleFor(library, scope, scope.tx as object) : scope.tx) as Tx;
  return scope.perform(() =>
    runWithin(around, scope, async () => {
      const result = work(tx);
      // postgres.js lets the work return an array of queries, which run only when they are awaited.
      return Array.isArray(result) ? (Promise.all(result) as Promise<T>) : result;
    }),
  );
}

function handleFor<Tx>(library: Library<Tx>, scope: Scope, object: object): object {
  const onCall = (name: string, method: Method, args: unknown[]) => {
    switch (roleOf(library, name)) {
      case "savepoint":
        return openSavepoint(library, scope, method, args);
      case "query":
        return runStatement(scope, method, args);
      case "builder":
        return guardBuilder(scope, method(...args));
      case "part":
        return handleFor(library, scope, method(...args) as object);
      case "commit":
        return scope.commitByHand(() => method(...args));
      case "rollback":
        scope.noteRollbackByHand();
        return method(...args);
      default: {
        const result = method(...args);
        const isOtherObject = typeof result === "object" && result !== null && result !== object && !("then" in result);
        return isOtherObject && library.inTransaction(result as Tx) ? handleFor(library, scope, result) : result;
      }
    }
  };
  return intercept(object, onCall, (name) => {
    scope.transaction.uses++;
    return name === SCOPE ? scope : undefined;
  });
}

function roleOf<Tx>(library: Library<Tx>, name: string): Role | undefined {
  const roles = library.traits?.roles ?? {};
  return (Object.keys(roles) as Role[]).find((role) => roles[role]?.includes(name));
}

function openSavepoint<Tx>(library: Library<Tx>, scope: Scope, method: Method, args: unknown[]): unknown {
  const outer = innermost(scope).live;
  if (!outer) return Promise.reject(notInTransaction());
  const place = args.findIndex((argument) => typeof argument === "function");
  if (place < 0) return method(...args);

  const work = (tx: Tx) => {
    const result = (args[place] as Method)(tx) as Partial<PromiseLike<unknown>> | undefined;
    // In knex, a callback that returns no promise commits by hand later.
    return library.traits?.roles?.commit && !result?.then ? new Promise(() => {}) : result;
  };
  const around = scopesAround();
  return outer.nest(async (savepoint) => {
    const release = library.traits?.rollsBackIfSavepointFails ? holdQueries(scope.transaction) : undefined;
    const callback = (tx: Tx) => {
      release?.();
      savepoint.tx = tx;
      return enter(library, savepoint, around, work);
    };
    try {
      return await method(...args.with(place, callback));
    } catch (error) {
      if (release && savepoint.tx === undefined) {
        scope.root.abort(error);
        release();
      }
      throw error;
    }
  });
}

/** Returns a function that lets the queries go on. */
function holdQueries(transaction: Transaction): () => void {
  let release: () => void;
  transaction.riskySavepoint = new Promise((resolve) => {
    release = resolve;
  });
  return () => {
    transaction.riskySavepoint = undefined;
    release();
  };
}
