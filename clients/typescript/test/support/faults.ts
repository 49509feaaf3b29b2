// Random requests in correct code that meet locks, timeouts and killed connections. Each step adds a line to a cart, with its message.

import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import pg from "pg";
import { messageOf } from "./cases.js";
import type { Database } from "./database.js";
import type { Library } from "./libraries.js";
import { seeded } from "./programs.js";

/** Every timeout has this length. The times only make a fault likely: the outcome must be right at any speed. */
const TIMEOUT_MS = 15;
/** Long enough for a statement to time out, and then its ROLLBACK. */
const DELAY_MS = 5 * TIMEOUT_MS;
/** A statement without an answer after this time was dropped by its library. */
const DROPPED_AFTER_MS = 3000;

const ORDERS = ["write first", "enqueue first", "together"] as const;
const BLOCKS = ["none", "none", "savepoint", "caught savepoint", "caught"] as const;
const DELAYS = ["none", "locked cart", "locked message", "slow call"] as const;
const FAULTS = ["none", "kill", "query_timeout", "query_timeout", "statement_timeout", "idle_in_transaction_session_timeout"] as const;

export type Request = ReturnType<typeof randomRequest>;
type Step = Request["steps"][number];

export function randomRequest(seed: number) {
  const { below, pick } = seeded(seed);
  const step = () => ({ order: pick(ORDERS), block: pick(BLOCKS), delay: pick(DELAYS), fault: pick(FAULTS) });
  return { hasTimeLimit: below(2) === 0, steps: Array.from({ length: 1 + below(2) }, step) };
}

/** All clients of pg, whichever library made them. A timeout is set only for a step, so that a slow machine doesn't fail the others. */
const clients: (pg.Client & { processID?: number; connectionParameters: object })[] = [];
const connect = pg.Client.prototype.connect;
pg.Client.prototype.connect = function (this: pg.Client, ...args: []) {
  // Drizzle and Kysely leave this listener to the application.
  clients.push(this.on("error", () => {}) as never);
  return Reflect.apply(connect, this, args);
} as typeof connect;

const BY_NAME = "FROM pg_stat_activity WHERE application_name = $1";

/** The client with this `application_name`, if that is one of pg. */
export async function clientNamed({ owner }: Database, name: string) {
  const pid = (await owner.query(`SELECT pid ${BY_NAME}`, [name])).rows[0]?.pid;
  return clients.findLast((client) => client.processID === pid);
}

/** Sets it for the connection with this `application_name`. Returns a function that removes it. */
export async function setQueryTimeout(database: Database, name: string, timeout: number | false): Promise<() => void> {
  const settings = (await clientNamed(database, name))?.connectionParameters ?? {};
  Object.assign(settings, { query_timeout: timeout });
  return () => Object.assign(settings, { query_timeout: false });
}

/** Runs the requests side by side. Returns the lines of the steps that were reported as committed, and how many requests failed. */
export async function runRequests(database: Database, library: Library, name: string, requests: Request[]) {
  const { owner } = database;
  const outbox = library.createOutbox();
  const unfinished: Promise<unknown>[] = [];
  let count = 0;

  function watch<T>(promise: Promise<T>): Promise<T> {
    unfinished.push(promise.catch(() => {}));
    return promise;
  }

  async function addLine(tx: unknown, { order, delay, fault }: Step): Promise<string> {
    const sql = library.byHand.bind(null, tx);
    const text = `${name}/${count++}`;
    const message = messageOf({ payload: text, messageId: randomUUID() });

    await owner.query("INSERT INTO cart (id) VALUES ($1)", [text]);
    await sql`SELECT set_config('application_name', ${text}, true)`;
    const reset = await setQueryTimeout(database, text, fault === "query_timeout" && delay !== "none" && TIMEOUT_MS);
    const blocker = await owner.connect();
    await blocker.query("BEGIN");
    if (delay === "locked cart") await blocker.query("SELECT FROM cart WHERE id = $1 FOR UPDATE", [text]);
    if (delay === "locked message") {
      await blocker.query("SELECT outbox.enqueue($1, $2, '{}', NULL, $3::uuid)", [
        message.destination,
        message.messageType,
        message.messageId,
      ]);
    }

    const interfere = async () => {
      if (delay !== "none") await sleep(TIMEOUT_MS);
      if (fault === "kill") await blocker.query(`SELECT pg_terminate_backend(pid) ${BY_NAME}`, [text]);
      if (delay !== "none") await sleep(DELAY_MS);
      reset();
      await blocker.query("ROLLBACK").finally(() => blocker.release());
    };
    const interfering = watch(interfere());
    if (fault.endsWith("_timeout") && fault !== "query_timeout") await sql`SELECT set_config(${fault}, ${String(TIMEOUT_MS)}, true)`;

    const write = async () =>
      library.nestedWrite?.(tx, text, text) ??
      sql`WITH edited AS (UPDATE cart SET version = 1 WHERE id = ${text} RETURNING id) INSERT INTO line SELECT id, id FROM edited RETURNING text`;
    const enqueue = () => outbox.enqueue(tx, message);
    const [first, second] = order === "enqueue first" ? [enqueue, write] : [write, enqueue];
    const afterCall = async () => (delay === "slow call" ? interfering.then(second) : second());
    await (order === "together" ? Promise.all([first(), afterCall()]) : first().then(afterCall));
    await interfering;
    return text;
  }

  async function runStep(tx: unknown, step: Step): Promise<string[]> {
    const work = (inner: unknown) => watch(addLine(inner, step));
    const savepoint = () => (library.lacksSavepoints ? library.createOutbox({}, tx).transaction(work) : library.savepoint(tx, work));
    const adding = (step.block.endsWith("savepoint") ? savepoint() : work(tx)).then((text) => [text as string]);
    return step.block.startsWith("caught") ? adding.catch(() => []) : adding;
  }

  async function runSteps(tx: unknown, steps: Step[]): Promise<string[]> {
    const lines: string[] = [];
    for (const step of steps) lines.push(...(await runStep(tx, step)));
    return lines;
  }

  const run = ({ steps, hasTimeLimit }: Request) =>
    outbox.transaction((tx) => watch(runSteps(tx, steps)), hasTimeLimit ? library.timeLimit?.(DELAY_MS) : undefined);
  const outcomes = await Promise.allSettled(requests.map(run));
  // Every caller has its answer, but work that was given up may still try to write.
  const finishWork = async () => {
    while (unfinished.length > 0) await unfinished.pop();
  };
  await (library.dropsStatements ? Promise.race([finishWork(), sleep(DROPPED_AFTER_MS)]) : finishWork());
  return {
    reported: outcomes.flatMap((outcome) => (outcome.status === "fulfilled" ? outcome.value : [])),
    failures: outcomes.filter(({ status }) => status === "rejected").length,
  };
}
