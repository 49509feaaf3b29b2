// Describes a failure for the log. The text of an error may quote the payload, so it is logged only if it is known to be safe.

import { types } from "node:util";
import { postgresError, RECEIVED_AGAIN } from "../database-errors.js";
import { OutboxError } from "../errors.js";

export class OutOfTimeError extends OutboxError {
  readonly code = "out_of_time";

  constructor() {
    super("the message was not handled in time: raise timeoutMs, or on Lambda raise the function's timeout or lower the batch size");
  }
}

export class NoAnswerError extends OutboxError {
  readonly code = "no_answer";

  constructor() {
    super("the database has not answered in time, or the pool had no free connection");
  }
}

export const READ_ONLY = "25006";

export class ReadOnlyError extends OutboxError {
  readonly code = READ_ONLY;

  constructor() {
    super("the database is read-only: connect to the writer");
  }
}

/** The codes of Postgres, postgres.js and Prisma for a session that has ended or takes no writes. */
const DISCONNECTED_CODE = /^(25006|25P0[34]|57P..|08(?!P01)...|CONNECTION_(CLOSED|ENDED|DESTROYED)|P1017)$/;
/** pg, TypeORM and Prisma 8 have no code that means only this. */
const DISCONNECTED_TEXT = /Connection terminated unexpectedly|and is not queryable|^Query runner already released|^Postgres connection is no longer/;
const CONSTANT = /^(\d[\dA-Z]{4}|[A-Z]\d{4}|[A-Z]{2}\d{3}|[A-Z_]{3,40})$/;
/** What Postgres and the libraries say to a handler that doesn't fit its transaction. Only these words are logged. */
const CAUSES = [
  RECEIVED_AGAIN,
  "remove the call of receive_for from the handler",
  "a handler of the inbox must not commit",
  "SET TRANSACTION ISOLATION LEVEL must be called before any query",
  "SET TRANSACTION ISOLATION LEVEL must not be called in a subtransaction",
  "canceling statement due to statement timeout",
  "canceling statement due to lock timeout",
  "current transaction is aborted",
  "permission denied",
  "calling the transaction method for a Transaction is not supported",
  "calling the controlled transaction method for a Transaction is not supported",
  "calling the connection method for a Transaction is not supported",
  "Client has already been connected",
  "timeout exceeded when trying to connect",
  "Timeout acquiring a connection",
  "cannot be executed on an expired transaction",
];

/** A broken socket doesn't count, because it may be that of another service which the handler called. */
export function isDisconnected(error: unknown): boolean {
  return DISCONNECTED_CODE.test(codeOf(error) ?? "") || DISCONNECTED_TEXT.test(postgresError(error).message ?? "");
}

/** A serialization failure or a deadlock. Prisma's models report both as P2034. */
export function isCollision(error: unknown): boolean {
  return ["40001", "40P01", "P2034"].includes(codeOf(error) ?? "");
}

/** Another transaction holds the row, or has just committed it. */
export function isConflict(error: unknown): boolean {
  return isCollision(error) || ["55P03", "57014"].includes(codeOf(error) ?? "");
}

/** The fields have the same names as in the Rust consumer. */
export type Cause = { "error.type": string; error: string; "exception.type"?: string | undefined; "exception.stacktrace"?: string | undefined };

export function describe(error: unknown): Cause {
  const code = codeOf(error);
  const origin = { "exception.type": Object(error).constructor?.name, "exception.stacktrace": framesOf(Object(error)) };
  if (error instanceof OutboxError) {
    return { "error.type": Reflect.get(error, "code") ?? code ?? error.name, error: error.message, ...origin };
  }
  if (isDisconnected(error)) return { "error.type": code ?? "connection", error: "the database connection was lost", ...origin };
  const text = textOf(error);
  const cause =
    CAUSES.find((words) => text.includes(words)) ?? "text hidden, as it may quote the payload; onError gets a failed message's error";
  const type = code ?? (types.isNativeError(error) ? origin["exception.type"] : undefined);
  return { "error.type": type || "handler", error: cause, ...origin };
}

/** For an error from before any payload has reached the library. Many of these have no code, so only the text explains them. */
export function describeWithText(error: unknown, defaultType: string): Cause {
  if (error instanceof OutboxError) return describe(error);
  const text = textOf(error) || "could not connect";
  return { ...describe(error), "error.type": codeOf(error) ?? defaultType, error: text.replace(/\w+:\/\/.*/s, "(URL hidden)") };
}

/** An error of the AWS SDK, which has failed to fetch a body. */
export function isFromAws(error: unknown): boolean {
  return "$metadata" in Object(error) || Object(error).name === "CredentialsProviderError";
}

function textOf(error: unknown): string {
  return String(postgresError(error).message || Object(error).message || "");
}

/** A SQLSTATE, or a library's or the system's code. */
function codeOf(error: unknown): string | undefined {
  const { code, cause } = Object(error);
  const ofPrismasCommit = Object(cause).originalCode;
  return [postgresError(error).code, postgresError(cause).code, ofPrismasCommit, code].find((it) => typeof it === "string" && CONSTANT.test(it));
}

/** A stack starts with the error's text, whose lines may look like frames. */
function framesOf({ stack, message }: Partial<Error>): string | undefined {
  if (typeof stack !== "string") return undefined;
  const isFrame = (line: string) => /^ {4}at .*:\d+:\d+\)?$/.test(line) && !String(message).includes(line);
  return stack.split("\n").filter(isFrame).join("\n");
}
