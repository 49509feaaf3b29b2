// Binds the statements in the folder sql. Parameters and results are all text, which every driver treats alike.

import { STATEMENTS } from "./generated/statements.js";
import { type Arguments, text, time, uuid } from "./message.js";
import { render } from "./schema-name.js";

/** The id that `enqueue` returned, or the message's destination and `messageId`. */
export type MessageRef = string | bigint | { destination: string; messageId: string };

export interface Statement {
  sql: string;
  values: (string | null)[];
  /** Any other result is an error. */
  expected: RegExp;
}

export class Statements {
  readonly #sql: typeof STATEMENTS;

  constructor(schema: string) {
    const rendered = Object.entries(STATEMENTS).map(([name, sql]) => [name, render(sql, schema)]);
    this.#sql = Object.fromEntries(rendered);
  }

  enqueue(message: Arguments): Statement {
    return {
      sql: message.payload === undefined ? this.#sql.enqueue_bytes : this.#sql.enqueue,
      values: [
        message.destination,
        message.message_type,
        message.payload ?? message.payload_base64,
        message.message_group,
        message.message_id,
        message.headers && JSON.stringify(message.headers),
        message.available_at,
        message.correlation_id,
        message.traceparent,
        message.tracestate,
        message.content_type,
      ].map((value) => value ?? null),
      expected: /^\d+$/,
    };
  }

  enqueueMany(messages: Arguments[]): Statement {
    return { sql: this.#sql.enqueue_many, values: [JSON.stringify(messages)], expected: /^[\d,]+$/ };
  }

  cancel(message: MessageRef): Statement {
    return {
      sql: typeof message === "object" ? this.#sql.cancel : this.#sql.cancel_by_id,
      values: identify(message),
      expected: /^(cancelled|too_late|not_found)$/,
    };
  }

  reschedule(message: MessageRef, availableAt: Date): Statement {
    return {
      sql: typeof message === "object" ? this.#sql.reschedule : this.#sql.reschedule_by_id,
      values: [...identify(message), time("availableAt", availableAt)],
      expected: /^(rescheduled|too_late|not_found)$/,
    };
  }

  receive(consumer: string, messageId: string): Statement {
    return { sql: this.#sql.receive, values: [text("consumer", consumer), uuid("messageId", messageId)], expected: /^(true|false)$/ };
  }
}

function identify(message: MessageRef): string[] {
  if (typeof message === "object" && message) return [text("destination", message.destination), uuid("messageId", message.messageId)];
  if (!/^\d+$/.test(String(message))) throw new TypeError("pass the id that enqueue returned, or { destination, messageId }");
  return [String(message)];
}
