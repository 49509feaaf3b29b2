/** The base of this package's errors. None of them quotes a payload. */
export class OutboxError extends Error {
  override name = "OutboxError";
}

const NOT_OPEN =
  "tx is not an open transaction: pass the transaction that writes your data, and await the call before that transaction ends";

/** The call was made outside a transaction, where the message and your data could be committed separately. */
export class NotInTransactionError extends OutboxError {
  override name = "NotInTransactionError";

  // The advice names no way to begin a transaction. A new one around the call alone would part the message from its data.
  constructor(message = NOT_OPEN, options?: ErrorOptions) {
    super(message, options);
  }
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

/** The database has no outbox or an old one, the login lacks a right, or the library's results can't be read. */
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

/** The handlers have no entry for a message's type. */
export class NoHandlerError extends OutboxError {
  override name = "NoHandlerError";
  readonly code = "no_handler";

  constructor(readonly messageType: string | undefined) {
    super(
      messageType === undefined
        ? 'the message has no type: if you poll, request the message attributes "All"'
        : `no handler for the message type ${JSON.stringify(messageType)}: add one, or map the type to ignore`,
    );
  }
}
