// Sends wakes in the background. After a failure, the relay's timer sends the messages instead.

import type { AwsClient } from "./aws-client.js";
import { SetupError } from "./errors.js";
import { loadSqs } from "./optional.js";
import { deadline, until } from "./timer.js";

/** At most twenty rounds a second, unless a caller waits for them. */
const PAUSE_MS = 50;
const TIMEOUT_MS = 2000;
/** The limit of SQS. */
const MAX_BATCH = 10;
/** How many requests a round has open at once. */
const MAX_REQUESTS = 8;

type Send = (bodies: string[]) => Promise<void>;

export interface Logger {
  warn(message: string): void;
  /** Gets an inbox's failures. The default is `warn`. */
  error?(message: string): void;
  /** Gets an inbox's counts for each batch. */
  info?(message: string): void;
}

export function warn(logger: Logger, message: string): void {
  try {
    logger.warn(`outbox: ${message}`);
  } catch {
    // A broken logger must not fail the caller or stop later wakes.
  }
}

/** By logger, client and queue. It is weak, so that an application's own logger or client can be freed. */
const wakers = new WeakMap<Logger, WeakMap<object, Map<string, Waker>>>();
const DEFAULT_CLIENT = {};

/** Sends in rounds. Each round has one wake for every source that asked since the last one. */
export class Waker {
  readonly #send: Promise<Send>;
  readonly #logger: Logger;
  readonly #pending = new Set<string>();
  #last = Promise.resolve();
  #isFailing = false;
  #hasWarnedOfName = false;
  /** Aborts when the pause after the last round is over. */
  #pause = AbortSignal.abort();
  #skipPause = () => {};

  /** Outboxes with the same options share one, so that a thousand databases don't need a thousand SQS clients. */
  static shared(queueUrl: string, sqs: AwsClient | undefined, logger: Logger): Waker {
    const byClient = wakers.get(logger) ?? new WeakMap<object, Map<string, Waker>>();
    const byQueue = byClient.get(sqs ?? DEFAULT_CLIENT) ?? new Map<string, Waker>();
    const waker = byQueue.get(queueUrl) ?? new Waker(queueUrl, sqs, logger);
    wakers.set(logger, byClient.set(sqs ?? DEFAULT_CLIENT, byQueue.set(queueUrl, waker)));
    return waker;
  }

  private constructor(queueUrl: string, sqs: AwsClient | undefined, logger: Logger) {
    this.#logger = logger;
    // Loading the SDK keeps the event loop busy, so it is done at startup and not in the first request.
    this.#send = connect(queueUrl, sqs);
    this.#send.catch((error) => this.#failed(error));
  }

  /** Returns at once. Calls during a round share one more after it. The body is undefined if the source's name is invalid. */
  wake(body: string | undefined): void {
    if (body === undefined) {
      // The name is left out, because it could be any text.
      if (!this.#hasWarnedOfName) warn(this.#logger, "could not wake the relay: a source's name has 1 to 63 letters, digits, - and _");
      this.#hasWarnedOfName = true;
      return;
    }
    if (this.#pending.size === 0) {
      const flushed = new Promise<void>((resolve) => {
        this.#skipPause = resolve;
      });
      this.#last = this.#last.then(() => this.#sendRound(flushed)).catch((error) => this.#failed(error));
    }
    this.#pending.add(body);
  }

  /** Resolves when the pending wakes have been sent or have failed, or after the timeout. */
  async flush(timeoutMs: number): Promise<void> {
    this.#skipPause();
    await until(deadline(timeoutMs), this.#last).catch(() => {});
  }

  async #sendRound(flushed: Promise<void>): Promise<void> {
    await until(this.#pause, flushed).catch(() => {});
    this.#pause = deadline(PAUSE_MS);
    const bodies = [...this.#pending];
    this.#pending.clear();
    const send = await this.#send;
    // Each loop ends at its first failure. So an outage ends the round early, and doesn't delay the process's exit for long.
    const sendBatches = async () => {
      while (bodies.length > 0) await send(bodies.splice(0, MAX_BATCH));
    };
    for (const result of await Promise.allSettled(Array.from({ length: MAX_REQUESTS }, sendBatches))) {
      if (result.status === "rejected") throw result.reason;
    }
    this.#isFailing = false;
  }

  /** Warns once for a series of failures. */
  #failed(error: NodeJS.ErrnoException | undefined): void {
    if (this.#isFailing) return;
    this.#isFailing = true;
    warn(this.#logger, `could not wake the relay: ${causeOf(error)}`);
  }
}

/** AWS's own messages are left out, because the one about a wrong signature quotes the session token. */
export function causeOf(error: NodeJS.ErrnoException | undefined): string | undefined {
  if (typeof error?.code === "string") return error.code;
  const isVague = error instanceof SetupError || error?.name === "Error" || error?.name === "TypeError";
  return isVague && !("$fault" in error) ? error.message : error?.name;
}

async function connect(queueUrl: string, given: AwsClient | undefined): Promise<Send> {
  if (!/^https?:\/\//i.test(queueUrl) || !URL.canParse(queueUrl)) {
    throw new SetupError("wakeQueueUrl or OUTBOX_WAKE_QUEUE_URL must be the queue's URL, not its name or ARN");
  }
  const sdk = await loadSqs();
  const region = regionOf(queueUrl);
  // By default the SDK prefers the queue's host to AWS_ENDPOINT_URL, and warns on every call where they differ.
  const sqs: AwsClient = given ?? new sdk.SQSClient({ maxAttempts: 2, useQueueUrlAsEndpoint: false, ...(region && { region }) });
  return async (bodies) => {
    const entries = bodies.map((body, index) => ({ Id: String(index), MessageBody: body }));
    const command =
      bodies.length === 1
        ? new sdk.SendMessageCommand({ QueueUrl: queueUrl, MessageBody: bodies[0] })
        : new sdk.SendMessageBatchCommand({ QueueUrl: queueUrl, Entries: entries });
    try {
      // The SDK ignores the signal while it looks for credentials.
      const abortSignal = deadline(TIMEOUT_MS);
      const reply = (await until(abortSignal, sqs.send(command, { abortSignal }))) as { Failed?: { Code?: string }[] } | undefined;
      if (reply?.Failed?.[0]) throw new Error(reply.Failed[0].Code);
    } catch (error) {
      if ((error as Error | undefined)?.name !== "QueueDoesNotExist") throw error;
      throw new SetupError(`the queue ${new URL(queueUrl).pathname} does not exist: correct wakeQueueUrl or OUTBOX_WAKE_QUEUE_URL`);
    }
  };
}

/** The AWS region in a queue's URL, if it names one. The rules are those of shared/outbox/src/target.rs. */
export function regionOf(queueUrl: string): string | undefined {
  const host = new URL(queueUrl).hostname;
  if (host === "queue.amazonaws.com") return "us-east-1";
  const found = /^(?:vpce-[^.]+\.)?sqs(?:-fips)?\.([^.]+)/.exec(host) ?? /^([^.]+)\.queue\./.exec(host);
  return found?.[1]?.includes("-") ? found[1] : undefined;
}
