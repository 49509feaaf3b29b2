// Binds the statements in the folder sql. Parameters and results are all text, which every driver treats alike.

import { STATEMENTS } from "./generated/statements.js";
import { type Arguments, text, time, uuid } from "./message.js";

/** The id that `enqueue` returned, or the message's destination and `messageId`. */
export type MessageRef = string | bigint | { destination: string; messageId: string };

export interface Statement {
  /** An expression for guard.sql. */
  sql: string;
  values: (string | null)[];
  /** Any other result is an error. */
  expected: RegExp;
  /** After such a result, a message may be due. */
  needsWake?: RegExp;
}

export function enqueue({ payload_base64, ...message }: Arguments): Statement {
  const all = { ...message, payload: message.payload ?? payload_base64, headers: message.headers && JSON.stringify(message.headers) };
  const values = Object.values(all).map((value) => value ?? null);
  return { sql: payload_base64 === undefined ? STATEMENTS.enqueue : STATEMENTS.enqueue_bytes, values, expected: /^\d+$/, needsWake: /\d/ };
}

export function enqueueMany(messages: Arguments[]): Statement {
  return { sql: STATEMENTS.enqueue_many, values: [JSON.stringify(messages)], expected: /^[\d,]+$/, needsWake: /\d/ };
}

/** The rest of a cancelled message's group may be due now. */
export function cancel(message: MessageRef): Statement {
  const sql = typeof message === "object" ? STATEMENTS.cancel : STATEMENTS.cancel_by_id;
  return { sql, values: identify(message), expected: /^(cancelled|too_late|not_found)$/, needsWake: /cancelled/ };
}

export function reschedule(message: MessageRef, availableAt: Date): Statement {
  const sql = typeof message === "object" ? STATEMENTS.reschedule : STATEMENTS.reschedule_by_id;
  const values = [...identify(message), time("availableAt", availableAt)];
  return { sql, values, expected: /^(rescheduled|too_late|not_found)$/, needsWake: /rescheduled/ };
}

export function receive(consumer: string, messageId: string): Statement {
  return { sql: STATEMENTS.receive, values: [text("consumer", consumer), uuid("messageId", messageId)], expected: /^(true|false)$/ };
}

/** With `limits`, it first lowers the transaction's timeouts. */
export function receiveFor(consumer: string, messageId: string, keepDays: number | null, limits?: string[]): Statement {
  const { values, expected } = receive(consumer, messageId);
  const limited = limits?.length === 4 ? STATEMENTS.receive_briefly : STATEMENTS.receive_within; // The first of four is for the insert alone.
  const sql = limits ? limited : STATEMENTS.receive_for;
  return { sql, values: [...values, keepDays?.toString() ?? null, ...(limits ?? [])], expected };
}

function identify(message: MessageRef): string[] {
  if (typeof message === "object" && message) return [text("destination", message.destination), uuid("messageId", message.messageId)];
  if (!/^\d+$/.test(String(message))) throw new TypeError("pass the id that enqueue returned, or { destination, messageId }");
  return [String(message)];
}
