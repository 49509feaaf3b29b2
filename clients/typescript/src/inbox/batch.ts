// A batch's progress: which record is next, and what is reported. The rules are those of shared/outbox-consumer/src/batch.rs.

import { asObject, asString } from "../consumer/json.js";
import { busEventsIn } from "../consumer/read.js";
import { isBusEvent } from "../consumer/transport.js";
import { OutboxError } from "../errors.js";

/** How many messages of a batch ended in each way. They add up to the batch. */
export interface Counts {
  /** First deliveries whose effect was committed. */
  handled: number;
  /** Duplicates, which were skipped. */
  copies: number;
  /** Messages of an ignored type, if there were any. */
  ignored?: number;
  failed: number;
  /** An earlier message of their group failed, time ran out, or the database was unavailable. */
  notTried: number;
}

/** The messages that SQS must deliver again. Lambda reads it only if the trigger has `ReportBatchItemFailures`. */
export interface BatchResponse {
  batchItemFailures: { itemIdentifier: string }[];
}

/** Some messages were not handled. Let it end the function, so that the queue or bus delivers the batch again. */
export class BatchFailedError extends OutboxError {
  override name = "BatchFailedError";

  constructor(
    readonly counts: Counts,
    firstFailure?: string,
  ) {
    const text = `the batch must be delivered again (${counts.failed} failed, ${counts.notTried} not tried)`;
    super(firstFailure ? `${text}; first failure: ${firstFailure}` : text);
  }
}

export interface Outcome {
  count: keyof Counts;
  endsBatch?: boolean;
  /** The type of its error, and its id. */
  failure?: string;
}

/** Names the group whose order a record must keep, if any. */
type GroupOf = (record: object) => string | undefined;

export interface Batch<Item extends object = object> {
  records: Item[];
  groupOf: GroupOf;
}

/** Only the groups of a FIFO queue have an order. */
const groupInQueue: GroupOf = (record) => {
  const { eventSourceARN, attributes } = asObject(record) ?? {};
  const group = asString(asObject(attributes)?.MessageGroupId);
  return group !== undefined && asString(eventSourceARN)?.endsWith(".fifo") ? `${eventSourceARN} ${group}` : undefined;
};

/** Events don't name their groups, so one failure holds them all. */
const groupOnBus: GroupOf = () => "all";

/** A failed record without an id could not be reported, and Lambda would delete it. */
export function batchOfQueue(event: unknown): Batch<{ messageId: string }> {
  const records = asObject(event)?.Records;
  if (Array.isArray(records) && records.every((record) => typeof record?.messageId === "string")) return { records, groupOf: groupInQueue };
  throw new TypeError(`not an SQS event: expected "Records", each with a "messageId"; check the function's trigger`);
}

/** A bus can deliver a payload alone, which may have its own key "Records". */
export function batchOfQueueOrBus(event: object): Batch {
  const fields = asObject(event) ?? {};
  if ("Records" in fields && !isBusEvent(fields)) return batchOfQueue(event);
  return { records: busEventsIn(event, "EventBridge events or an SQS event"), groupOf: groupOnBus };
}

/** Tries the records one after the other. `unfinished` are those that must come again. */
export async function runBatch<Item extends object>({ records, groupOf }: Batch<Item>, attempt: (record: Item) => Promise<Outcome>) {
  const counts: Counts = { handled: 0, copies: 0, failed: 0, notTried: 0 };
  const unfinished: Item[] = [];
  const heldGroups = new Set<string | undefined>();
  let hasEnded = false;
  let firstFailure: string | undefined;

  for (const record of records) {
    const group = groupOf(record);
    const outcome: Outcome = hasEnded || heldGroups.has(group) ? { count: "notTried" } : await attempt(record);
    counts[outcome.count] = (counts[outcome.count] ?? 0) + 1;
    if (outcome.count !== "failed" && outcome.count !== "notTried") continue;

    unfinished.push(record);
    if (outcome.count === "failed") firstFailure ??= outcome.failure;
    if (group !== undefined) heldGroups.add(group);
    if (outcome.endsBatch) hasEnded = true;
  }
  return { counts, unfinished, firstFailure };
}
