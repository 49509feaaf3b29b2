// Polls a queue and runs the inbox. docs/reference/inbox.md has the rules, and contributing/packages.md their reasons.

import { OutboxError, SetupError } from "../../errors.js";
import { sleep } from "../../timer.js";
import { ANSWER_MS, type Setback, type Watch } from "../delivery.js";
import type { WorkOptions } from "../inbox.js";
import { deliveriesOf, SUSPECT_DELIVERY } from "../subject.js";
import { countDown } from "../time-limit.js";
import { backoff, type Entry, FEW_TRIES, MOST_ENTRIES, openQueue, type Queue, type SqsMessage } from "./queue.js";

/** What the worker needs from its inbox, which logs each failure itself. Both calls reject if no wait would help. */
export interface Steps {
  /** Whether a message could be recorded now. */
  probe(): Promise<boolean>;
  handle(record: object, watch: Watch): Promise<"done" | Setback>;
  log(level: "info" | "warn", message: string, fields: object): void;
}

/** A received message, until the worker has no more to do for it. */
type Held = Entry & { deliveries: number; extendAt: number; isInHandler?: boolean; isStalled?: boolean };

const TICK_MS = 100;
/** With a short timeout, a slow start must not look like an outage. */
const OUTAGE_GRACE_MS = 5000;
const MOST_TRIES_TO_DELETE = 20; // About 80 seconds. After that, the message comes again as a duplicate.
const HUNG = "a handler was still running at its timeout: let this error end the process";
const OUTAGE = "the database or SQS has been unavailable for too long: let this error end the process";
const REORDERS =
  "this FIFO queue has a dead-letter queue, so a group's later messages would overtake one that keeps failing. " +
  "First raise the queue's retention to 14 days and add the alarms for a held group, and then remove its redrive policy. " +
  'If a group may go on without its failed message, pass onDead: "continue"';

const now = () => performance.now();
/** For this many seconds, a new worker expects the message that may have killed the last one. */
const youthOf = (visibility: number) => Math.min(visibility, 60);
const spread = (seconds: number, place: number) => seconds + (place % MOST_ENTRIES) * Math.min(Math.max(Math.floor(seconds / MOST_ENTRIES), 1), 60);

export async function work(url: string, steps: Steps, options: WorkOptions & { concurrency: number; timeoutMs: number }): Promise<void> {
  const { concurrency, timeoutMs, onDead } = options;
  const ending = new AbortController();
  const signal = AbortSignal.any([ending.signal, ...(options.signal ? [options.signal] : [])]);
  const failures: unknown[] = [];
  const stop = () => ending.abort();
  const fail = (error: unknown) => failures.push(error) && stop();
  const queue = await openQueue(url, options.sqs, (cause, isLasting) => {
    steps.log("warn", "a request to SQS failed", { "error.type": cause });
    if (isLasting) fail(new SetupError(`a request to SQS failed with ${cause}: check the queue's URL, the credentials and their permissions`));
  });

  /** A worker that starts in an outage must not use up deliveries. */
  async function prepare(): Promise<Settings | undefined> {
    const patience = countDown(timeoutMs + OUTAGE_GRACE_MS);
    for (let tries = 0; !signal.aborted; await sleep(backoff(++tries), signal)) {
      const attributes = await queue.attributes();
      const [isFifo, policy] = [url.includes(".fifo"), attributes?.RedrivePolicy];
      const mostDeliveries = policy ? Number(JSON.parse(policy).maxReceiveCount ?? 10) : Infinity; // Ten is SQS's default.
      if (isFifo && policy && onDead === "hold") throw new SetupError(REORDERS);
      const visibility = Math.max(Number(attributes?.VisibilityTimeout), 2); // An extension needs some time.
      // With one message from each poll, SQS itself keeps a group in order.
      if (attributes && (await steps.probe())) return { concurrency, timeoutMs, visibility, mostDeliveries, batchSize: isFifo ? 1 : MOST_ENTRIES };
      if (patience() <= 0) throw new OutboxError(OUTAGE);
    }
    return undefined;
  }

  process.on("SIGTERM", stop);
  try {
    const settings = await prepare();
    if (settings) await new Worker(queue, steps, settings, signal, fail).run();
  } finally {
    process.off("SIGTERM", stop);
  }
  if (failures.length > 0) throw failures[0];
}

type Settings = { concurrency: number; timeoutMs: number; visibility: number; mostDeliveries: number; batchSize: number };

/** A message goes from `waiting` to `running`, and then to `done`, unless it fails or is returned. */
class Worker {
  #waiting: Held[] = [];
  readonly #running = new Set<Held>();
  readonly #done: Held[] = [];
  readonly #tasks = new Set<Promise<unknown>>();
  /** The messages that the open polls may bring. */
  #requested = 0;
  #failedPolls = 0;
  #hasBacklog = false;
  #hasSeenFirstDelivery = false;
  #finishedAt: number[] = [];
  #deleteAt = Infinity;
  readonly #startedAt = now();
  /** When there was last no sign of an outage. */
  #wellAt = now();

  constructor(
    private readonly queue: Queue,
    private readonly steps: Steps,
    private readonly settings: Settings,
    private readonly stopping: AbortSignal,
    private readonly fail: (error: unknown) => void,
  ) {}

  async run(): Promise<void> {
    this.steps.log("info", "worker started", { concurrency: this.settings.concurrency });
    for (this.#advance(); !this.stopping.aborted || this.#tasks.size > 0; this.#advance()) await sleep(TICK_MS);
  }

  get #isYoung(): boolean {
    return now() < this.#startedAt + youthOf(this.settings.visibility) * 1000;
  }

  #mustRunAlone = (held: Held) => this.#isYoung && held.deliveries >= SUSPECT_DELIVERY;

  #mayStart(next: Held | undefined): boolean {
    if (!next || this.stopping.aborted || this.#running.size >= this.settings.concurrency) return false;
    return this.#running.size === 0 || ![next, ...this.#running].some(this.#mustRunAlone);
  }

  #start(task: Promise<unknown>): void {
    const ended: Promise<unknown> = task.catch(this.fail).then(() => this.#tasks.delete(ended) && this.#advance());
    this.#tasks.add(ended);
  }

  /** Starts whatever is due. It runs at each tick, and after each task. */
  #advance(): void {
    const isStopping = this.stopping.aborted;
    while (this.#mayStart(this.#waiting[0])) this.#start(this.#handle(this.#waiting.shift() as Held));
    const unfinished = [...this.#running, ...this.#waiting];
    // Messages that wait for the pool meet no outage while another handler runs.
    if (unfinished.length === 0 ? this.#failedPolls === 0 : unfinished.some((it) => it.isInHandler)) this.#wellAt = now();
    if (!isStopping && now() > this.#wellAt + this.settings.timeoutMs + OUTAGE_GRACE_MS) this.fail(new OutboxError(OUTAGE));

    if (this.#done.length >= MOST_ENTRIES || now() >= this.#deleteAt || (isStopping && this.#done.length > 0)) {
      this.#deleteAt = Infinity;
      this.#start(this.queue.apply("delete", this.#done.splice(0), (tries) => tries < (this.stopping.aborted ? FEW_TRIES : MOST_TRIES_TO_DELETE)));
    }
    // Slow handlers after quick ones leave messages waiting. Another worker may take them, if they have deliveries to spare.
    const mayReturn = this.settings.mostDeliveries > 2 && [...this.#running].some((it) => it.isInHandler);
    this.#return((it) => mayReturn && it.deliveries === 1 && it.extendAt <= now());
    const expiring = [...this.#running, ...this.#waiting].filter((it) => it.extendAt <= now());
    if (expiring.length > 0) this.#start(this.#extend(expiring));

    if (!this.stopping.aborted) this.#pollIfRoom(unfinished);
    this.#return(() => isStopping && this.#requested === 0); // An open poll would receive them again.
  }

  #return(isDue: (held: Held) => boolean): void {
    const { returned = [], kept = [] } = Object.groupBy(this.#waiting, (it) => (isDue(it) ? "returned" : "kept"));
    this.#waiting = kept;
    if (returned.length > 0) this.#start(this.queue.apply("hide", returned.map(({ record }) => ({ record, visibility: 0 }))));
  }

  #extend(expiring: Held[]): Promise<void> {
    const nextAt = now() + this.settings.visibility * 500;
    for (const held of expiring) held.extendAt = nextAt;
    return this.queue.apply("hide", expiring, (_, held) => now() < nextAt && (this.#running.has(held) || this.#waiting.includes(held)));
  }

  /** Receives ahead only about a second's work, so that slow handlers leave the backlog to other workers. */
  #pollIfRoom(unfinished: Held[]): void {
    const { concurrency, batchSize } = this.settings;
    if (unfinished.some((it) => (it.isStalled && !it.isInHandler) || this.#mustRunAlone(it))) return;
    this.#finishedAt = this.#finishedAt.filter((at, place, all) => at > now() - 1000 && all.length - place <= (batchSize - 1) * concurrency);
    const isCareful = this.#isYoung && !this.#hasSeenFirstDelivery;
    const ahead = isCareful ? 0 : this.#finishedAt.length;
    const room = isCareful ? 1 - this.#tasks.size : concurrency + ahead - unfinished.length;
    while (room - this.#requested >= Math.min(Math.max(ahead, 1), batchSize) && (this.#hasBacklog || this.#requested === 0)) {
      this.#start(this.#poll(Math.min(room - this.#requested, batchSize)));
    }
  }

  async #poll(most: number): Promise<void> {
    this.#requested += most;
    const records = await this.queue.receive(most, this.settings.visibility);
    this.#hasBacklog = Boolean(records?.length);
    this.#failedPolls = records ? 0 : this.#failedPolls + 1;
    await (records ? this.#take(records) : sleep(backoff(this.#failedPolls), this.stopping));
    this.#requested -= most;
  }

  /** If the process dies, its redelivered messages come back apart. So the one that kills it has other neighbours each time. */
  async #take(records: SqsMessage[]): Promise<void> {
    const { visibility, mostDeliveries } = this.settings;
    const [toRun, toHide]: [Held[], Entry[]] = [[], []];
    let redelivered = [...this.#running, ...this.#waiting].filter((it) => it.deliveries > 1).length;
    for (const record of records) {
      const count = deliveriesOf(record) ?? 1;
      this.#hasSeenFirstDelivery ||= count === 1;
      const mustWait = count >= SUSPECT_DELIVERY && this.#isYoung && mostDeliveries === Infinity;
      const seconds = mustWait ? spread(youthOf(visibility), Math.floor(Math.random() * MOST_ENTRIES)) : spread(visibility, count > 1 ? redelivered++ : 0);
      if (seconds !== visibility) toHide.push({ record, visibility: seconds });
      // Those behind the killer die untried. So at their next delivery, they go first.
      const place = count >= SUSPECT_DELIVERY && count % 2 === 0 ? 0 : toRun.length;
      if (!mustWait) toRun.splice(place, 0, { record, visibility: seconds, deliveries: count, extendAt: now() + visibility * 500 });
    }
    await this.queue.apply("hide", toHide); // First, because a handler may end the process at once.
    this.#waiting.push(...toRun);
  }

  /** In an outage, the message keeps its place and is tried again. A failed one comes again when its visibility ends. */
  async #handle(held: Held): Promise<void> {
    const { timeoutMs, batchSize, visibility } = this.settings;
    this.#running.add(held);
    try {
      for (let tries = 0, lost = 0; !this.stopping.aborted; await sleep(backoff(++tries), this.stopping)) {
        const outcome = await this.steps.handle(held.record, { timeoutMs, isRetry: tries > 0, onHandler: () => (held.isInHandler = true) });
        if (held.isInHandler) this.#wellAt = now();
        // A restart looks the same as a message that kills its connection each time.
        held.isStalled = outcome === "outage" || outcome === "silence" || (outcome === "lost" && ++lost < FEW_TRIES);
        held.isInHandler = false;
        // The package can't remove a silent connection from the pool, so only a new process gets a whole pool again.
        if (outcome === "silence" && now() - this.#wellAt > ANSWER_MS - 1000) this.fail(new OutboxError(OUTAGE));
        if (outcome === "hung") this.fail(new OutboxError(HUNG));
        if (held.isStalled) continue;

        this.#wellAt = now();
        this.#finishedAt.push(now());
        if (outcome !== "done") return;
        // A standard queue's deletion waits for others, to fill a batch, unless a crash could cost the message yet another delivery.
        this.#deleteAt = Math.min(this.#deleteAt, now() + (batchSize > 1 && held.deliveries === 1 ? Math.min(visibility * 250, 1000) : 0));
        return void this.#done.push(held);
      }
      this.#waiting.push(held);
    } finally {
      this.#running.delete(held);
    }
  }
}
