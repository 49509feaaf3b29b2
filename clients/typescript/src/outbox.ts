import type { Adapter } from "./adapter.js";
import type { AwsClient } from "./aws-client.js";
import { translate } from "./database-errors.js";
import { NotInTransactionError } from "./errors.js";
import { type Message, toArguments } from "./message.js";
import { inSavepoint } from "./savepoint.js";
import { schemaName } from "./schema-name.js";
import { type MessageRef, type Statement, Statements } from "./statements.js";
import { activeTrace } from "./trace.js";
import { requestWake, wakingAfter } from "./wake-scope.js";
import { Waker } from "./waker.js";

export interface OutboxOptions {
  /** The default is `OUTBOX_SCHEMA`, or else `outbox`. */
  schema?: string | undefined;
  /** The default is `OUTBOX_WAKE_QUEUE_URL`. Without a URL, or with an empty one, no wakes are sent. */
  wakeQueueUrl?: string | undefined;
  /** The `SQSClient` for wakes. The default is a new one for the queue's region. */
  sqs?: AwsClient | undefined;
  /** Gets the warnings about wakes. The default is `console`. */
  logger?: { warn(message: string): void } | undefined;
}

/** Create one for each database, with `createOutbox` from your library's module, such as `outbox-relay-client/prisma`. */
export class Outbox<Tx, Options = never> {
  readonly adapter: Adapter<Tx, Options>;
  readonly schema: string;
  readonly #statements: Statements;
  readonly #logger: NonNullable<OutboxOptions["logger"]>;
  readonly #waker: Waker | undefined;
  #hasWarnedOfLostWake = false;

  constructor(adapter: Adapter<Tx, Options>, options: OutboxOptions = {}) {
    const { wakeQueueUrl = process.env.OUTBOX_WAKE_QUEUE_URL, sqs, logger = console } = options;
    this.adapter = adapter;
    this.schema = schemaName(options.schema);
    this.#statements = new Statements(this.schema);
    this.#logger = logger;
    this.#waker = wakeQueueUrl ? new Waker(wakeQueueUrl, sqs, (message) => this.#warn(message)) : undefined;
  }

  /** Runs the work in a transaction of your library, with that library's options. Wakes the relay after the commit, if needed. */
  transaction<T>(work: (tx: Tx) => Promise<T>, options?: Options): Promise<T> {
    const db = this.adapter.db as Tx;
    // Test tools put a transaction in the client's place. Only its own commit may wake the relay.
    if (this.adapter.inTransaction(db)) return inSavepoint(this.adapter, db, work);
    const begin = (body: typeof work) => this.adapter.transaction(body, options);
    return this.#waker ? wakingAfter(begin, work) : begin(work);
  }

  /** Returns the row's id. If the destination already has this `messageId` and type, it adds nothing and returns the first id. */
  async enqueue(tx: Tx, message: Message): Promise<string> {
    const id = await this.#run(tx, this.#statements.enqueue(toArguments(message, activeTrace())));
    this.#wakeAfterCommit();
    return id;
  }

  /** Enqueues all messages or none, in one round trip. Returns their ids in the same order. */
  async enqueueMany(tx: Tx, messages: Iterable<Message>): Promise<string[]> {
    this.#requireTransaction(tx);
    const trace = activeTrace();
    const all = Array.from(messages, (message, index) => toArguments(message, trace, index));
    if (all.length === 0) return [];
    const ids = await this.#run(tx, this.#statements.enqueueMany(all));
    this.#wakeAfterCommit();
    return ids.split(",");
  }

  /** Deletes a message, unless a relay has already claimed it. */
  async cancel(tx: Tx, message: MessageRef): Promise<"cancelled" | "too_late" | "not_found"> {
    const outcome = await this.#run<"cancelled" | "too_late" | "not_found">(tx, this.#statements.cancel(message));
    if (outcome === "cancelled") this.#wakeAfterCommit(); // The rest of its group may be due now.
    return outcome;
  }

  /** Changes a message's `availableAt`, unless a relay has already claimed it. */
  async reschedule(tx: Tx, message: MessageRef, availableAt: Date): Promise<"rescheduled" | "too_late" | "not_found"> {
    const outcome = await this.#run<"rescheduled" | "too_late" | "not_found">(tx, this.#statements.reschedule(message, availableAt));
    if (outcome === "rescheduled") this.#wakeAfterCommit();
    return outcome;
  }

  /** For consumers: true the first time that this consumer receives this message. Do the work in the same transaction. */
  async receive(tx: Tx, consumer: string, messageId: string): Promise<boolean> {
    return (await this.#run(tx, this.#statements.receive(consumer, messageId))) === "true";
  }

  /** Wakes the relay after a commit that `transaction` didn't make. Returns at once, and never throws. */
  wake(): void {
    this.#waker?.wake();
  }

  /** Waits for pending wakes, and never rejects. Call it before `process.exit()`. A normal exit waits by itself. */
  async flush(timeoutMs = 2000): Promise<void> {
    await this.#waker?.flush(timeoutMs);
  }

  /** Wraps a Lambda handler, so that its wakes are sent before Lambda freezes the process. */
  flushAfter<Args extends unknown[], T>(handler: (...args: Args) => T): (...args: Args) => Promise<Awaited<T>> {
    return async (...args): Promise<Awaited<T>> => {
      try {
        return await handler(...args);
      } finally {
        await this.flush();
      }
    };
  }

  // Nothing is awaited between the check and the query, so the transaction can't end in between.
  async #run<Result extends string>(tx: Tx, { sql, values }: Statement): Promise<Result> {
    this.#requireTransaction(tx);
    try {
      const rows = await this.adapter.query(tx, sql, values);
      return rows[0]?.result as Result;
    } catch (error) {
      throw translate(error);
    }
  }

  #requireTransaction(tx: Tx): void {
    if (tx != null && this.adapter.inTransaction(tx)) return;
    throw new NotInTransactionError(
      "the first argument is not an open transaction: pass the tx of outbox.transaction(async (tx) => ...), and await the call",
    );
  }

  #wakeAfterCommit(): void {
    if (!this.#waker || requestWake(this.#waker) || this.#hasWarnedOfLostWake) return;
    this.#hasWarnedOfLostWake = true;
    this.#warn("only outbox.transaction() wakes the relay by itself: use it, or call outbox.wake() after your own commit");
  }

  #warn(message: string): void {
    try {
      this.#logger.warn(`outbox: ${message}`);
    } catch {
      // A broken logger must not fail the caller or stop later wakes.
    }
  }
}
