import { AssertionError } from "node:assert";
import { inspect } from "node:util";
import type { PayloadIn, TypeIn } from "../message.js";
import type { Outbox } from "../outbox.js";
import { enqueued } from "./database.js";
import type { AsJson, EnqueuedMessage } from "./enqueued-message.js";
import { type Filter, matcher } from "./filter.js";

const MOST_LISTED = 10;

/** Returns the one matching message. Fails if there is none, or more than one. */
export async function assertEnqueued<Tx, Options, Events = unknown, Type extends TypeIn<Events> = TypeIn<Events>>(
  outbox: Outbox<Tx, Options, Events>,
  filter: Filter<Events, Type>,
  tx?: Tx,
): Promise<EnqueuedMessage<AsJson<PayloadIn<Events, Type>>>> {
  const matches = matcher(filter);
  const all = await enqueued<Tx, Options, Events, Type>(outbox, {}, tx);
  const found = all.filter(matches);
  if (found.length > 1) fail(`expected one message with ${show(filter)}, but found ${found.length}`, found);
  return found[0] ?? fail(`expected a message with ${show(filter)}, but none of the outbox's ${all.length} matches`, all);
}

/** Fails if a message matches. */
export async function assertNotEnqueued<Tx, Options, Events = unknown, Type extends TypeIn<Events> = TypeIn<Events>>(
  outbox: Outbox<Tx, Options, Events>,
  filter: Filter<Events, Type> = {},
  tx?: Tx,
): Promise<void> {
  const found = await enqueued(outbox, filter, tx);
  if (found.length > 0) fail(`expected no message with ${show(filter)}, but found ${found.length}`, found);
}

function fail(problem: string, messages: EnqueuedMessage[]): never {
  const lines = messages.slice(-MOST_LISTED).map(({ body: _, ...message }) => {
    const given = Object.entries(message).filter(([, value]) => value !== null);
    return `  ${show(Object.fromEntries(given))}`;
  });
  if (messages.length > MOST_LISTED) lines.unshift(`  The last ${MOST_LISTED}:`);
  throw new AssertionError({ message: [problem, ...lines].join("\n"), operator: "fail" });
}

function show(value: object): string {
  return inspect(value, { depth: 5, compact: true, breakLength: Number.POSITIVE_INFINITY, maxStringLength: 200 });
}
