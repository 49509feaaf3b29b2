// Turns a message into the record that Lambda gives a consumer. docs/reference/limits.md has the relay's rules for attributes.

import { createHash, randomUUID } from "node:crypto";
import { parseTraceparent } from "../trace.js";
import type { EnqueuedMessage } from "./enqueued-message.js";
import { asEnqueued, type PlainMessage } from "./plain-message.js";

const MOST_ATTRIBUTES = 10;
const REGION = "us-east-1";
const ACCOUNT = "000000000000";
const FIFO_GROUP = /^[!-~]{1,128}$/;

/** Assignable to `SQSRecord` of aws-lambda. */
export interface SqsRecord {
  messageId: string;
  receiptHandle: string;
  body: string;
  attributes: {
    ApproximateReceiveCount: string;
    SentTimestamp: string;
    SenderId: string;
    ApproximateFirstReceiveTimestamp: string;
    AWSTraceHeader?: string;
    MessageGroupId?: string;
    MessageDeduplicationId?: string;
    SequenceNumber?: string;
  };
  messageAttributes: Record<string, { stringValue: string; stringListValues: string[]; binaryListValues: string[]; dataType: string }>;
  md5OfBody: string;
  eventSource: "aws:sqs";
  eventSourceARN: string;
  awsRegion: string;
}

/**
 * Returns the message as one of the `Records` of Lambda's SQS event. Each call makes a new copy, with its own SQS id.
 * It takes an enqueued message, or a plain one such as `{ messageType, payload }`. Without a `messageId`, that gets a new one.
 *
 * A standard queue doesn't deliver the message group. Pass `{ fifo: true }` if the destination is a FIFO queue.
 */
export function sqsRecord(given: EnqueuedMessage | PlainMessage, { fifo = false }: { fifo?: boolean | undefined } = {}): SqsRecord {
  if (typeof given?.messageType !== "string") {
    throw new TypeError("sqsRecord takes one message: { messageType, payload }, or the awaited result of assertEnqueued");
  }
  const message = "body" in given && Buffer.isBuffer(given.body) ? given : asEnqueued(given);
  const body = message.body.toString(message.headers.content_transfer_encoding === "base64" ? "base64" : "utf8");
  const now = String(Date.now());
  return {
    messageId: randomUUID(),
    receiptHandle: randomUUID(),
    body,
    attributes: {
      ApproximateReceiveCount: "1",
      SentTimestamp: now,
      SenderId: ACCOUNT,
      ApproximateFirstReceiveTimestamp: now,
      ...traceHeader(message.traceparent ?? ""),
      ...(fifo ? fifoAttributes(message) : {}),
    },
    messageAttributes: Object.fromEntries([...attributesOf(message)].map(([name, value]) => [name, typed(value)])),
    md5OfBody: createHash("md5").update(body).digest("hex"),
    eventSource: "aws:sqs",
    eventSourceARN: `arn:aws:sqs:${REGION}:${ACCOUNT}:${message.destination.replace(/\.fifo$/, "")}${fifo ? ".fifo" : ""}`,
    awsRegion: REGION,
  };
}

function attributesOf(message: EnqueuedMessage): Map<string, string | number> {
  const always = { message_id: message.messageId, message_type: message.messageType, ...message.headers };
  const attributes = new Map<string, string | number>(Object.entries(always));
  if (message.contentType && message.contentType !== "application/json") attributes.set("content_type", message.contentType);
  if (message.correlationId) attributes.set("correlation_id", message.correlationId);
  if (attributes.size > MOST_ATTRIBUTES) {
    throw new RangeError("the relay would mark this message as dead: its headers leave no room for its contentType or correlationId");
  }
  const mostNeededFirst = [
    ["traceparent", message.traceparent],
    ["content_type", message.contentType],
    ["tracestate", message.traceparent ? message.tracestate : null],
  ] as const;
  for (const [name, value] of mostNeededFirst) {
    if (value && attributes.size < MOST_ATTRIBUTES && !attributes.has(name)) attributes.set(name, value);
  }
  return attributes;
}

function typed(value: string | number): SqsRecord["messageAttributes"][string] {
  const isText = typeof value === "string";
  // Postgres writes a number without an exponent.
  const stringValue = isText ? value : value.toLocaleString("en-US", { useGrouping: false, maximumSignificantDigits: 21 });
  return { stringValue, stringListValues: [], binaryListValues: [], dataType: isText ? "String" : "Number" };
}

function fifoAttributes({ id, messageId, messageGroup }: EnqueuedMessage): Partial<SqsRecord["attributes"]> {
  const name = messageGroup ?? messageId;
  const group = FIFO_GROUP.test(name) ? name : `sha256:${createHash("sha256").update(name).digest("hex")}`;
  return { MessageGroupId: group, MessageDeduplicationId: messageId, SequenceNumber: id.padStart(20, "0") };
}

function traceHeader(traceparent: string): { AWSTraceHeader?: string } {
  const parent = parseTraceparent(traceparent);
  if (!parent) return {};
  const { traceId, spanId, traceFlags } = parent;
  return { AWSTraceHeader: `Root=1-${traceId.slice(0, 8)}-${traceId.slice(8)};Parent=${spanId};Sampled=${traceFlags & 1}` };
}
