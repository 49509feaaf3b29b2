// Turns a payload into JSON, and refuses one that would lose a value on the way.

import { types } from "node:util";
import { MessageRefusedError } from "./errors.js";

export function bytesOf(payload: unknown): Buffer | undefined {
  if (ArrayBuffer.isView(payload)) return Buffer.from(payload.buffer, payload.byteOffset, payload.byteLength);
  return types.isAnyArrayBuffer(payload) ? Buffer.from(payload) : undefined;
}

/** An error from the application's own getter or `toJSON` is passed on. */
export function toJson(payload: unknown): string {
  const parents: unknown[] = [];
  const json = JSON.stringify(payload, function (this: Record<string, unknown>, key, value: unknown) {
    if (typeof value === "bigint") return String(value);
    if (typeof value === "number" ? !Number.isFinite(value) : value === null && types.isDate(this[key])) {
      refuse("payload", "must not be or contain NaN, Infinity or an invalid Date, which would arrive as null");
    }
    if (isThenable(value) || isThenable(this[key])) refuse("payload", "is or contains a promise: add the missing await");
    if (typeof value !== "object" || value === null) return value;

    while (parents.length > 0 && parents.at(-1) !== this) parents.pop();
    if (parents.includes(value)) refuse("payload", "can't be turned into JSON, because it is circular");
    parents.push(value);
    if (hidesContents(value)) {
      const advice = "convert it to a plain object, an array or a string";
      refuse("payload", `would lose the contents of a value of type ${value.constructor?.name}: ${advice}`);
    }
    return value;
  });
  return json ?? refuse("payload", "can't be turned into JSON: it is a function or a symbol, or its toJSON returns nothing");
}

/** The queries of Prisma and other libraries are not real Promises. */
export function isThenable(value: unknown): boolean {
  return typeof (value as PromiseLike<unknown> | null)?.then === "function";
}

/** For example "Object", "Map" or "Promise". */
export function kindOf(value: unknown): string {
  return Object.prototype.toString.call(value).slice("[object ".length, -1);
}

/** JSON has only an object's own, enumerable properties. */
function hidesContents(value: object): boolean {
  if (Array.isArray(value) || types.isTypedArray(value) || types.isBoxedPrimitive(value)) return false;
  if (types.isMap(value) || types.isSet(value)) return true;
  const keys = Object.keys(value);
  if (types.isNativeError(value)) return !keys.includes("message");
  return keys.length === 0 && (kindOf(value) !== "Object" || Symbol.iterator in value || showsOtherContents(value));
}

/** Searches the object and its classes, but not `Object` itself, for a getter, an inherited value, `toString` or `valueOf`. */
function showsOtherContents(object: object): boolean {
  const prototype = Object.getPrototypeOf(object);
  if (prototype === null) return false;
  for (const [name, { get, enumerable, value }] of Object.entries(Object.getOwnPropertyDescriptors(object))) {
    if (get || (enumerable && typeof value !== "function") || name === "toString" || name === "valueOf") return true;
  }
  return showsOtherContents(prototype);
}

export function refuse(field: string, problem: string): never {
  throw new MessageRefusedError(`${field} ${problem}`, field);
}
