import { isDeepStrictEqual, types } from "node:util";
import { asObject, parsePayload } from "../consumer/json.js";
import { FIELDS, type Message, type PayloadIn, type TypeIn } from "../message.js";
import { bytesOf, isThenable, kindOf, toJson } from "../payload.js";
import type { EnqueuedMessage } from "./enqueued-message.js";

/** A matcher of Jest or Vitest, such as `expect.any(String)`. */
interface Matcher {
  asymmetricMatch(actual: unknown): boolean;
}

/** A part of a payload, with matchers in any place. */
type Like<T> = unknown extends T
  ? unknown
  : Matcher | (T extends Date | Uint8Array ? T : T extends object ? { [Key in keyof T]?: Like<T[Key]> } : T);

type Fields = Omit<Message, "messageType" | "payload"> & { id: string };

/** The values that a message must have. An object in `payload` or `headers` matches one that has more keys. */
export type Filter<Events = unknown, Type extends TypeIn<Events> = TypeIn<Events>> = {
  [Field in keyof Fields]?: Like<Fields[Field]>;
} & { messageType?: Type | Matcher; payload?: Like<PayloadIn<Events, Type>> };

type Test = (actual: unknown) => boolean;

/** Throws for a filter that could match or miss by mistake, even if the outbox is empty. */
export function matcher(filter: object): (message: EnqueuedMessage) => boolean {
  if (!asObject(filter) || isMatcher(filter) || isThenable(filter) || Symbol.iterator in filter || types.isRegExp(filter)) {
    throw new TypeError("a filter must be a plain object, such as { messageType }");
  }
  const tests = Object.entries(filter).map(([field, expected]) => fieldTest(field, expected));
  return (message) => tests.every((test) => test(message));
}

function fieldTest(field: string, expected: unknown): (message: EnqueuedMessage) => boolean {
  if (field !== "id" && !FIELDS.has(field)) throw new TypeError(`a message has no field ${field}`);
  if (expected === undefined) throw new TypeError(`the filter's ${field} is undefined`);
  if (field === "payload") {
    const bytes = typeof expected === "string" ? Buffer.from(expected) : bytesOf(expected);
    if (bytes) return (message) => bytes.equals(message.body);
  }
  const test = valueTest(asStored(field, expected), field, true);
  return (message) => test(message[field as keyof EnqueuedMessage]);
}

/** Converts a value as `enqueue` and Postgres do. */
function asStored(field: string, expected: unknown): unknown {
  if (field === "payload" || isMatcher(expected)) return expected;
  if (field === "headers") return expected ?? { asymmetricMatch: (actual: unknown) => isDeepStrictEqual(actual, {}) };
  if (expected === null) return null;
  if (field === "availableAt") return types.isDate(expected) ? expected : new Date(expected as string);
  if (typeof expected !== "string" && typeof expected !== "bigint" && !Number.isFinite(expected)) refuse(field);
  return field === "messageId" ? String(expected).toLowerCase() : String(expected);
}

/** Compares as JSON, so that a `Date` or a `bigint` matches the string that it became. Inside an array, objects must match whole. */
function valueTest(expected: unknown, path: string, isPartial: boolean): Test {
  if (isMatcher(expected)) {
    if (path !== "availableAt" && !canMatchJson(expected)) refuse(path);
    return (actual) => matchesWith(expected, actual);
  }
  if (expected === undefined) return (actual) => actual === undefined;
  if (Array.isArray(expected)) {
    const tests = Array.from(expected, (item, index) => valueTest(item ?? null, `${path}[${index}]`, false));
    return (actual) => Array.isArray(actual) && actual.length === tests.length && tests.every((test, index) => test(actual[index]));
  }
  const object = asObject(expected);
  if (object && ("~standard" in object || isThenable(object) || typeof object.test === "function")) refuse(path);
  if (object && !("toJSON" in object) && Object.keys(object).length > 0) return objectTest(object, path, isPartial);

  const json = asJson(expected, path);
  if (isPartial && isDeepStrictEqual(json, {})) return (actual) => asObject(actual) !== undefined;
  return (actual) => isDeepStrictEqual(types.isDate(actual) ? actual.toJSON() : actual, json);
}

function objectTest(expected: Record<string, unknown>, path: string, isPartial: boolean): Test {
  const tests = Object.entries(expected).map(([name, value]) => ({ name, test: valueTest(value, `${path}.${name}`, isPartial) }));
  return (actual) => {
    const members = asObject(actual);
    if (!members || !tests.every(({ name, test }) => test(members[name]))) return false;
    return isPartial || Object.keys(members).every((name) => Object.hasOwn(expected, name));
  };
}

function isMatcher(value: unknown): value is Matcher {
  return typeof (value as Matcher | null | undefined)?.asymmetricMatch === "function";
}

/** A matcher sees the stored JSON, which has no dates, bigints or classes. Jest and Vitest keep a matcher's argument in `sample`. */
function canMatchJson(value: unknown): boolean {
  if (isMatcher(value)) {
    const sample = Reflect.get(value, "sample");
    const name = String(value);
    if (name === "Any") return ["String", "Number", "Boolean", "Object", "Array"].includes(sample?.name);
    return /^(Object|Array)(Not)?Containing$|^(Not)?ArrayOf$/.test(name) ? canMatchJson(sample) : true;
  }
  if (typeof value !== "object" || value === null) return !["bigint", "function", "symbol"].includes(typeof value);
  return ["Object", "Array"].includes(kindOf(value)) && !("toJSON" in value) && Object.values(value).every(canMatchJson);
}

function matchesWith(expected: Matcher, actual: unknown): boolean {
  const outcome: unknown = expected.asymmetricMatch(actual);
  if (typeof outcome !== "boolean") throw new TypeError("a matcher in a filter must return true or false, so it can't be async");
  return outcome;
}

function asJson(value: unknown, path: string): unknown {
  try {
    return parsePayload(toJson(value));
  } catch {
    return refuse(path);
  }
}

function refuse(path: string): never {
  throw new TypeError(`the filter's ${path} can never match the stored JSON, where even a Date is a string: try expect.any(String)`);
}
