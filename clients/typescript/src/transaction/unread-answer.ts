// `if (!outbox.receive(...)) return` lacks its await, compiles, and handles every duplicate. The package's own transactions notice that.

import { OutboxError } from "../errors.js";
import { scopeOf } from "./lookup.js";

const NOT_AWAITED = "the answer of outbox.receive was not awaited, so a duplicate would be handled again: add the missing await";

/** Passes on a result, and notes whether it is awaited. `await` calls `then` only on a subclass. */
class Answer extends Promise<boolean> {
  isAwaited = false;
  readonly #result: Promise<boolean>;

  constructor(result: Promise<boolean>) {
    super(() => {});
    this.#result = result;
  }

  static override readonly [Symbol.species] = Promise;

  // biome-ignore lint/suspicious/noThenProperty: This is a Promise.
  override then<A = boolean, B = never>(
    onResult?: ((isFirst: boolean) => A | PromiseLike<A>) | null,
    onError?: ((error: unknown) => B | PromiseLike<B>) | null,
  ): Promise<A | B> {
    this.isAwaited = true;
    return this.#result.then(onResult, onError);
  }
}

/** Runs `receive`, which calls back if the message is new. The transaction can commit once that has happened, or the answer is awaited. */
export function requireAwait(tx: unknown, receive: (onFirst: () => void) => Promise<boolean>): Promise<boolean> {
  let isFirst = false;
  const answer = new Answer(
    receive(() => {
      isFirst = true;
    }),
  );
  scopeOf(tx)?.live?.objections.push(() => (isFirst || answer.isAwaited ? undefined : new OutboxError(NOT_AWAITED)));
  return answer;
}
