// `if (!outbox.receive(...)) return` lacks its await, compiles, and handles every duplicate. Such a transaction must not commit.

import { randomBytes } from "node:crypto";
import { OutboxError } from "../errors.js";
import { STATEMENTS } from "../generated/statements.js";
import { scopeOf } from "./lookup.js";
import type { Library } from "./traits.js";

const NOT_AWAITED = "the answer of outbox.receive was not awaited, so a duplicate would be handled again: add the missing await";
/** `await` calls `then` after one turn of the microtask queue. A library that passes the promise on needs a few more. */
const TURNS_TO_AWAIT = 8;

/** Passes on the result of `read`, which it calls only when it is awaited. `await` calls `then` only on a subclass. */
class Answer extends Promise<boolean> {
  isAwaited = false;
  readonly #read: () => Promise<boolean>;

  constructor(read: () => Promise<boolean>) {
    super(() => {});
    this.#read = read;
  }

  static override readonly [Symbol.species] = Promise;

  // biome-ignore lint/suspicious/noThenProperty: This is a Promise.
  override then<A = boolean, B = never>(
    onResult?: ((isFirst: boolean) => A | PromiseLike<A>) | null,
    onError?: ((error: unknown) => B | PromiseLike<B>) | null,
  ): Promise<A | B> {
    this.isAwaited = true;
    return this.#read().then(onResult, onError);
  }
}

/** Runs `receive`, which calls back if the message is new. The transaction can commit once that has happened, or the answer is awaited. */
export function requireAwait<Tx>(library: Library<Tx>, tx: Tx, receive: (onFirst: () => void) => Promise<boolean>): Promise<boolean> {
  let isFirst = false;
  let blocker: ReturnType<typeof commitBlocker> | undefined;
  let allowing: Promise<unknown> | undefined;
  const allow = () => (allowing ??= blocker?.allow());

  const result = receive(() => {
    isFirst = true;
    allow();
  });
  const answer = new Answer(() => (allow() ? result.finally(allow) : result));
  const isSafe = () => isFirst || answer.isAwaited;

  async function blockOwnTransaction(): Promise<void> {
    for (let turn = 0; turn < TURNS_TO_AWAIT && !isSafe(); turn++) await undefined;
    if (isSafe() || !library.inTransaction(tx)) return;
    // This can't wait for the answer, because the application's COMMIT could come first.
    blocker = commitBlocker(library, tx);
    await blocker.block();
  }

  const scope = scopeOf(tx);
  if (scope) scope.live?.objections.push(() => (isSafe() ? undefined : new OutboxError(NOT_AWAITED)));
  else blockOwnTransaction().catch(() => {}); // The call fails for the same reason.
  return answer;
}

/** Lets Postgres refuse a COMMIT that the package can't see. `allow` never rejects: if it fails, so does the commit. */
function commitBlocker<Tx>(library: Library<Tx>, tx: Tx) {
  const name = `outbox_client_${randomBytes(8).toString("hex")}`;
  const run = async (sql: string) => library.query(tx, sql.replaceAll(":name", name).replace(":reason", NOT_AWAITED), []);
  return { block: () => run(STATEMENTS.block_commit), allow: () => run(STATEMENTS.allow_commit).catch(() => {}) };
}
