// What the log and the table of failures say about a message. Both work without its body, which may be unreadable.

import { readCloudEvent } from "../consumer/cloud-event.js";
import { asObject, asString } from "../consumer/json.js";
import { messageIdIn, type ReceivedMessage } from "../consumer/read.js";
import { isBusEvent, unwrapRecord } from "../consumer/transport.js";
import { UUID } from "../message-id.js";
import { inboxId } from "../source.js";

/** A crash records nothing. So from this delivery on, a message is recorded before it is tried. */
export const SUSPECT_DELIVERY = 3;

export function isRead(record: object): record is ReceivedMessage {
  return typeof asObject(record)?.json === "function" && "inboxId" in record;
}

/** Only a queue counts them. */
export function deliveriesOf(record: object): number | undefined {
  const count = transportFields(record).receive_count ?? "";
  return /^\d{1,9}$/.test(count) ? Number(count) : undefined;
}

/** A record, and as much of its message as can be read. */
export class Subject {
  readonly messageId: string | undefined;
  readonly #attributes: Record<string, string> = {};
  readonly #record: object;

  constructor(record: object, message = isRead(record) ? record : undefined) {
    this.#record = record;
    try {
      this.#attributes = (message ?? readCloudEvent(unwrapRecord(asObject(record) ?? {}))).attributes;
      this.messageId = message?.messageId ?? messageIdIn(this.#attributes);
    } catch {
      // The message is unreadable.
    }
  }

  logFields(): Record<string, string | undefined> {
    return { "outbox.message.id": this.messageId, message_type: this.#attributes.message_type, ...transportFields(this.#record) };
  }

  /** The values for note_failure.sql, unless the record has no id at all. */
  failureValues(consumer: string, errorType: string | undefined, isIgnored: boolean): (string | null)[] | undefined {
    // A message without a message_id blocks its FIFO group too. It is given up by the id from SQS.
    const given = transportFields(this.#record)["messaging.message.id"] ?? "";
    const transportId = UUID.test(given) ? given : undefined;
    const id = this.messageId ?? transportId;
    if (id === undefined || !UUID.test(id)) return undefined;
    const source = this.messageId && this.#attributes.outbox_source;
    const type = this.#attributes.message_type;
    const values = [consumer, inboxId(source, id), id, source, type, errorType, deliveriesOf(this.#record), isIgnored, transportId];
    return values.map((value) => (value === undefined ? null : String(value).replace(/[\0\p{Surrogate}]/gu, "?")));
  }
}

/** The fields by which to find a record in its queue. In an event's detail alone, every key is the payload's. */
function transportFields(record: object): Record<string, string | undefined> {
  const fields = asObject(record) ?? {};
  if (isRead(record)) return {};
  if (isBusEvent(fields)) return { "messaging.message.id": "detail-type" in fields ? asString(fields.id) : undefined };
  return {
    "messaging.message.id": asString(fields.messageId ?? fields.MessageId ?? asObject(fields.Sns)?.MessageId),
    queue: asString(fields.eventSourceARN),
    receive_count: asString(asObject(fields.attributes ?? fields.Attributes)?.ApproximateReceiveCount),
  };
}
