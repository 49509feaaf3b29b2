// `if (!outbox.receive(...)) return` lacks its await, compiles, and handles every duplicate. The package's own transactions notice that.

import { OutboxError } from "../errors.js";
import type { Call } from "./forgotten-calls.js";
import { scopeOf } from "./lookup.js";

const NOT_AWAITED = "the answer of outbox.receive was not awaited, so a duplicate would be handled again: add the missing await";

/** Runs `receive`, which calls back if the message is new. The transaction can commit once that has happened, or the answer is awaited. */
export function requireAwait(tx: unknown, receive: (onFirst: () => void) => Promise<boolean>): Promise<boolean> {
  let isFirst = false;
  const answer = receive(() => {
    isFirst = true;
  });
  const isUnread = () => !isFirst && (answer as Partial<Call<boolean>>).isAwaited === false;
  scopeOf(tx)?.live?.objections.push(() => (isUnread() ? new OutboxError(NOT_AWAITED) : undefined));
  return answer;
}
