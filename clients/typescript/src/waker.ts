// Sends wakes in the background. After a failure, the relay's timer sends the messages instead.

import { setTimeout as sleep } from "node:timers/promises";
import type { AwsClient } from "./aws-client.js";
import { loadSqs } from "./aws-sdk.js";
import { SetupError } from "./errors.js";
import { regionOf } from "./region.js";

/** At most twenty wakes a second. */
const PAUSE_MS = 50;
const TIMEOUT_MS = 2000;
/** A longer timer would fire at once. */
const LONGEST_TIMER_MS = 2 ** 31 - 1;

type Send = (abortSignal: AbortSignal) => Promise<unknown>;

export class Waker {
  readonly #send: Promise<Send>;
  readonly #warn: (message: string) => void;
  #last = Promise.resolve();
  #isQueued = false;
  #isFailing = false;
  #nextSendAt = 0;

  /** `warn` must not throw. */
  constructor(queueUrl: string, sqs: AwsClient | undefined, warn: (message: string) => void) {
    this.#warn = warn;
    // Loading the SDK keeps the event loop busy, so it is done at startup and not in the first request.
    this.#send = connect(queueUrl, sqs);
    this.#send.catch((error) => this.#failed(error));
  }

  /** Returns at once. Calls during a send share one more wake after it. */
  wake(): void {
    if (this.#isQueued) return;
    this.#isQueued = true;
    this.#last = this.#last.then(() => this.#sendQueued()).catch((error) => this.#failed(error));
  }

  /** Resolves when the pending wakes have been sent or have failed, or after the timeout. */
  async flush(timeoutMs: number): Promise<void> {
    await within(Math.min(timeoutMs, LONGEST_TIMER_MS), () => this.#last).catch(() => {});
  }

  async #sendQueued(): Promise<void> {
    const pause = this.#nextSendAt - performance.now();
    if (pause > 0) await sleep(pause);
    this.#nextSendAt = performance.now() + PAUSE_MS;
    this.#isQueued = false;
    await within(TIMEOUT_MS, await this.#send);
    this.#isFailing = false;
  }

  /** Warns once for a series of failures. */
  #failed(error: NodeJS.ErrnoException | undefined): void {
    if (this.#isFailing) return;
    this.#isFailing = true;
    this.#warn(`could not wake the relay: ${causeOf(error)}`);
  }
}

/** AWS's own messages are left out, because the one about a wrong signature quotes the session token. */
function causeOf(error: NodeJS.ErrnoException | undefined): string | undefined {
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
  return async (abortSignal) => {
    try {
      await sqs.send(new sdk.SendMessageCommand({ QueueUrl: queueUrl, MessageBody: "wake" }), { abortSignal });
    } catch (error) {
      if ((error as Error | undefined)?.name !== "QueueDoesNotExist") throw error;
      throw new SetupError(`the queue ${new URL(queueUrl).pathname} does not exist: correct wakeQueueUrl or OUTBOX_WAKE_QUEUE_URL`);
    }
  };
}

/** Rejects at the timeout even if the work ignores the signal, as the SDK does while it looks for credentials. */
function within(timeoutMs: number, work: (signal: AbortSignal) => Promise<unknown>): Promise<unknown> {
  const controller = new AbortController();
  let timer: NodeJS.Timeout;
  return new Promise((resolve, reject) => {
    timer = setTimeout(() => {
      reject(new DOMException("no answer in time", "TimeoutError"));
      controller.abort();
    }, timeoutMs);
    work(controller.signal).then(resolve, reject);
  }).finally(() => clearTimeout(timer));
}
