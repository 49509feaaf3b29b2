export type { Adapter, Row } from "./adapter.js";
export { type ReadOptions, type ReceivedMessage, readEvents, readMessage } from "./consumer/read.js";
export * from "./errors.js";
export { BatchFailedError, type BatchResponse, type Counts } from "./inbox/batch.js";
export { type Handler, Inbox, type InboxOptions } from "./inbox/inbox.js";
export type { Message, MessageOf } from "./message.js";
export { messageIdFor } from "./message-id.js";
export { Outbox, type OutboxOptions } from "./outbox.js";
export type { MessageRef } from "./statements.js";
