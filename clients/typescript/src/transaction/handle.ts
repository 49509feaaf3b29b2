// The `tx` that the application gets: the library's own object behind a proxy, which ties it to one scope.
// Postgres can't know which transaction a caller meant, and libraries reuse their objects and connections.

import { notInTransaction } from "../errors.js";
import { innermost, runWithin, SCOPE, scopesAround } from "./lookup.js";
import type { Scope, Transaction } from "./scope.js";
import type { Library } from "./traits.js";

type Method = (...args: unknown[]) => unknown;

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
  const invoke = (name: string, method: Method, args: unknown[]): unknown => {
    const result = callMethod(library, scope, name, (...given) => Reflect.apply(method, object, given), args);
    if (result === object) return handle;
    const isDerived = typeof result === "object" && result !== null && !("then" in result) && library.inTransaction(result as Tx);
    return isDerived ? handleFor(library, scope, result) : result;
  };
  const handle: object = new Proxy(object, {
    get(_, name) {
      if (name === SCOPE) return scope;
      scope.transaction.uses++;
      const value = Reflect.get(object, name);
      if (typeof value !== "function" || name === "constructor") return value;
      return new Proxy(value, { apply: (method, _this, args) => invoke(String(name), method, args) });
    },
    set: (_, name, value) => Reflect.set(object, name, value),
    apply(_, _this, args) {
      scope.transaction.uses++;
      return invoke("()", object as Method, args);
    },
  });
  return handle;
}

function callMethod<Tx>(library: Library<Tx>, scope: Scope, name: string, method: Method, args: unknown[]): unknown {
  const role = library.traits?.roles?.[name];
  switch (role) {
    case "savepoint":
      return openSavepoint(library, scope, method, args);
    case "query":
    case "builder": {
      // A late call is refused, so the data that belongs to it must be refused too.
      const live = innermost(scope).live;
      if (!live && role === "builder") throw notInTransaction();
      if (!live) return refuseQuery(scope.tx, args.at(-1));
      const { riskySavepoint } = scope.transaction;
      if (riskySavepoint) return riskySavepoint.then(() => callMethod(library, scope, name, method, args));
      live.noteStatement();
      return method(...args);
    }
    case "commit":
      return scope.finish().then(() => method(...args));
    case "rollback":
      if (scope.state === "open") scope.undo();
      return method(...args);
    default:
      return method(...args);
  }
}

function refuseQuery(tx: unknown, lastArgument: unknown): Promise<never> {
  const refusal = Promise.reject(notInTransaction());
  // pg takes a callback.
  if (typeof lastArgument === "function") refusal.catch(lastArgument as Method);
  // In postgres.js, whose transaction is a function, the query may be a fragment that nobody awaits.
  if (typeof tx === "function") refusal.catch(() => {});
  return refusal;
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
