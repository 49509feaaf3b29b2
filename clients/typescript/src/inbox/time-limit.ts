// The time that is left of a Lambda invocation. Outside Lambda it never runs out.

import { STATEMENTS } from "../generated/statements.js";
import { render } from "../schema-name.js";
import { deadline, LONGEST_MS, until } from "../timer.js";
import { OutOfTimeError } from "./failure.js";

/** Returns milliseconds, or `Infinity`. */
export type TimeLeft = () => number;

/** Runs a statement that returns one text. */
type Query = (sql: string, values?: string[]) => Promise<string>;

export function countDown(ms: number): TimeLeft {
  const end = performance.now() + ms;
  return () => end - performance.now();
}

/** Stops waiting after this time. The work itself goes on. */
export function within<T>(ms: number, work: Promise<T>): Promise<T> {
  if (ms === Infinity) return work;
  const signal = deadline(ms);
  return until(signal, work).catch((error) => {
    throw signal.aborted && error === signal.reason ? new OutOfTimeError() : error;
  });
}

/** Postgres and Prisma take whole numbers, and zero would mean no limit. */
export function asTimeout(ms: number): number {
  return Math.min(Math.max(Math.ceil(ms), 1), LONGEST_MS);
}

/** Gives Postgres these limits in milliseconds, unless the application's are lower. Returns "on" if the server is read-only. */
export function lowerTimeouts(query: Query, schema: string, limits: { statement: number; lock: number; pause: number }) {
  const values = [limits.statement, limits.lock, limits.pause].map((ms) => String(asTimeout(ms)));
  return query(render(STATEMENTS.limit_time, schema), values);
}
