// The stricter rules for an inbox's handler. A broken rule fails the message, even if the handler catches the error.
//
// - It must not end its transaction. Postgres refuses its COMMIT anyway, but its later writes would commit by themselves.
// - It must run each write that it builds. Most libraries send nothing without an await, and the message would have no effect.
// - It must not use the outbox in another transaction. That one would commit at each delivery.

import { OutboxError } from "../errors.js";
import { scopesOn } from "./lookup.js";
import { isPlainPromise } from "./own-statements.js";
import { intercept, type Method } from "./proxy.js";
import type { Rules, Scope } from "./scope.js";
import { endsTransaction, isWriting, sqlOf } from "./sql-text.js";
import type { Library } from "./traits.js";

const MUST_NOT_END = "a handler must not end its transaction: return to commit, throw to roll back, or use a savepoint";
const NEVER_RAN = "the handler built a write but never ran it: add the missing await or execute(), or build it only if it is needed";

const WRITING_METHOD = /^(create(Many|All|$)|insert|upsert|update|delete|del$|softDelete|restore|truncate|merge|(in|de)crement|\$?execute)/;
const RUNNING_METHOD = /^(then$|catch|finally|execute|prepare|forEach|cursor|stream|asCallback|requestTransaction)/;

/** A lazy query, with all builders that are derived from it. */
interface Query {
  sql: string;
  isWrite: boolean;
  hasRun: boolean;
}

export class HandlerRules implements Rules {
  readonly #unusedWrites = new Set<Query>();

  constructor(
    readonly scope: Scope,
    readonly delivery: Rules["delivery"],
  ) {
    scope.objections.push(() => (this.#unusedWrites.size > 0 ? new OutboxError(NEVER_RAN) : undefined));
  }

  checkSql(sql: string): void {
    if (endsTransaction(sql)) this.#refuse();
  }

  checkCall(scope: Scope, name: string, args: unknown[], call: () => unknown): unknown {
    const role = scope.transaction.roleOf(name);
    if (name === "release" || (scope === this.scope && (role === "commit" || role === "rollback"))) this.#refuse();

    // In the libraries that report their SQL, the first argument may be a table or a row.
    const isReported = scope.transaction.library.traits?.watch !== undefined;
    if (role === "query" && !isReported) this.checkSql(sqlOf(args[0]));
    if (role !== "builder" && role !== "lazy") return call();

    const takesSql = isReported ? name === "raw" : !/^(insert|update|delete|merge|file)/.test(name);
    return this.#start(name, takesSql ? sqlOf(args[0]) : "", call());
  }

  followModel(model: object): object {
    return intercept(model, (name, method, args) => {
      const result = method(...args);
      return isLazy(result) ? this.#start(name, "", result) : result;
    });
  }

  #start(method: string, sql: string, builder: unknown): unknown {
    if (typeof builder !== "object" || builder === null || Object.isFrozen(builder) || isPlainPromise(builder)) return builder;
    const query = { sql, isWrite: isWriting(sql) || WRITING_METHOD.test(method), hasRun: false };
    if (isLazy(builder)) this.#noteBuilt(query, method); // Drizzle's `insert(table)` is no statement without its values.
    return this.#follow(query, builder);
  }

  #follow(query: Query, builder: object): object {
    const onCall = (name: string, method: Method, args: unknown[]) => {
      if (RUNNING_METHOD.test(name)) {
        this.checkSql(query.sql); // Until now it could have been a fragment, such as the END of a CASE.
        query.hasRun = true;
        this.#unusedWrites.delete(query);
        return method(...args);
      }

      const next = method(...args);
      if (!isLazy(next) || (query.hasRun && next === builder)) return next;
      const nextQuery = query.hasRun ? { ...query, hasRun: false } : query;
      this.#noteBuilt(nextQuery, name);
      return next === builder ? next : this.#follow(nextQuery, next);
    };

    // Prisma can't embed a query in another, so it must run.
    if ("requestTransaction" in builder) return intercept(builder, onCall);

    // Other libraries read a query's properties to embed it, so that counts as a use.
    // Reading a missing property doesn't: the handler has mistaken the query for its result, or awaited a Kysely builder.
    return intercept(builder, onCall, (name) => {
      if (name in builder) this.#unusedWrites.delete(query);
    });
  }

  #noteBuilt(query: Query, method: string): void {
    query.isWrite ||= WRITING_METHOD.test(method);
    if (query.isWrite) this.#unusedWrites.add(query);
  }

  #refuse(): never {
    throw this.scope.fail(new OutboxError(MUST_NOT_END));
  }
}

/** The scope of the handler that has started the running code, until that handler has returned or its failed delivery has ended. */
export function runningHandler<Tx>(library: Library<Tx>): Scope | undefined {
  const handler = scopesOn(library).find((scope) => scope.transaction.rules?.scope === scope);
  if (!handler || handler.isDone || (handler.transaction.rules?.delivery.hasEnded && !handler.isAbandoned)) return undefined;
  // A framework joins the handler's transaction in production, but never a test's.
  return handler.transaction.begunBy === "test" && library.traits?.framework?.() ? undefined : handler;
}

/** `thenDoNothing` marks a step of Kysely's MERGE. */
function isLazy(value: unknown): value is object {
  if (typeof value !== "object" || value === null || isPlainPromise(value)) return false;
  return "execute" in value || "then" in value || "thenDoNothing" in value;
}
