import { isDeepStrictEqual } from "node:util";
import { asObject } from "../consumer/json.js";
import { bytesOf, FIELDS, type Message, toJson } from "../message.js";
import type { EnqueuedMessage } from "./database.js";

/** The values that a message must have. An object in `payload` or `headers` matches one that has more keys. */
export type Filter = Partial<Message> & { id?: string };

/** Throws for a filter that could match by mistake: with a misspelt name, or with a value that is undefined. */
export function matcher(filter: Filter): (message: EnqueuedMessage) => boolean {
  const conditions = Object.entries(filter);
  for (const [field, expected] of conditions) {
    if (field !== "id" && !FIELDS.has(field)) throw new TypeError(`a message has no field ${field}`);
    if (expected === undefined) throw new TypeError(`the filter's ${field} is undefined`);
  }
  return (message) => conditions.every(([field, expected]) => matches(message, field as keyof Filter, expected));
}

function matches(message: EnqueuedMessage, field: keyof Filter, expected: unknown): boolean {
  if (field === "payload") {
    const bytes = typeof expected === "string" ? Buffer.from(expected) : bytesOf(expected);
    return bytes ? bytes.equals(message.body) : contains(message.payload, expected);
  }
  // A number as group or correlation id is stored as text.
  return contains(message[field], typeof expected === "number" ? String(expected) : expected);
}

/** Compares both as JSON, so that a `Date` or a `bigint` matches the string that it became. */
function contains(actual: unknown, expected: unknown): boolean {
  const object = asObject(expected);
  if (!object || "toJSON" in object) return isDeepStrictEqual(asJson(actual), asJson(expected));
  const members = asObject(actual);
  return members !== undefined && Object.entries(object).every(([name, value]) => contains(members[name], value));
}

function asJson(value: unknown): unknown {
  const json = toJson(value);
  return json === undefined ? undefined : JSON.parse(json);
}
