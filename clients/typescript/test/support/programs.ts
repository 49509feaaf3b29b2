// Random programs that use a transaction carelessly, and a runner that notes what each of their promises reported.

import type { Outbox } from "outbox-relay-client";
import { messageOf } from "./cases.js";
import type { Library } from "./libraries.js";

const ACTIONS = ["write", "enqueue", "enqueueMany", "throw", "failInPostgres", "cancelStatement", "refusedMessage", "pause"] as const;
const BLOCKS = ["parallel", "race", "savepoint", "nestedOutbox", "derive", "swallow", "forget", "afterScope", "inNextTransaction"] as const;

export type Step = (typeof ACTIONS)[number] | [(typeof BLOCKS)[number], ...Step[]];

export function seeded(seed: number) {
  let state = Math.imul(seed, 0x9e3779b1);
  const below = (limit: number) => {
    state = (Math.imul(state, 1664525) + 1013904223) >>> 0;
    return Math.floor((state / 2 ** 32) * limit);
  };
  const pick = <T>(items: readonly T[]) => items[below(items.length)] as T;
  return { below, pick };
}

export function randomProgram(seed: number): Step[] {
  const { below, pick } = seeded(seed);
  const steps = (depth: number): Step[] => Array.from({ length: 1 + below(3) }, () => step(depth));
  const step = (depth: number): Step => {
    if (depth === 0 || below(5) < 2) return below(3) === 0 ? "write" : pick(ACTIONS);
    const block: Step = [pick(BLOCKS), ...steps(depth - 1)];
    return below(3) === 0 ? ["swallow", block] : block;
  };
  return steps(3);
}

/** A transaction or savepoint, as the program sees it. */
interface Scope {
  outer: Scope | undefined;
  hasResolved: boolean;
  afterwards: Promise<void>;
}

const isKept = (scope: Scope | undefined): boolean => scope === undefined || (scope.hasResolved && isKept(scope.outer));

/** Runs programs side by side, as requests do. Returns the notes and messages that the database must then have. */
export async function runPrograms(library: Library, outbox: Outbox<unknown, unknown>, name: string, programs: Step[][]) {
  const notes = new Map<string, Scope>();
  const messages = new Map<string, Scope>();
  const unfinished = new Set<Promise<unknown>>();
  const waiting: (() => Promise<unknown>)[] = [];
  let count = 0;

  function watch<T>(promise: Promise<T>): Promise<T> {
    const ended: Promise<unknown> = Promise.allSettled([promise]).then(() => unfinished.delete(ended));
    unfinished.add(ended);
    return promise;
  }

  const startLateCalls = () => Promise.allSettled(waiting.splice(0).map((start) => watch(start())));

  async function inScope(begin: (work: (tx: unknown) => Promise<void>) => Promise<unknown>, steps: Step[], outer?: Scope) {
    let end = () => {};
    const afterwards = new Promise<void>((resolve) => {
      end = resolve;
    });
    const scope = { outer, hasResolved: false, afterwards };
    try {
      await begin((tx) => watch(inOrder(tx, scope, steps)));
      scope.hasResolved = true;
    } finally {
      end();
    }
  }

  async function inOrder(tx: unknown, scope: Scope, steps: Step[]): Promise<void> {
    for (const step of steps) await (typeof step === "string" ? act(tx, scope, step) : runBlock(tx, scope, step));
  }

  async function act(tx: unknown, scope: Scope, action: (typeof ACTIONS)[number]): Promise<unknown> {
    const sql = library.byHand.bind(null, tx);
    const payload = `${name}/${count++}`;
    switch (action) {
      case "write":
        await sql`INSERT INTO note VALUES (${payload}) RETURNING text`;
        notes.set(payload, scope);
        return act(tx, scope, "enqueue");
      case "enqueue":
        await outbox.enqueue(tx, messageOf({ payload }));
        return messages.set(payload, scope);
      case "enqueueMany":
        await outbox.enqueueMany(tx, [messageOf({ payload })]);
        return messages.set(payload, scope);
      case "throw":
        throw new Error("declined");
      case "failInPostgres":
        return sql`SELECT 1 / 0`;
      case "cancelStatement":
        return sql`SELECT pg_cancel_backend(pg_backend_pid()), pg_sleep(1)::text`;
      case "refusedMessage":
        return outbox.enqueue(tx, messageOf({ payload: "" }));
      case "pause":
        return new Promise(setImmediate);
    }
  }

  async function runBlock(tx: unknown, scope: Scope, [block, ...steps]: Exclude<Step, string>): Promise<unknown> {
    const all = () => inOrder(tx, scope, steps);
    const branches = () => steps.map((step) => watch(inOrder(tx, scope, [step])));
    const ourSavepoint = () => inScope((work) => outbox.savepoint(tx, work), steps, scope);
    switch (block) {
      case "parallel":
        return Promise.all(branches());
      case "race":
        return Promise.race(branches());
      case "savepoint":
        // The package can't see a savepoint that is written in SQL, as the guide says.
        return library.lacksSavepoints ? ourSavepoint() : inScope((work) => library.savepoint(tx, work), steps, scope);
      case "nestedOutbox":
        return steps.length > 1 ? ourSavepoint() : inScope((work) => library.createOutbox({}, tx).transaction(work), steps, scope);
      case "derive":
        return inOrder(library.derive?.(tx) ?? tx, scope, steps);
      case "swallow":
        return all().catch(() => {});
      case "forget":
        return void watch(all());
      case "afterScope":
        return void watch(scope.afterwards.then(all));
      case "inNextTransaction":
        return waiting.push(all);
    }
  }

  // The late calls start outside their own async context, as those from a job queue do.
  const request = (work: (tx: unknown) => Promise<unknown>) => outbox.transaction((tx) => startLateCalls().then(() => work(tx)));
  const outcomes = await Promise.allSettled(programs.map((steps) => inScope(request, steps)));
  do {
    await inScope(request, ["write"]);
    await Promise.all(unfinished);
  } while (unfinished.size + waiting.length > 0);

  const kept = (written: Map<string, Scope>) => [...written].flatMap(([text, scope]) => (isKept(scope) ? [text] : [])).sort();
  return { notes: kept(notes), messages: kept(messages), commits: outcomes.filter(({ status }) => status === "fulfilled").length };
}
