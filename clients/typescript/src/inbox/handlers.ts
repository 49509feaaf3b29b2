// Chooses a message's handler by its type.

import type { ReceivedMessage } from "../consumer/read.js";
import { NoHandlerError } from "../errors.js";

/** Writes a message's effect through `tx`. It returns to commit, and throws to roll back. */
export type Handler<Tx, Payload = unknown> = (
  tx: Tx,
  message: unknown extends Payload ? ReceivedMessage : { json(): AsJson<Payload> } & ReceivedMessage,
) => PromiseLike<unknown>;

/** What `json()` returns for a payload of this type. A Date, for example, arrives as a string. */
type AsJson<T> = T extends { toJSON(): infer Json }
  ? Json
  : T extends bigint
    ? number | string
    : T extends string | number | boolean
      ? T
      : T extends object
        ? { [Key in keyof T]: AsJson<T[Key]> }
        : T;

/** In place of a handler: acknowledges the message without an inbox row, so that a later release can handle its replay. */
export const ignore = Object.freeze({ ignoresMessages: true } as const);

type Entry<Tx, Payload = unknown> = Handler<Tx, Payload> | typeof ignore;

/**
 * One handler for every message type, or one for each. The key `"*"` stands for all other types.
 * With `Received`, a map from message type to payload type, no other key compiles.
 */
export type Handlers<Tx, Received = unknown, Type extends PropertyKey = keyof Received | "*"> = unknown extends Received
  ? Handler<Tx> | Readonly<Record<string, Entry<Tx>>> | ReadonlyMap<string, Entry<Tx>>
  : Handler<Tx> | { readonly [Key in Type]?: Key extends keyof Received ? Entry<Tx, Received[Key]> : Key extends "*" ? Entry<Tx> : Misspelt };

/** No handler has this type. The compiler's error quotes it. */
type Misspelt = "this message type is not among those of inbox.typed";

/** Returns undefined if the type is ignored. Without a handler it returns one that fails, so that a duplicate still passes. */
export type Choose<Tx> = (messageType: string | undefined) => Handler<Tx> | undefined;

const OTHERS = "*";

/** Throws if the handlers are malformed, before any message is tried. */
export function chooser<Tx>(handlers: Handlers<Tx>): Choose<Tx> {
  if (typeof handlers === "function") return () => handlers;
  const byType = new Map(entriesOf(handlers));
  if (byType.size === 0) {
    throw new TypeError('this argument must be the handler, or a plain object of handlers, such as { "order.placed.v1": async (tx, message) => ... }');
  }
  for (const [type, entry] of byType) {
    if (typeof type !== "string" || !(typeof entry === "function" || isIgnore(entry))) {
      throw new TypeError(`the entry for ${JSON.stringify(type)} must map a message type to a function or to ignore`);
    }
    if (type !== OTHERS && type.includes(OTHERS)) throw new TypeError('a message type is no pattern, so list each one: only "*" stands for all others');
  }

  return (messageType) => {
    const entry = byType.get(messageType ?? OTHERS) ?? byType.get(OTHERS);
    if (typeof entry === "function") return entry;
    // A message that has lost its type on the way may be one that has a handler.
    if (entry && messageType !== undefined) return undefined;
    return () => Promise.reject(new NoHandlerError(messageType));
  };
}

/** An instance of a class has none, because its methods would be overlooked. */
function entriesOf<Tx>(handlers: Exclude<Handlers<Tx>, Handler<Tx>>): Iterable<[string, Entry<Tx>]> {
  if (handlers instanceof Map) return handlers;
  if (typeof handlers !== "object" || handlers === null || isIgnore(handlers)) return [];
  const prototype = Object.getPrototypeOf(handlers);
  return prototype === null || Object.getPrototypeOf(prototype) === null ? Object.entries(handlers) : [];
}

/** The package's other module format has an `ignore` of its own. */
function isIgnore(value: unknown): boolean {
  return Object(value).ignoresMessages === true;
}
