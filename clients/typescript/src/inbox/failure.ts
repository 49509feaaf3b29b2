// Describes a failure for the log. The text of an error may quote the payload, so it is logged only if it is known to be safe.

import { postgresError } from "../database-errors.js";
import { OutboxError } from "../errors.js";

export class OutOfTimeError extends OutboxError {
  readonly code = "out_of_time";

  constructor() {
    super("the message was not handled before the function's deadline: raise the timeout or lower the batch size");
  }
}

export class ReadOnlyError extends OutboxError {
  readonly code = "25006";

  constructor() {
    super("the database is read-only: connect to the writer");
  }
}

/** The codes of Postgres, postgres.js and Prisma for a session that has ended or takes no writes. */
const DISCONNECTED_CODE = /^(25006|25P0[34]|57P..|08(?!P01)...|CONNECTION_(CLOSED|ENDED|DESTROYED)|P1017)$/;
/** pg and TypeORM have no code for it. */
const DISCONNECTED_TEXT = /Connection terminated unexpectedly|and is not queryable|^Query runner already released/;
const CONSTANT = /^(\d[\dA-Z]{4}|[A-Z]\d{4}|[A-Z]{2}\d{3}|[A-Z_]{3,40})$/;

/** A broken socket doesn't count, because it may be that of another service which the handler called. */
export function isDisconnected(error: unknown): boolean {
  return DISCONNECTED_CODE.test(codeOf(error) ?? "") || DISCONNECTED_TEXT.test(postgresError(error).message ?? "");
}

/** The fields have the same names as in the Rust consumer. */
export function describe(error: unknown): Record<string, string | undefined> {
  const code = codeOf(error);
  const origin = { "exception.type": Object(error).constructor?.name, "exception.stacktrace": framesOf(Object(error)) };
  if (error instanceof OutboxError) {
    return { "error.type": Reflect.get(error, "code") ?? code ?? error.name, error: error.message, ...origin };
  }
  if (isDisconnected(error)) return { "error.type": code ?? "connection", error: "the database connection was lost", ...origin };
  return { "error.type": code ?? "handler", error: "text hidden, as it may quote the payload; the option onError gets it", ...origin };
}

/** No payload has reached the library yet. Many of these errors have no code, so only the text explains them. */
export function describeConnecting(error: unknown): Record<string, string | undefined> {
  if (error instanceof OutboxError) return describe(error);
  const text = String(postgresError(error).message || Object(error).message || "could not connect");
  return { ...describe(error), "error.type": codeOf(error) ?? "connection", error: text.replace(/\w+:\/\/.*/s, "(URL hidden)") };
}

/** A SQLSTATE, or a library's or the system's code. */
function codeOf(error: unknown): string | undefined {
  const { code, cause } = Object(error);
  return [postgresError(error).code, postgresError(cause).code, code].find((it) => typeof it === "string" && CONSTANT.test(it));
}

/** A stack starts with the error's text, whose lines may look like frames. */
function framesOf({ stack, message }: Partial<Error>): string | undefined {
  if (typeof stack !== "string") return undefined;
  const isFrame = (line: string) => /^ {4}at .*:\d+:\d+\)?$/.test(line) && !String(message).includes(line);
  return stack.split("\n").filter(isFrame).join("\n");
}
