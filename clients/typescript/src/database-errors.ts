// Turns the database's errors into this package's. They get no `cause`, because drivers keep the payload in their errors.

import { MessageIdConflictError, MessageRefusedError, SetupError } from "./errors.js";

/** The places where the libraries put Postgres's own error. */
interface DriverError {
  code?: unknown;
  message?: string;
  errno?: unknown;
  severity?: unknown;
  cause?: DriverError;
  original?: DriverError;
  meta?: DriverError & { driverAdapterError?: { cause?: { originalCode?: string; originalMessage?: string } } };
}

export const RECEIVED_AGAIN = "the inbox has already received this message: remove the call of receive from the handler";

const BROKEN_SOCKET: unknown[] = ["ECONNRESET", "EPIPE", "ETIMEDOUT"];

/** Returns the error to throw. Any that is not about the outbox, such as a deadlock, stays the driver's own. */
export function translate(error: unknown, schema: string): unknown {
  const { code, message = "" } = postgresError(error);
  // Some libraries put the statement before Postgres's message, or its hint after it.
  const [refusal, column] = /not (?:enqueued|rescheduled): (?:messages\[\d+\]\.)?(\w+).*/.exec(message) ?? [];
  const field = column?.replace(/_(\w)/g, (_, letter: string) => letter.toUpperCase());

  if (code === "OB002") {
    return new MessageIdConflictError(refusal ?? "not enqueued: message_id already names a message of another type", "messageId");
  }
  if (typeof code === "string" && code.startsWith("22")) {
    return new MessageRefusedError(refusal ?? `Postgres can't read one of the values (SQLSTATE ${code})`, field);
  }
  if (code === "OB003") {
    return new SetupError(`the outbox's schema ${JSON.stringify(schema)} was renamed or copied: run \`outbox migrate\` for it`);
  }
  if (code === "OB004") return new SetupError(RECEIVED_AGAIN);
  if (code === "42883" || code === "3F000" || code === "42P01") {
    return new SetupError(
      `the outbox's schema ${JSON.stringify(schema)} is missing or too old (SQLSTATE ${code}): ` +
        "run your migrations, or correct the option schema or OUTBOX_SCHEMA. If it was renamed or copied, run `outbox migrate`",
    );
  }
  if (code === "42501") {
    const name = /^[a-z_][a-z0-9_]*$/.test(schema) ? schema : `"${schema.replaceAll('"', '""')}"`;
    return new SetupError(
      "this login lacks a right on the outbox. It needs GRANT outbox_producer TO your_login to enqueue, or " +
        `GRANT outbox_consumer TO your_login to receive. For both, it also needs GRANT USAGE ON SCHEMA ${name} TO your_login`,
    );
  }
  return error;
}

export function sqlState(error: unknown): unknown {
  return postgresError(error).code;
}

/** pg's `query_timeout` or knex's `timeout`. The library has stopped waiting, but the statement may still run, or may never be sent. */
export function isClientTimeout(error: unknown): boolean {
  return /Query read timeout$|^Defined query timeout/.test(postgresError(error).message ?? "");
}

/** The socket has broken, or Postgres has said that it is ending the session. */
export function isConnectionLost(error: unknown): boolean {
  return isSocketBroken(error) || postgresError(error).severity === "FATAL";
}

export function isSocketBroken(error: unknown): boolean {
  return BROKEN_SOCKET.includes(sqlState(error));
}

export function postgresError(thrown: unknown): DriverError {
  const error: DriverError = thrown ?? {};
  const prisma = error.meta?.driverAdapterError?.cause;
  if (prisma) return { code: prisma.originalCode, message: prisma.originalMessage ?? "" };
  // Prisma 8 wraps the error once more if the COMMIT or ROLLBACK has failed.
  if (String(error.code).startsWith("RUNTIME.TRANSACTION_") && error.cause) return postgresError(error.cause);
  // Prisma before version 7 uses `meta`, Drizzle and Prisma 8 use `cause`, and Sequelize uses `original`.
  const { code, errno, severity, message = "" } = error.meta ?? error.cause ?? error.original ?? error;
  return { code: typeof errno === "string" ? errno : code, severity, message }; // Bun has the SQLSTATE in `errno`.
}
