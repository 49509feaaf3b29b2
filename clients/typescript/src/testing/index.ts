export { assertEnqueued, assertNotEnqueued } from "./assertions.js";
export { clear, enqueued, withRollback } from "./database.js";
export type { EnqueuedMessage } from "./enqueued-message.js";
export type { Filter } from "./filter.js";
export { type SqsRecord, sqsRecord } from "./record.js";
export { Relay, type RelayOptions } from "./relay.js";
