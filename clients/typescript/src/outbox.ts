import type { Adapter } from "./adapter.js";
import type { AwsClient } from "./aws-client.js";
import type { ReceivedMessage } from "./consumer/read.js";
import { type MessageOf, toArguments } from "./message.js";
import { refuseUnknownOptions } from "./options.js";
import { schemaName } from "./schema-name.js";
import { type Source, wakeBody } from "./source.js";
import { cancel, enqueue, enqueueMany, type MessageRef, receive, reschedule } from "./statements.js";
import { activeTrace } from "./trace.js";
import { transact } from "./transaction/begin.js";
import { call, type Run } from "./transaction/call.js";
import { nestIn } from "./transaction/savepoint.js";
import { requireAwait } from "./transaction/unread-answer.js";
import { type Logger, Waker, warn } from "./waker.js";

export interface OutboxOptions {
  /** The default is `OUTBOX_SCHEMA`, or else `outbox`. */
  schema?: string | undefined;
  /** This outbox's name, if the relay serves many. The default is `OUTBOX_SOURCE`. With an empty one, wakes name no source. */
  source?: Source | undefined;
  /** The default is `OUTBOX_WAKE_QUEUE_URL`. Without a URL, or with an empty one, no wakes are sent. */
  wakeQueueUrl?: string | undefined;
  /** The `SQSClient` for wakes. The default is a new one for the queue's region. */
  sqs?: AwsClient | undefined;
  /** Gets the warnings, and the log of an `Inbox`. The default is `console`. */
  logger?: Logger | undefined;
}

const OPTIONS: string[] = ["schema", "source", "wakeQueueUrl", "sqs", "logger"] satisfies (keyof OutboxOptions)[];

/** Create one for each database, with `createOutbox` from your library's module, such as `outbox-relay-client/prisma`. */
export class Outbox<Tx, Options = never, Events = unknown> {
  readonly adapter: Adapter<Tx, Options>;
  readonly schema: string;
  readonly logger: Logger;
  #waker: Waker | undefined;
  /** Undefined if the source's name is invalid. */
  #wakeBody: string | undefined;
  /** Shared with the outboxes of `forSource`. */
  #warned = { ofLostWake: false };
  /** Always the same function, so that a transaction notes it once. */
  readonly #wake = () => this.wake();

  constructor(adapter: Adapter<Tx, Options>, options: OutboxOptions = {}) {
    const { source = process.env.OUTBOX_SOURCE ?? "", wakeQueueUrl = process.env.OUTBOX_WAKE_QUEUE_URL, sqs, logger = console } = options;
    if (adapter.db == null) throw new TypeError("createOutbox needs your database client as its first argument");
    refuseUnknownOptions(options, OPTIONS);
    this.adapter = adapter;
    this.schema = schemaName(options.schema);
    this.logger = logger;
    this.#waker = wakeQueueUrl ? Waker.shared(wakeQueueUrl, sqs, logger) : undefined;
    this.#wakeBody = source === "" ? "wake" : wakeBody(source);
  }

  /**
   * The outbox of one tenant, in `schema` or else in this outbox's. It shares the clients, so make one for each request.
   * With an invalid name it still enqueues, but logs a warning instead of waking the relay.
   */
  forSource(source: Source, { schema = this.schema }: Pick<OutboxOptions, "schema"> = {}): Outbox<Tx, Options, Events> {
    // A tenant's null is refused like an empty name. It must not select the default schema.
    const outbox = new Outbox<Tx, Options, Events>(this.adapter, { schema: schema ?? "", wakeQueueUrl: "", logger: this.logger });
    outbox.#waker = this.#waker;
    outbox.#wakeBody = wakeBody(source);
    outbox.#warned = this.#warned;
    return outbox;
  }

  /** The same outbox, with a map from message type to payload type. The compiler then checks `enqueue` and the test helpers. */
  typed<Payloads extends object>(): Outbox<Tx, Options, Payloads> {
    return this as unknown as Outbox<Tx, Options, Payloads>;
  }

  /**
   * Runs the work in a transaction of your library, with that library's options. It resolves only if Postgres has committed, and
   * wakes the relay if needed. Inside another one or a handler on the same client, it throws: use `savepoint` there.
   */
  async transaction<T>(work: (tx: Tx) => Promise<T>, options?: Options): Promise<T> {
    if (typeof work !== "function") throw new TypeError("outbox.transaction takes a function, such as async (tx) => ..., and no array");
    return transact(this.adapter, "package", work, options);
  }

  /** Runs the work in a savepoint of `tx`. If the work fails, only that is undone. Otherwise it commits or rolls back with `tx`. */
  async savepoint<T>(tx: Tx, work: (tx: Tx) => Promise<T>): Promise<T> {
    if (typeof work !== "function") throw new TypeError("outbox.savepoint takes the open tx, and then a function such as async (tx) => ...");
    return nestIn(this.adapter, tx, work);
  }

  /** Returns the row's id. If the destination already has this `messageId` and type, it adds nothing and returns the first id. */
  enqueue(tx: Tx, message: MessageOf<Events>): Promise<string> {
    return this.#call(tx, async (run) => run(enqueue(toArguments(message, activeTrace()))));
  }

  /** Enqueues all messages or none, in one round trip. Returns their ids in the same order. */
  enqueueMany(tx: Tx, messages: Iterable<MessageOf<Events>>): Promise<string[]> {
    return this.#call(tx, async (run) => {
      // Array.from would turn a single message or a Promise into an empty list.
      if (typeof messages?.[Symbol.iterator] !== "function") throw new TypeError("enqueueMany takes an array or iterable of messages");
      const trace = activeTrace();
      const all = Array.from(messages, (message, index) => toArguments(message, trace, index));
      return all.length === 0 ? [] : (await run(enqueueMany(all))).split(",");
    });
  }

  /** Deletes a message, unless a relay has already claimed it. */
  cancel(tx: Tx, message: MessageRef): Promise<"cancelled" | "too_late" | "not_found"> {
    return this.#call(tx, async (run) => run(cancel(message)));
  }

  /** Changes a message's `availableAt`, unless a relay has already claimed it. */
  reschedule(tx: Tx, message: MessageRef, availableAt: Date): Promise<"rescheduled" | "too_late" | "not_found"> {
    return this.#call(tx, async (run) => run(reschedule(message, availableAt)));
  }

  /**
   * For consumers: true the first time that this consumer receives this message. Do the work in the same transaction.
   * Pass what `readMessage` returned, or its `inboxId`. Unless you must own the transaction, use `Inbox`.
   */
  receive(tx: Tx, consumer: string, message: Pick<ReceivedMessage, "inboxId"> | string): Promise<boolean> {
    const messageId = typeof message === "string" ? message : message?.inboxId;
    return requireAwait(tx, (onFirst) =>
      this.#call(tx, async (run) => {
        const isFirst = (await run(receive(consumer, messageId))) === "true";
        if (isFirst) onFirst();
        return isFirst;
      }),
    );
  }

  /** Wakes the relay after a commit that `transaction` didn't make. Returns at once, and never throws. */
  wake(): void {
    this.#waker?.wake(this.#wakeBody);
    // Vercel freezes the process after the response, unless it is told what to wait for.
    if (this.#waker) Reflect.get(globalThis, Symbol.for("@vercel/request-context"))?.get?.()?.waitUntil?.(this.flush());
  }

  /** Waits for the pending wakes of all sources, and never rejects. Call it before `process.exit()`. A normal exit waits by itself. */
  async flush(timeoutMs = 2000): Promise<void> {
    await this.#waker?.flush(timeoutMs);
  }

  /** Wraps a Lambda handler, so that its wakes are sent before Lambda freezes the process. */
  // biome-ignore lint/suspicious/noConfusingVoidType: The handler types of aws-lambda return this.
  flushAfter<Args extends unknown[], T = void>(handler: (...args: Args) => void | Promise<T>): (...args: Args) => Promise<Awaited<T>>;
  flushAfter<Args extends unknown[], T>(handler: (...args: Args) => T): (...args: Args) => Promise<Awaited<T>>;
  flushAfter<Args extends unknown[], T>(handler: (...args: Args) => T): (...args: Args) => Promise<Awaited<T>> {
    const run = async (args: Args): Promise<Awaited<T>> => await handler(...args);
    return (...args) => run(args).finally(() => this.flush());
  }

  #call<T>(tx: Tx, body: (run: Run) => Promise<T>): Promise<T> {
    return call(this.adapter, this.schema, tx, body, (afterCommit) => {
      if (!this.#waker || afterCommit(this.#wake) || this.#warned.ofLostWake) return;
      this.#warned.ofLostWake = true;
      warn(this.logger, "can't see the commit of a transaction that you or your framework began: call outbox.wake() after that commit");
    });
  }
}
