import { createHash } from "node:crypto";

export const UUID = /^[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}$/i;

/**
 * Derives a message id from an event, so that a retry enqueues nothing new. SQL's `outbox.message_id_for` returns the same id.
 *
 * The key must identify one event of that type. If an order can be edited twice, use `${order.id}:${order.version}`.
 */
export function messageIdFor(messageType: string, key: string | number | bigint): string {
  // "undefined" or "[object Object]" would give all events one id, and only the first would be sent.
  if (typeof messageType !== "string" || !(typeof key === "string" || typeof key === "bigint" || Number.isFinite(key))) {
    throw new TypeError("messageIdFor takes a message type, and a key that is a string or a number");
  }
  const bytes = createHash("sha256").update(`${messageType}\n${key}`).digest().subarray(0, 16);
  bytes.writeUInt8((bytes.readUInt8(6) & 0x0f) | 0x80, 6); // UUID version 8
  bytes.writeUInt8((bytes.readUInt8(8) & 0x3f) | 0x80, 8); // The standard variant
  return bytes.toString("hex").replace(/(.{8})(.{4})(.{4})(.{4})(.{12})/, "$1-$2-$3-$4-$5");
}
