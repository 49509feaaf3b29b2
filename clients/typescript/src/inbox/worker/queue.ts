// The worker's requests to SQS.

import type { AwsClient } from "../../aws-client.js";
import { SetupError } from "../../errors.js";
import { loadSqs } from "../../optional.js";
import { deadline, sleep, until } from "../../timer.js";
import { causeOf, regionOf } from "../../waker.js";

export const MOST_ENTRIES = 10;
export const FEW_TRIES = 3;
export const backoff = (failures: number) => Math.min(100 * 2 ** failures, 5000);
/** A stop waits for the polls, because an abandoned one could still take messages. Docker waits 10 seconds. */
const WAIT_SECONDS = 5;
/** In the names of client errors that pass. */
const PASSING = /Throttl|Limit|Timeout|RequestExpired|Receipt|NotInflight/;

export type SqsMessage = { ReceiptHandle: string };
/** `visibility` is in seconds. */
export type Entry = { record: SqsMessage; visibility: number };
export type Queue = Awaited<ReturnType<typeof openQueue>>;
type Reply = { Attributes?: Record<string, string>; Messages?: SqsMessage[]; Failed?: { Id: string; Code: string }[] };

/** A failed request goes to `onError`, and returns undefined. */
export async function openQueue(QueueUrl: string, given: AwsClient | undefined, onError: (cause: string | undefined, isLasting: boolean) => void) {
  if (!/^https?:\/\//i.test(QueueUrl) || !URL.canParse(QueueUrl)) throw new SetupError("the worker needs the queue's URL, not its name or ARN");
  const [sdk, region] = [await loadSqs(), regionOf(QueueUrl)];
  const agent = { keepAlive: true, maxSockets: Infinity }; // Otherwise 50 open polls would hold up all other requests.
  const settings = { useQueueUrlAsEndpoint: false, requestHandler: { httpAgent: agent, httpsAgent: agent }, ...(region && { region }) };
  const sqs: AwsClient = given ?? new sdk.SQSClient(settings);

  async function send(command: object): Promise<Reply | undefined> {
    const abortSignal = deadline((WAIT_SECONDS + 5) * 1000);
    const request = async () => (await sqs.send(command, { abortSignal })) as Reply;
    return until(abortSignal, request()).catch((error) => void onError(causeOf(error), isLasting(error)));
  }

  /** Returns the entries that have failed. */
  async function applyBatch<T extends Entry>(action: "delete" | "hide", entries: T[]): Promise<T[]> {
    const Entries = entries.map((it, place) => ({ Id: `${place}`, ReceiptHandle: it.record.ReceiptHandle, VisibilityTimeout: it.visibility }));
    const input = { QueueUrl, Entries };
    const reply = await send(action === "delete" ? new sdk.DeleteMessageBatchCommand(input) : new sdk.ChangeMessageVisibilityBatchCommand(input));
    if (reply?.Failed?.[0]) onError(reply.Failed[0].Code, false);
    return entries.filter((_, place) => !reply || reply.Failed?.some(({ Id }) => Id === `${place}`));
  }

  return {
    attributes: async () => (await send(new sdk.GetQueueAttributesCommand({ QueueUrl, AttributeNames: ["All"] })))?.Attributes,
    async receive(MaxNumberOfMessages: number, VisibilityTimeout: number) {
      const input = { QueueUrl, MaxNumberOfMessages, VisibilityTimeout, WaitTimeSeconds: WAIT_SECONDS, MessageAttributeNames: ["All"] };
      const reply = await send(new sdk.ReceiveMessageCommand({ ...input, MessageSystemAttributeNames: ["All"] }));
      return reply && (reply.Messages ?? []);
    },
    /** Tries failed entries again with backoff, for as long as `mayRetry` says. */
    async apply<T extends Entry>(action: "delete" | "hide", entries: T[], mayRetry = (tries: number, _: T) => tries < FEW_TRIES): Promise<void> {
      for (let tries = 1, left = entries; left.length > 0; tries++) {
        const batches = Map.groupBy(left, (_, place) => Math.floor(place / MOST_ENTRIES));
        const failed = (await Promise.all(batches.values().map((batch) => applyBatch(action, batch)))).flat();
        if (failed.some((it) => mayRetry(tries, it))) await sleep(backoff(tries));
        left = failed.filter((it) => mayRetry(tries, it));
      }
    },
  };
}

/** Whether the queue is missing, the access is denied, or the request is wrong. */
function isLasting(error: unknown): boolean {
  const { name, message, $metadata } = Object(error);
  if (name === "CredentialsProviderError" || message === "Region is missing") return true;
  return [400, 403, 404].includes($metadata?.httpStatusCode) && !PASSING.test(name);
}
