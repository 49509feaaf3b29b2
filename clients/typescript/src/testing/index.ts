export { assertEnqueued, assertNotEnqueued } from "./assertions.js";
export { clear, type EnqueuedMessage, enqueued, withRollback } from "./database.js";
export type { Filter } from "./filter.js";
export { type SqsRecord, sqsRecord } from "./record.js";
export { Relay, type RelayOptions } from "./relay.js";
