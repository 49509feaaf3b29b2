// One message in a transaction of its own.
//
//   BEGIN -> receive -> true:  handler -> check -> COMMIT
//                       false: COMMIT, with nothing written

import { types } from "node:util";
import { isSocketBroken, sqlState } from "../database-errors.js";
import { OutboxError } from "../errors.js";
import { STATEMENTS } from "../generated/statements.js";
import type { Statement } from "../statements.js";
import { schedule, sleep } from "../timer.js";
import { transact } from "../transaction/begin.js";
import { call } from "../transaction/call.js";
import { endHandler } from "../transaction/confirm.js";
import { HandlerRules } from "../transaction/handler-rules.js";
import { isDeepMock, liveScopeOn, scopeOf } from "../transaction/lookup.js";
import { inSavepoint } from "../transaction/savepoint.js";
import type { Scope } from "../transaction/scope.js";
import type { Library } from "../transaction/traits.js";
import { isCollision, isConflict, isDisconnected, NoAnswerError, OutOfTimeError, READ_ONLY, ReadOnlyError } from "./failure.js";
import { ignore } from "./handlers.js";
import { asLimits, asTimeout, countDown, type TimeLeft, within } from "./time-limit.js";

/** After a failover, all connections of a pool are stale. The libraries' pools have ten by default. */
const MOST_RECONNECTS = 10;
/** How long to wait for the rollback after the deadline. Lambda may freeze the process once it has the response. */
const ROLLBACK_MS = 100;

/** At most, before each retry of a serialization failure or a deadlock. */
const RETRY_PAUSES_MS = [20, 40, 80, 160];
/** How long a worker waits for the inbox's own statements. */
export const ANSWER_MS = 20_000;
/** How long a worker's duplicate waits for the delivery that has its row. A wait as long as `ANSWER_MS` would look like an outage. */
const CONFLICT_MS = ANSWER_MS / 2;

export type Result = "handled" | "duplicate";

/** What a failure means for a worker. `lost` is a connection under the handler, and `silence` a transaction that never began. */
export type Setback = "failed" | "hung" | "lost" | "outage" | "silence";

/** What a worker adds to a delivery. */
export interface Watch {
  /** It starts again once there is a connection, so that a wait for the pool takes none of the handler's time. */
  timeoutMs: number;
  /** The worker tries the same delivery of SQS again. */
  isRetry?: boolean;
  /** Only then can the handler get a longer limit for locks than the inbox's own statement. */
  maySetConfig?: boolean;
  onHandler?(): void;
}

interface Plan<Tx, Options> {
  library: Library<Tx, Options>;
  schema: string;
  options: Options | undefined;
  /** Binds the statement that records the message, with these time limits. */
  receive(limits?: string[]): Statement;
  timeLeft: TimeLeft;
  /** An earlier message of its batch has reached the database, so no connection is stale from waiting. */
  wasConnected: boolean;
  watch?: Watch | undefined;
}

type Work<Tx> = (tx: Tx) => unknown;

/** The transaction of `withRollback`, if the caller is in one. */
export function testScope<Tx>(library: Library<Tx>): Scope | undefined {
  const scope = openScope(library);
  return scope?.isInTest ? scope : undefined;
}

function openScope<Tx>(library: Library<Tx>): Scope | undefined {
  return liveScopeOn(library) ?? scopeOf(library.db)?.live;
}

/** In an outer transaction, the message would be acknowledged before the commit. */
export function refuseOuterTransaction<Tx>(library: Library<Tx>): void {
  if (!openScope(library) && !library.inTransaction(library.traits?.framework?.()?.current ?? (library.db as Tx))) return;
  throw new OutboxError(
    "the inbox must begin the outermost transaction, but one is open: call it outside your transaction, or in withRollback for a test. " +
      "To handle messages in parallel, use a pool",
  );
}

/** Another connection of the pool may work. */
function isStale(error: unknown): boolean {
  return isDisconnected(error) || isSocketBroken(error);
}

export class Delivery<Tx, Options> {
  /** While this is true, a failure says nothing about the message. */
  isConnecting = false;
  /** Until then, no error can quote the payload. */
  hasCalledHandler = false;
  /** The inbox has finished with it. Until then, a failed handler's slower branches are refused. */
  hasEnded = false;
  readonly #plan: Plan<Tx, Options>;
  #scope: Scope | undefined;
  #isOutOfTime = false;
  #foundReadOnly = false;
  #isInHandler = false;
  #hasHandlerReturned = false;
  #hasHung = false;
  #cancelAlarm = () => {};
  #onAlarm: ((error: Error) => void) | undefined;

  constructor(plan: Plan<Tx, Options>) {
    this.#plan = { ...plan };
  }

  /** Whether the next messages would fail for the same reason. */
  endsBatch(error: unknown): boolean {
    if (!this.#scope || this.#isOutOfTime || this.#scope.transaction.hasLostConnection) return true;
    return this.hasCalledHandler ? isDisconnected(error) : isStale(error);
  }

  setbackOf(error: unknown): Setback {
    if (this.#hasHung) return "hung";
    if (this.hasCalledHandler) return this.endsBatch(error) ? "lost" : "failed";
    if (error instanceof NoAnswerError && !this.#scope) return "silence";
    return this.#scope && isConflict(error) ? "failed" : "outage";
  }

  async run(handler: Work<Tx>): Promise<Result> {
    const { library } = this.#plan;
    const test = testScope(library);
    const alarm = new Promise<never>((_, reject) => (this.#onAlarm = reject));
    this.#setAlarm();
    const running = test ? inSavepoint(library, test, (tx) => this.#handleInTest(tx, handler)) : this.#commit(handler);
    try {
      return await Promise.race([running, alarm]);
    } catch (error) {
      if (error instanceof OutOfTimeError || error instanceof NoAnswerError) {
        this.#isOutOfTime = true;
        if (this.#scope?.state === "open") this.#scope.abort(error);
        await within(ROLLBACK_MS, running).catch(() => {});
      }
      throw error;
    } finally {
      this.#onAlarm = undefined;
      this.#cancelAlarm();
    }
  }

  /** It rings at the deadline. In a worker it also rings if one of the inbox's own statements gets no answer. */
  #setAlarm(): void {
    this.#cancelAlarm();
    if (!this.#onAlarm) return;
    const left = this.#plan.timeLeft();
    const awaitsAnswer = this.#plan.watch && !this.#isInHandler && ANSWER_MS < left;
    this.#cancelAlarm = schedule(awaitsAnswer ? ANSWER_MS : left, () => {
      this.#hasHung = this.#isInHandler;
      this.#onAlarm?.(awaitsAnswer ? new NoAnswerError() : new OutOfTimeError());
    });
  }

  async #commit(handler: Work<Tx>): Promise<Result> {
    const { library } = this.#plan;
    if (!isDeepMock(library.db)) refuseOuterTransaction(library); // A mock gets its own error below.
    this.isConnecting = !this.#plan.wasConnected;

    const pauses = [...RETRY_PAUSES_MS];
    let lateError: unknown;
    for (let reconnects = 0; ; ) {
      this.#hasHandlerReturned = false;
      try {
        const result = await this.#transact(handler);
        if (result === "handled" || !lateError) return result;
        break;
      } catch (error) {
        if (this.#isOutOfTime) throw error;
        if (this.#hasHandlerReturned) lateError = error;
        // Back in the queue, messages that have collided would come again together, and collide again.
        const mostPause = isCollision(error) ? pauses.shift() : undefined;
        if (mostPause && mostPause < this.#plan.timeLeft()) {
          await sleep(Math.random() * mostPause);
          continue;
        }
        if (this.#scope && !isStale(error)) this.isConnecting = false; // Postgres has refused this message's row.
        if (!this.isConnecting || !isStale(error) || library.traits?.onlyConnection || reconnects++ === MOST_RECONNECTS) throw error;
      }
    }
    throw lateError; // Its retry has found a duplicate. So it came after the commit, as from a subscriber of TypeORM.
  }

  async #transact(handler: Work<Tx>): Promise<Result> {
    const { library, options, timeLeft } = this.#plan;
    const limit = timeLeft() === Infinity ? undefined : library.traits?.timeLimit?.(asTimeout(timeLeft() + ROLLBACK_MS));
    const work = async (tx: Tx) => ((await this.#receive(tx)) ? this.#handle(tx, handler) : "duplicate");

    this.#scope = undefined;
    this.#foundReadOnly = false;
    const result = await transact(library, "package", work, limit ? ({ ...limit, ...options } as Options) : options).catch((error) => {
      throw this.#foundReadOnly ? new ReadOnlyError() : error; // The library only knows that its connection has ended.
    });
    if (result === "handled" || result === "duplicate") return result;
    throw new OutboxError("the commit is unconfirmed: the client's transaction must return its callback's result, and pass on its errors");
  }

  /** Time limits would last for the rest of the test. */
  async #handleInTest(tx: Tx, handler: Work<Tx>): Promise<Result> {
    return (await this.#record(tx)) ? this.#handle(tx, handler) : "duplicate";
  }

  /** The server gets the deadline too. Otherwise an abandoned statement would keep the inbox row locked for every further delivery. */
  async #receive(tx: Tx): Promise<boolean> {
    if (this.#plan.watch) {
      this.#plan.timeLeft = countDown(this.#plan.watch.timeoutMs);
      this.#setAlarm();
    }
    return this.#record(tx, this.#limits()).catch(async (error) => {
      if (sqlState(error) === READ_ONLY) await this.#leaveReadOnlyServer(scopeOf(tx) as Scope);
      throw error;
    });
  }

  /** A duplicate that waits for a lock must leave time for the other messages. */
  #limits(): string[] | undefined {
    const { watch, timeLeft } = this.#plan;
    const left = timeLeft();
    const limits = { statement: left + ROLLBACK_MS / 2, lock: left / 2, pause: left + ROLLBACK_MS };
    if (!watch || limits.lock <= CONFLICT_MS) return left === Infinity ? undefined : asLimits(limits);
    return watch.maySetConfig ? [String(CONFLICT_MS), ...asLimits(limits)] : asLimits({ ...limits, lock: CONFLICT_MS });
  }

  /** After a failover, the pool would keep its connection to the old writer. */
  async #leaveReadOnlyServer(scope: Scope): Promise<void> {
    const { library } = this.#plan;
    this.#foundReadOnly = true;
    if (library.traits?.onlyConnection) return;
    for (const sql of [STATEMENTS.start_over, STATEMENTS.disconnect]) await scope.track(library.query(scope.tx as Tx, sql, []));
  }

  /** Returns false for a duplicate. */
  async #record(tx: Tx, limits?: string[]): Promise<boolean> {
    const { library, schema, receive } = this.#plan;
    if (this.#isOutOfTime) throw new OutOfTimeError();
    this.#scope = scopeOf(tx);
    const answer = await call(library, schema, tx, async (run) => run(receive(limits)));
    this.isConnecting = false;
    return answer === "true";
  }

  async #handle(tx: Tx, handler: Work<Tx>): Promise<Result> {
    const { library } = this.#plan;
    const scope = this.#scope as Scope;
    scope.transaction.rules = new HandlerRules(scope, this);
    // This takes the place of the first check. More follow only if the handler has left work running.
    const usualCheck = scope.check;
    scope.check = () => {
      scope.check = usualCheck;
      return endHandler(library, scope.tx as Tx, scope.transaction);
    };
    if (!scope.live) throw new OutOfTimeError();

    this.hasCalledHandler = true;
    this.#plan.watch?.onHandler?.();
    this.#isInHandler = true;
    this.#setAlarm();
    try {
      return await this.#callHandler(tx, handler);
    } finally {
      this.#isInHandler = false;
      this.#setAlarm();
    }
  }

  async #callHandler(tx: Tx, handler: Work<Tx>): Promise<Result> {
    const returned = await handler(tx);
    if (types.isGeneratorObject(returned)) throw new OutboxError("the handler is a generator, so it never ran: pass an async function");
    if (returned === ignore) throw new OutboxError('the handler returned ignore: map the type to it, as in { "cart.viewed": ignore }');
    // A mock's result or knex's `tx` can be a function too, but both are proxies.
    if (typeof returned === "function" && !types.isProxy(returned)) {
      throw new OutboxError("the handler returned a function instead of calling it");
    }
    if (Array.isArray(returned)) await Promise.all(returned);
    this.#hasHandlerReturned = true;
    return "handled";
  }
}
