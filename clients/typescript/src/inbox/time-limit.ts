// The time that is left of a Lambda invocation, or of the timeout of `handle`.

import { deadline, LONGEST_MS, until } from "../timer.js";
import { OutOfTimeError } from "./failure.js";

/** Returns milliseconds, or `Infinity`. */
export type TimeLeft = () => number;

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

/** The arguments of `outbox.limit_time`, from milliseconds. */
export function asLimits({ statement, lock, pause }: { statement: number; lock: number; pause: number }): string[] {
  return [statement, lock, pause].map((ms) => String(asTimeout(ms)));
}
