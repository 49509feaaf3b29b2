import { randomUUID } from "node:crypto";
import type { AwsClient } from "../aws-client.js";
import { asObject } from "../consumer/json.js";
import { type ReadOptions, type ReceivedMessage, readMessage } from "../consumer/read.js";
import { unwrapRecord } from "../consumer/transport.js";
import { SetupError } from "../errors.js";
import { STATEMENTS } from "../generated/statements.js";
import { refuseUnknownOptions } from "../options.js";
import type { Outbox } from "../outbox.js";
import { queryText } from "../result.js";
import { receiveFor } from "../statements.js";
import { inTraceOf } from "../trace.js";
import { runDetached, scopeOf } from "../transaction/lookup.js";
import type { Library } from "../transaction/traits.js";
import { runAlone } from "./alone.js";
import { type Batch, BatchFailedError, type BatchResponse, batchOfQueue, batchOfQueueOrBus, type Counts, type Outcome, runBatch } from "./batch.js";
import { Cleaner } from "./cleaner.js";
import { ANSWER_MS, Delivery, type Result, type Setback, testScope, type Watch } from "./delivery.js";
import { type Cause, describe, describeWithText, isFromAws } from "./failure.js";
import { type Choose, chooser, type Handlers } from "./handlers.js";
import { deliveriesOf, isRead, SUSPECT_DELIVERY, Subject } from "./subject.js";
import { countDown, type TimeLeft, within } from "./time-limit.js";
import { type Steps, work } from "./worker/worker.js";

/** Lambda's context. Without one, there is no deadline. */
type Context = { getRemainingTimeInMillis(): number } | undefined;

export interface InboxOptions<Options = never> extends ReadOptions {
  /** For how long a duplicate is recognised. The default is 70. With `null`, the rows never expire. */
  keepDays?: number | null | undefined;
  /** This long before Lambda's deadline, the running handler is rolled back and no other starts. The default is 2000. */
  marginMs?: number | undefined;
  /** Your library's options for each message's transaction, as in `outbox.transaction`. */
  transaction?: Options | undefined;
  /** Gets each failure, for an error tracker. The log leaves out an error's text, because it may quote the payload. */
  onError?: ((error: unknown, record: object) => unknown) | undefined;
}

export interface WorkOptions {
  /** The handlers that run at once. The default is 4. Give your pool at least as many connections. */
  concurrency?: number | undefined;
  /** If a handler or an outage lasts longer, the worker ends. The default is five minutes. */
  timeoutMs?: number | undefined;
  /** With `"continue"`, a FIFO queue may have a dead-letter queue, and a group then goes on without its failed message. */
  onDead?: "hold" | "continue" | undefined;
  /** Stops the worker, as SIGTERM does. */
  signal?: AbortSignal | undefined;
  /** Your own `SQSClient`. */
  sqs?: AwsClient | undefined;
}

const OPTIONS: string[] = ["keepDays", "marginMs", "transaction", "onError", "bucket", "s3"] satisfies (keyof InboxOptions)[];
const FLUSH_MS = 2000;
const NOTING_MS = 1000;
const TIMEOUT_MS = 300_000;
/** A larger number is probably in seconds or milliseconds, and may overflow a timestamp. */
const MOST_DAYS = 36_500;

type Attempt = Outcome & ({ result: Result | "ignored" } | { error: unknown; setback: Setback });

const IGNORED: Attempt = { result: "ignored", count: "ignored" };
const DUPLICATE: Attempt = { result: "duplicate", count: "copies" };

/** What the attempts of one call share. */
interface Session {
  wasConnected: boolean;
  watch?: Watch;
}

/** Makes each message take effect once. Create one for each consumer, at startup. Its login needs `outbox_consumer` and `USAGE`. */
export class Inbox<Tx, Options = never, Received = unknown> {
  readonly #outbox: Pick<Outbox<Tx, Options>, "adapter" | "schema" | "logger" | "flush">;
  readonly #consumer: string;
  readonly #options: InboxOptions<Options> & { keepDays: number | null; marginMs: number };
  readonly #cleaner: Cleaner<Tx> | undefined;
  /** A worker finds this out before its first message. */
  #maySetConfig = false;

  /** Each `consumer` name handles a message once. So give each effect its own name, and never change it. */
  // biome-ignore lint/suspicious/noExplicitAny: The types of the outbox's events don't matter here.
  constructor(outbox: Outbox<Tx, Options, any>, consumer: string, options: InboxOptions<Options> = {}) {
    const { keepDays = 70, marginMs = 2000 } = options;
    if (typeof outbox?.enqueue !== "function") throw new TypeError("the first argument must be the outbox that createOutbox returned");
    if (typeof consumer !== "string" || consumer === "") throw new TypeError('the inbox needs a consumer name, such as "billing"');
    refuseUnknownOptions(options, OPTIONS);
    if (keepDays !== null && !(Number.isFinite(keepDays) && keepDays > 0 && keepDays <= MOST_DAYS)) {
      throw new RangeError(`keepDays must be a number above 0 and up to ${MOST_DAYS}, or null to keep the rows forever`);
    }
    if (!(Number.isFinite(marginMs) && marginMs >= 0)) throw new RangeError("marginMs must be a number, 0 or more");
    if (options.onError && typeof options.onError !== "function") throw new TypeError("onError must be a function");

    this.#outbox = outbox;
    this.#consumer = consumer;
    this.#options = { ...options, keepDays, marginMs };
    this.#cleaner = keepDays === null ? undefined : new Cleaner(outbox.adapter, outbox.schema);
    (outbox.adapter as Library<Tx>).traits?.surviveDisconnects?.();
  }

  /** The same inbox, with a map from message type to payload type. The compiler then checks the handlers. Nothing checks a payload. */
  typed<Payloads extends object>(): Inbox<Tx, Options, Payloads> {
    return this as unknown as Inbox<Tx, Options, Payloads>;
  }

  /**
   * Handles one record, or a result of `readMessage`. It resolves only if the handler's work is committed, now or earlier, or if the
   * type is ignored. So acknowledge the message then. Otherwise it logs the failure and rejects.
   *
   * After `timeoutMs`, it rolls the handler back and rejects. The default is five minutes, and `Infinity` is no limit.
   */
  async handle<Type extends PropertyKey>(
    record: object,
    handlers: Handlers<Tx, Received, Type>,
    options: { timeoutMs?: number | undefined } = {},
  ): Promise<Result | "ignored"> {
    const choose = chooser(handlers as Handlers<Tx>);
    refuseUnknownOptions(options, ["timeoutMs"]);
    const timeLeft = countDown(timeoutIn(options));
    const attempt = await this.#attempt(record, choose, timeLeft);
    if ("error" in attempt) throw attempt.error;

    if (attempt.result === "handled") await this.#clean(1, timeLeft);
    return attempt.result;
  }

  /**
   * Handles Lambda's SQS event, one record after the other. The unfinished records are the failed ones, the rest of their FIFO groups,
   * and the rest of the batch once time has run out or the database is gone. If there are any, it throws `BatchFailedError`.
   *
   * Set `reportBatchItemFailures` only if the trigger has `ReportBatchItemFailures`. The result then lists those records instead, and
   * you must return it to Lambda.
   */
  async consume<Type extends PropertyKey>(
    event: { Records: object[] },
    context: Context,
    handlers: Handlers<Tx, Received, Type>,
    options: { reportBatchItemFailures?: boolean | undefined } = {},
  ): Promise<BatchResponse> {
    refuseUnknownOptions(options, ["reportBatchItemFailures"]);
    const { reportBatchItemFailures = false } = options;
    // The text "false" of an environment variable would count as true.
    if (typeof reportBatchItemFailures !== "boolean") throw new TypeError("reportBatchItemFailures must be true or false");

    const { counts, unfinished, firstFailure } = await this.#consume(batchOfQueue(event), context, handlers as Handlers<Tx>);
    if (unfinished.length > 0 && !reportBatchItemFailures) throw new BatchFailedError(counts, firstFailure);
    return { batchItemFailures: unfinished.map(({ messageId }) => ({ itemIdentifier: messageId })) };
  }

  /**
   * Handles what a queue or an event bus gives to Lambda, and throws `BatchFailedError` if any message is unfinished. The whole batch
   * then comes again, and the inbox skips the finished messages. A queue's batch follows the rules of `consume`. A bus's events, one or
   * an array, stop at the first failure.
   */
  async consumeEvents<Type extends PropertyKey>(event: object, context: Context, handlers: Handlers<Tx, Received, Type>): Promise<Counts> {
    const { counts, unfinished, firstFailure } = await this.#consume(batchOfQueueOrBus(event), context, handlers as Handlers<Tx>);
    if (unfinished.length > 0) throw new BatchFailedError(counts, firstFailure);
    return counts;
  }

  /**
   * Polls an SQS queue and handles its messages, until SIGTERM arrives or the signal aborts. It needs `@aws-sdk/client-sqs`.
   * If a handler or an outage outlasts `timeoutMs`, it rejects, which must end the process.
   */
  async work<Type extends PropertyKey>(queueUrl: string, handlers: Handlers<Tx, Received, Type>, options: WorkOptions = {}): Promise<void> {
    const choose = chooser(handlers as Handlers<Tx>);
    refuseUnknownOptions(options, ["concurrency", "timeoutMs", "onDead", "signal", "sqs"] satisfies (keyof WorkOptions)[]);
    const { concurrency = 4, onDead = "hold" } = options;
    if (!(Number.isInteger(concurrency) && concurrency >= 1)) throw new RangeError("concurrency must be 1 or more");
    if (onDead !== "hold" && onDead !== "continue") throw new TypeError('onDead must be "hold" or "continue"');
    const hasOneConnection = (this.#outbox.adapter as Library<Tx>).traits?.onlyConnection;
    const settings = { ...options, onDead, timeoutMs: timeoutIn(options), concurrency: hasOneConnection ? 1 : concurrency };

    const steps: Steps = {
      probe: () => this.#probe(),
      log: (level, message, fields) => this.#log(level, message, fields),
      handle: async (record, given) => {
        const watch = { ...given, maySetConfig: this.#maySetConfig };
        const attempt = await this.#attempt(record, choose, countDown(watch.timeoutMs), { wasConnected: false, watch });
        if ("error" in attempt && attempt.setback === "outage" && isMistake(attempt.error)) throw attempt.error;
        if (attempt.count === "handled") await this.#clean(1, countDown(ANSWER_MS));
        return "error" in attempt ? attempt.setback : "done";
      },
    };
    await runDetached(() => work(queueUrl, steps, settings)).finally(() => this.#outbox.flush(FLUSH_MS));
  }

  /** Records a message that doesn't exist, and rolls that back. An empty transaction would pass on a read-only database. */
  async #probe(): Promise<boolean> {
    const delivery = this.#deliveryOf(randomUUID(), countDown(ANSWER_MS), { wasConnected: false });
    const askAndUndo = async (tx: Tx) => {
      this.#maySetConfig = (await queryText(this.#outbox.adapter, scopeOf(tx)?.tx as Tx, STATEMENTS.may_set_config)) === "true";
      throw new Error("undo");
    };
    const error = await delivery.run(askAndUndo).catch((error) => error);
    if (delivery.hasCalledHandler) return true;
    if (isMistake(error)) throw error;
    this.#log("error", "no connection to the database", describeWithText(error, "connection"));
    return false;
  }

  #deliveryOf(inboxId: string, timeLeft: TimeLeft, session: Session): Delivery<Tx, Options> {
    const { adapter: library, schema } = this.#outbox;
    const receive = (limits?: string[]) => receiveFor(this.#consumer, inboxId, this.#options.keepDays, limits);
    return new Delivery({ library, schema, options: this.#options.transaction, receive, timeLeft, ...session });
  }

  async #consume<Item extends object>(batch: Batch<Item>, context: Context, handlers: Handlers<Tx>) {
    const choose = chooser(handlers);
    const { marginMs } = this.#options;
    const timeLeft = countDown((context?.getRemainingTimeInMillis?.() ?? Infinity) - marginMs);
    if (timeLeft() <= 0) this.#log("warn", "no time for any message: raise the function's timeout, or lower marginMs");

    const session = { wasConnected: false };
    const result = await runBatch(batch, async (record) =>
      timeLeft() > 0 ? this.#attempt(record, choose, timeLeft, session) : { count: "notTried" },
    );
    const { notTried, ...counts } = result.counts;
    this.#log("info", "batch consumed", { received: batch.records.length, ...counts, not_tried: notTried });

    await this.#clean(counts.handled, timeLeft);
    await this.#outbox.flush(Math.min(FLUSH_MS, timeLeft() + marginMs / 2));
    return result;
  }

  async #attempt(record: object, choose: Choose<Tx>, timeLeft: TimeLeft, session: Session = { wasConnected: false }): Promise<Attempt> {
    let delivery: Delivery<Tx, Options> | undefined;
    let read: ReceivedMessage | undefined;
    const note = (errorType?: string, isIgnored = false) => this.#note(new Subject(record, read), timeLeft, errorType, isIgnored);
    // An ignored message gets no inbox row, which would end the record of its earlier failures.
    const ignore = async () => {
      if ((deliveriesOf(record) ?? 1) > 1) await note(undefined, true);
      return IGNORED;
    };
    try {
      // The body of an ignored message may be in a bucket that this consumer can't read.
      if (!isRead(record) && !choose(unwrapRecord(asObject(record) ?? {}).attributes.message_type)) return await ignore();
      const isSuspect = (deliveriesOf(record) ?? 1) >= SUSPECT_DELIVERY && !session.watch?.isRetry;
      if (isSuspect && new Subject(record).messageId && (await note())) return DUPLICATE;
      // A fetch from S3 that hangs gets half of the time, so that its neighbours don't follow it to the dead-letter queue.
      const message = isRead(record) ? record : await within(timeLeft() / 2, readMessage(record, this.#options));
      read = message;
      const handler = choose(message.messageType);
      if (!handler) return await ignore();

      const started = this.#deliveryOf(message.inboxId, timeLeft, session);
      delivery = started;
      session.wasConnected = true; // Otherwise the batch ends here.
      const subject = { message, record, consumer: this.#consumer, typeOf: (error: unknown) => causeOf(error, started)["error.type"] };
      const result = await inTraceOf(subject, (inSpan) => started.run((tx) => inSpan(async () => handler(tx, message))));
      return { result, count: result === "handled" ? "handled" : "copies" };
    } catch (error) {
      const cause = causeOf(error, delivery);
      // An unreadable message never gets as far as its inbox row. Only this call finds that it was given up.
      if (!delivery && (await note(cause["error.type"]))) return DUPLICATE;
      const fields = new Subject(record, read).logFields();
      this.#log("error", delivery?.isConnecting ? "no connection to the database" : "message failed", { ...cause, ...fields });
      // Before the handler, the database is away, or another delivery has the message.
      if (delivery?.hasCalledHandler) await note(cause["error.type"]);
      await this.#callOnError(error, record, timeLeft);

      const id = fields["messaging.message.id"] ?? fields["outbox.message.id"];
      const failure = id === undefined ? cause["error.type"] : `${cause["error.type"]} in message ${id}`;
      const setback = delivery?.setbackOf(error) ?? "failed";
      return { error, failure, setback, count: delivery?.isConnecting ? "notTried" : "failed", endsBatch: delivery?.endsBatch(error) };
    } finally {
      if (delivery) delivery.hasEnded = true;
    }
  }

  /** Updates the table of failures, and returns whether the message is finished or given up. It never rejects. */
  async #note(subject: Subject, timeLeft: TimeLeft, errorType: string | undefined, isIgnored: boolean): Promise<boolean> {
    const values = subject.failureValues(this.#consumer, errorType, isIgnored);
    if (!values) return false;
    try {
      const noting = runAlone(this.#outbox.adapter, this.#outbox.schema, STATEMENTS.note_failure, values);
      return (await within(Math.min(NOTING_MS, timeLeft() + this.#options.marginMs / 2), noting)) === "true";
    } catch (error) {
      this.#log("warn", "could not record a failure", { ...describeWithText(error, "connection"), ...subject.logFields() });
      return false;
    }
  }

  async #callOnError(error: unknown, record: object, timeLeft: TimeLeft): Promise<void> {
    try {
      await within(timeLeft() + this.#options.marginMs / 2, Promise.resolve(this.#options.onError?.(error, record)));
    } catch (failure) {
      this.#log("warn", "onError failed", describe(failure));
    }
  }

  async #clean(handled: number, timeLeft: TimeLeft): Promise<void> {
    if (handled === 0 || testScope(this.#outbox.adapter)) return;
    await this.#cleaner?.after(handled, timeLeft).catch((error) => {
      this.#log("warn", "could not clean the inbox", describeWithText(error, "connection"));
    });
  }

  #log(level: "info" | "warn" | "error", message: string, fields: object = {}): void {
    const { logger } = this.#outbox;
    try {
      const write = level === "info" ? logger.info : (logger[level] ?? logger.warn);
      write?.call(logger, JSON.stringify({ message, consumer: this.#consumer, ...fields }));
    } catch {
      // A broken logger must not change a message's outcome.
    }
  }
}

function timeoutIn({ timeoutMs = TIMEOUT_MS }: { timeoutMs?: number | undefined }): number {
  if (!(typeof timeoutMs === "number" && timeoutMs > 0)) throw new RangeError("timeoutMs must be a number above 0");
  return timeoutMs;
}

/** Before a handler has run, no wait mends these. */
function isMistake(error: unknown): boolean {
  return error instanceof SetupError || error instanceof TypeError;
}

/** Without a delivery, the record could not be read. */
function causeOf(error: unknown, delivery: { hasCalledHandler: boolean } | undefined): Cause {
  const mayQuotePayload = delivery ? delivery.hasCalledHandler : !isFromAws(error);
  return mayQuotePayload ? describe(error) : describeWithText(error, delivery ? "connection" : "body_in_s3");
}
