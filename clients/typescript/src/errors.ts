/** The base of this package's errors. None of them quotes a payload. */
export class OutboxError extends Error {
  override name = "OutboxError";
}

/** The call was made outside a transaction, where the message and your data could be committed separately. */
export class NotInTransactionError extends OutboxError {
  override name = "NotInTransactionError";
}

/** The message breaks a limit, so trying again won't help. Roll the transaction back. */
export class MessageRefusedError extends OutboxError {
  override name = "MessageRefusedError";

  constructor(
    message: string,
    /** The property of the message that is at fault, if known. */
    readonly field?: string,
  ) {
    super(message);
  }
}

/** The destination already has a message of another type under this `messageId`. */
export class MessageIdConflictError extends MessageRefusedError {
  override name = "MessageIdConflictError";
}

/** The database has no outbox or an old one, or the login lacks a right. */
export class SetupError extends OutboxError {
  override name = "SetupError";
}

/** A record that `readMessage` can't read. */
export class UnreadableMessageError extends OutboxError {
  override name = "UnreadableMessageError";

  constructor(
    readonly code: "no_message_id" | "message_id_not_uuid" | "malformed_notification" | "malformed_pointer" | "body_in_s3" | "body",
    message: string,
  ) {
    super(message);
  }
}
