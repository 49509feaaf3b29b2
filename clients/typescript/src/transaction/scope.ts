// The life of a transaction or savepoint: whether it still takes calls, and what it must wait for before it ends.

import { isClientTimeout, isConnectionLost } from "../database-errors.js";
import { NotInTransactionError, OutboxError } from "../errors.js";
import { Call, watchUnhandled } from "./forgotten-calls.js";
import type { Role, StatementTraits } from "./roles.js";

/** A transaction gives up after this many checks, if work that nobody awaits has used it during each. */
const MOST_CHECKS = 100;

/** With a framework, how long the work that a rollback has left behind is refused, from its first attempt. */
const REFUSAL_MS = 60_000;

export type BegunBy = "package" | "test" | "application";

/** Checks what an inbox's handler does in its scope. The checks throw. */
export interface Rules {
  readonly scope: Scope;
  readonly delivery: { hasEnded: boolean };
  checkSql(sql: string): void;
  /** Wraps the call of a method on the handle of `scope`. */
  checkCall(scope: Scope, name: string, args: unknown[], call: () => unknown): unknown;
  followModel(model: object): object;
}

/** What a transaction shares with its savepoints. */
export class Transaction {
  /** Postgres's id of the transaction, once it is known. */
  id: string | undefined;
  /** A call has found the transaction without an id. Later calls then ask for it too, so that they don't overtake that call. */
  lackedId = false;
  /** The package began it, and has seen no SQL that could end it. */
  isKnownOpen = false;
  /** The library has given up the connection. */
  hasEnded = false;
  /** One of its statements has found the connection closed. */
  hasLostConnection = false;
  /** To be called after the commit. */
  readonly wakes = new Set<() => void>();
  /** To be called at the end, whatever the outcome. */
  readonly cleanUps: (() => void)[] = [];
  /** Grows with every use of one of its handles. */
  uses = 0;
  /** The error of the last call that failed in the database. */
  lastFailure: unknown;
  /** Rejects the caller's promise now. The rollback follows in the background. */
  giveUp: ((error: unknown) => void) | undefined;
  /** Resolves once the package knows whether it has committed. */
  outcome: Promise<void> | undefined;
  /** The rules of its latest handler. A test's transaction can have several, one after the other. */
  rules: Rules | undefined;

  constructor(
    readonly library: { db: unknown; traits?: StatementTraits & { watch?: unknown } },
    readonly begunBy: BegunBy,
  ) {}

  get activeRules(): Rules | undefined {
    return this.rules?.scope.state === "open" ? this.rules : undefined;
  }

  /** The error for a late statement of the application's. */
  refusal(): NotInTransactionError {
    const code = this.library.traits?.codeWhenEnded;
    return Object.assign(new NotInTransactionError(), code && { code });
  }

  roleOf(method: string): Role | undefined {
    const roles = this.library.traits?.roles ?? {};
    return (Object.keys(roles) as Role[]).find((role) => roles[role]?.includes(method));
  }

  /** Notes a statement that the library has reported. The package's own checks and the COMMIT are no use of the transaction. */
  observe(sql: string): void {
    this.activeRules?.checkSql(sql);
    this.isKnownOpen &&= !mayEnd(sql);
    if (!/^COMMIT|^CLOSE outbox_inbox|pg_current_xact_id|pg_xact_status|outbox_client_probe/.test(sql)) this.uses++;
  }
}

/** Takes a string, the parts of a template, or a library's object for raw SQL. A wrong "yes" only costs a statement. */
export function mayEnd(statement: unknown): boolean {
  if (typeof statement === "string") return /(^|;|\*\/)[ \t]*(commit|rollback|abort|end|prepare)\b/im.test(statement);
  if (Array.isArray(statement)) return statement.some(mayEnd);
  const { text, sql, queryChunks, value, ast } = Object(statement);
  return statement != null && mayEnd(text ?? sql ?? queryChunks ?? value ?? ast?.parts);
}

export class Scope {
  /** The library's object for this transaction or savepoint. */
  tx: unknown;
  /** A scope is "kept" once its work has succeeded. */
  state: "open" | "kept" | "undone" = "open";
  /** The work has called its library's `rollback`, and may go on with the outer handle. */
  isRolledBackByHand = false;
  /** Asks Postgres whether the work can be committed. A savepoint needs no check, because its RELEASE would fail. */
  check: (() => Promise<void>) | undefined;
  /** The transaction's count of uses when the work ended. */
  usesByWork = 0;
  /** It is the scope of `withRollback`, or a savepoint in that which doesn't stand for a transaction. */
  isInTest: boolean;
  /** Called when all work has ended. If one returns an error, the scope rolls back. */
  readonly objections: (() => Error | undefined)[] = [];
  /** The outbox's calls that are running or have failed. */
  readonly #calls = new Set<Call<unknown>>();
  /** The statements that are running, those of calls too. These promises never reject. */
  readonly #statements = new Set<Promise<unknown>>();
  #isWorking = false;
  #firstRefusal: number | undefined;
  #finishing: Promise<unknown> | undefined;
  #fault: { error: unknown } | undefined;
  /** The error with which the work ended. It may come from another service than the database. */
  #workError: unknown;
  #interrupt: ((error: unknown) => void) | undefined;
  /** The savepoint that is open in this scope. */
  #savepoint: Scope | undefined;
  /** Resolves when all savepoints of this scope have ended. It is undefined if they have. */
  savepoints: Promise<void> | undefined;
  /** The outer scopes that ran a statement while this savepoint was open. A rollback undoes those statements too. */
  readonly #bystanders = new Set<Scope>();

  constructor(
    readonly transaction: Transaction,
    readonly parent?: Scope,
  ) {
    this.isInTest = parent?.isInTest ?? false;
  }

  /** The scope that takes this one's calls now, if any. The work of a released savepoint goes on in its parent. */
  get live(): Scope | undefined {
    if (this.state === "undone") return undefined;
    const outer = this.parent?.live;
    if (this.parent && !outer) return undefined;
    return this.state === "open" ? this : outer;
  }

  /** It was rolled back under its work, which is still running. */
  get isAbandoned(): boolean {
    return this.#isWorking && this.state === "undone" && !this.isRolledBackByHand;
  }

  /** Its work has returned, and has left nothing running. So the commit no longer waits for the application. */
  get isDone(): boolean {
    return !this.#isWorking && this.state !== "undone" && this.#pending().length === 0;
  }

  /**
   * After a rollback, a slower branch must not commit. But a timer or listener that the work created has the same async context for life,
   * so the refusals end. They are timed from the first one, because a branch may come late, as after Lambda has frozen the process.
   */
  refusesLateWork(): boolean {
    if (this.state !== "undone" || this.#isWorking || this.isInTest) return false;
    this.#firstRefusal ??= performance.now();
    return performance.now() - this.#firstRefusal < REFUSAL_MS;
  }

  get root(): Scope {
    return this.parent?.root ?? this;
  }

  isWithin(other: Scope): boolean {
    return this === other || this.parent?.isWithin(other) === true;
  }

  /** Makes the scope roll back at its end, even if the application catches the error. Returns the error, for throwing. */
  fail(error: unknown): unknown {
    const scope = this.live;
    if (scope) scope.#fault ??= { error };
    return error;
  }

  /** After a client's timeout, nobody knows whether the statement runs, and Postgres has not aborted the transaction. */
  noteError(error: unknown): void {
    if (isClientTimeout(error)) this.fail(error);
    this.#abortIfConnectionLost(error);
  }

  /** postgres.js 3 would accept another statement for the lost connection, and later confuse its answer with another request's. */
  #abortIfConnectionLost(error: unknown): void {
    if (!isConnectionLost(error)) return;
    this.transaction.hasLostConnection = true;
    if (!this.transaction.library.traits?.queuesStatements) this.root.abort(error);
  }

  noteStatement(running?: Promise<unknown>): void {
    this.transaction.uses++;
    for (let inner = this.#savepoint; inner && !inner.isRolledBackByHand; inner = inner.#savepoint) inner.#bystanders.add(this);
    if (!running) return;
    const onEnd = () => this.#statements.delete(ended);
    const ended: Promise<unknown> = running.then(onEnd, (error) => onEnd() && this.noteError(error));
    this.#statements.add(ended);
  }

  /** Notes one of the outbox's calls, which has just started. */
  track<T>(call: Promise<T>): Promise<T> {
    this.#failIfUnhandled(call);
    this.noteStatement(call);
    return new Call(call, this.#calls);
  }

  /** If nobody handles its error, the application doesn't know that a part of its work is missing. */
  #failIfUnhandled(part: Promise<unknown>): void {
    part.catch((error) => this.live && this.transaction.cleanUps.push(watchUnhandled(error, () => this.fail(error))));
  }

  /** Runs the scope's work. Afterwards none of its statements or savepoints is running, so the library can commit or roll back. */
  async perform<T>(work: () => Promise<T>): Promise<T> {
    try {
      if (!this.live) throw new NotInTransactionError();
      return await new Promise<T>((resolve, reject) => {
        this.#interrupt = reject;
        this.#isWorking = true;
        const working = work();
        const onEnd = () => (this.#isWorking = false);
        working.then(onEnd, onEnd);
        working.then((result) => this.finish().then(() => resolve(result))).catch(reject);
      });
    } catch (error) {
      this.#workError = error;
      this.undo();
      await Promise.all([this.savepoints, ...this.#statements]);
      throw error;
    }
  }

  /** Waits for whatever the work didn't await, and throws if the scope must not be kept. */
  finish(): Promise<unknown> {
    this.#finishing ??= this.#finish();
    return this.#finishing;
  }

  commitByHand(commit: () => unknown): Promise<unknown> {
    this.#finishing = this.finish().then(commit);
    return this.#finishing;
  }

  noteRollbackByHand(): void {
    if (this.state !== "open") return;
    this.isRolledBackByHand = true;
    this.undo();
  }

  async #finish(): Promise<void> {
    this.usesByWork = this.transaction.uses;
    let wasInUse = false;
    for (let checks = 0; this.state === "open"; checks++) {
      if (checks === MOST_CHECKS) throw new OutboxError("the transaction is still in use after its work has ended: add the missing await");
      const uses = this.transaction.uses;
      for (let pending = this.#pending(); pending.length > 0; pending = this.#pending()) await Promise.all(pending);

      if (this.check && this.live && !this.#fault) await this.check();
      if (this.#fault) throw this.#fault.error;
      // A check can overtake a statement that has only just started, so every use is followed by two checks.
      const isInUse = this.transaction.uses !== uses;
      if (this.state === "open" && !isInUse && !wasInUse) this.#keep();
      wasInUse = isInUse;
    }
  }

  #keep(): void {
    for (const objection of this.objections) {
      const error = objection();
      if (error) throw error;
    }
    this.state = "kept";
  }

  /** The calls that are running or have failed unnoticed, the running statements, and the savepoints. */
  #pending(): Promise<unknown>[] {
    const calls = [...this.#calls].filter((call) => call.running || !call.isAwaited);
    return [...calls.map((call) => call.result), ...this.#statements, ...(this.savepoints ? [this.savepoints] : [])];
  }

  /** Refuses further calls. An open savepoint ends at once, or its RELEASE would later reach the connection's next user. */
  undo(reason?: unknown): void {
    this.state = "undone";
    this.#savepoint?.abort(reason ?? new NotInTransactionError());
  }

  /** Rolls back without waiting for the work. */
  abort(error: unknown): void {
    this.undo(error);
    this.#interrupt?.(error);
  }

  /** Runs a savepoint after the earlier ones. Postgres keeps savepoints on a stack, so two at once would undo each other's work. */
  nest<T>(run: (savepoint: Scope) => PromiseLike<T>): Promise<T> {
    this.transaction.uses++;
    const result = this.#runSavepoint(this.savepoints, run);
    this.#failIfUnhandled(result);
    const ended = Promise.allSettled([result]).then(() => {
      if (this.savepoints === ended) this.savepoints = undefined;
    });
    this.savepoints = ended;
    return ended.then(() => result);
  }

  async #runSavepoint<T>(earlier: Promise<void> | undefined, run: (savepoint: Scope) => PromiseLike<T>): Promise<T> {
    if (earlier) await earlier;
    const runningCalls = () => [...this.#calls].flatMap((call) => call.running ?? []);
    while (runningCalls().length > 0) await Promise.all(runningCalls());
    if (!this.live) throw new NotInTransactionError();
    const savepoint = new Scope(this.transaction, this);
    this.#savepoint = savepoint;
    // The savepoint can't wait for a running statement, because that statement's own hook may have opened it.
    for (let outer = savepoint.parent; outer; outer = outer.parent) if (outer.#statements.size > 0) savepoint.#bystanders.add(outer);
    try {
      return await new Promise<T>((resolve, reject) => {
        this.transaction.cleanUps.push(() => reject(new NotInTransactionError()));
        run(savepoint).then(resolve, reject);
      });
    } catch (error) {
      // Besides the work, the library's SAVEPOINT or RELEASE can fail, or else its ROLLBACK TO.
      if (savepoint.state !== "undone") this.noteError(error);
      else if (error !== savepoint.#workError) this.#abortIfConnectionLost(error);
      savepoint.undo();
      throw error;
    } finally {
      this.#savepoint = undefined;
      for (const bystander of savepoint.state === "undone" ? savepoint.#bystanders : []) {
        bystander.fail(new OutboxError("a savepoint's rollback also undid work that ran beside it: await the savepoint before other work"));
      }
    }
  }

  /** Ends a transaction's outermost scope. */
  close(): void {
    if (this.state === "open") this.undo();
    this.transaction.hasEnded = true;
    for (const cleanUp of this.transaction.cleanUps.splice(0)) cleanUp();
  }
}
