// The bar that reports a change. After a redrive it follows the messages until each is sent or dead again.

import { refresh, send, useEvent } from "./api.js";
import { html, useEffect, useState } from "./libraries.js";
import { pausesOf, waitsFor } from "./pause.js";
import { count, link, sentence } from "./words.js";

/** The most ids in one request, and the most requests for one redrive. */
const IDS_PER_REQUEST = 1000;
const MAX_REQUESTS = 10;

const MAX_BARS = 3;

/** The first dead messages that a redrive of this selection takes. A failed search must not prevent the redrive.
 * @param {Selected} selected @param {string} [counted] The count's cutoff, which starts with its time in microseconds. */
export async function deadIds({ ids, all, pending, ...filters }, counted) {
  if (ids) return ids;
  if (counted) filters.dead_before ??= new Date(Number.parseInt(counted, 10) / 1000).toISOString();
  /** @type {number[]} */
  const found = [];
  const filter = { ...filters, status: "dead", oldest_first: true, limit: IDS_PER_REQUEST };
  /** It skips expired messages, unless they are named. @param {Item} message */
  const isTaken = (message) => filters.code || filters.message_id || message.last_error_code !== "expired";
  /** @type {number | undefined} */
  let after;
  for (let n = 0; n < MAX_REQUESTS; n++) {
    const page = await send("search", { ...filter, after }).catch(() => null);
    found.push(...(page?.messages ?? []).filter(isTaken).map((message) => message.id));
    if (!page?.next) break;
    after = page.next;
  }
  return found;
}

/** @param {Result} result */
export const report = (result) => dispatchEvent(new CustomEvent("result", { detail: result }));

/** @param {Event} event */
export const isLate = (event) => /** @type {CustomEvent<Result>} */ (event).detail.isLate;

/** Stands outside the pages, because a change may end after the operator has moved on. @param {{status?: Status}} props */
export function Results({ status }) {
  const [results, setResults] = useState(/** @type {Result[]} */ ([]));
  useEvent("result", (event) => {
    const result = /** @type {CustomEvent<Result>} */ (event).detail;
    setResults((shown) => [...shown.filter(({ topic }) => !topic || topic !== result.topic), result].slice(-MAX_BARS));
  });
  /** @param {Result} result */
  const dismiss = (result) => setResults((shown) => shown.filter((other) => other !== result));
  return html`
    <div class="result" role="status">${results.map((it) => html`<${Bar} key=${it} ...${it} status=${status} onDismiss=${() => dismiss(it)} />`)}</div>`;
}

/** @param {Result & {status?: Status, onDismiss: () => void}} props */
function Bar({ text, details, tone = "info", redrive, sentTo, isUnfinished, status, onDismiss }) {
  const { data: seen, error } = useFollowed(redrive?.ids);
  const fate = redrive && seen && fateOf(redrive, seen);
  const isOpen = isUnfinished || (redrive && (!fate || fate.nWaiting > 0));
  // The operator may look at other pages while the messages wait.
  useEvent("hashchange", () => isOpen || onDismiss());
  useEvent("dialog", (event) => {
    const opened = /** @type {CustomEvent<View>} */ (event).detail;
    if (opened && !isOpen) onDismiss();
  });
  const waitingAt = fate ? fate.waiting.map((message) => message.destination) : (sentTo ?? []);
  const pauses = waitingAt.length > 0 ? pausesOf(status, waitingAt).slice(0, 3) : [];
  const fateTone = fate?.nDead ? "bad" : pauses.length > 0 ? "warn" : fate?.nSent && !isOpen && "good";
  return html`
    <div class="box ${fateTone || tone}">
      <div>
        <p>${text} ${redrive && !fate && !error && "Checking whether they are sent…"}</p>
        ${details}
        ${fate && fateView(fate, redrive.nRedriven)}
        ${pauses.map((pause) => html`<p>${waitsFor(pause)}</p>`)}
        ${error && html`<p>${sentence(`can't check whether they were sent: ${error}`)}</p>`}
      </div>
      <button onClick=${onDismiss}>Dismiss</button>
    </div>`;
}

/** @param {Seen} message */
const isFinished = ({ state }) => state === "dispatched" || state === "dead";

/** Polls the messages until all are finished. Those that were deleted drop out. @param {number[]} [ids] @returns {Live<Seen[]>} */
function useFollowed(ids) {
  const [live, setLive] = useState(/** @type {Live<Seen[]>} */ ({}));
  useEffect(() => {
    let isShown = true;
    /** @param {number[]} open */
    async function follow(open) {
      /** @type {Seen[]} */
      let finished = [];
      for (let pause = 500; isShown && open.length > 0; pause = Math.min(pause * 1.5, 5000)) {
        try {
          const seen = await look(open);
          const waiting = seen.filter((message) => !isFinished(message));
          if (waiting.length < open.length) refresh();
          setLive({ data: [...finished, ...seen] });
          finished = [...finished, ...seen.filter(isFinished)];
          open = waiting.map((message) => message.id);
        } catch (failure) {
          setLive((last) => ({ ...last, error: /** @type {Error} */ (failure).message }));
        }
        do await new Promise((resolve) => setTimeout(resolve, pause));
        while (isShown && document.hidden);
      }
    }
    follow(ids ?? []);
    return () => {
      isShown = false;
    };
  }, [ids]);
  return live;
}

/** @param {number[]} ids */
async function look(ids) {
  /** @type {Seen[]} */
  const seen = [];
  for (let from = 0; from < ids.length; from += IDS_PER_REQUEST) {
    const followed = ids.slice(from, from + IDS_PER_REQUEST).map((id) => ({ id, state: "" }));
    seen.push(...(await send("tail_poll", { after: Number.MAX_SAFE_INTEGER, followed })));
  }
  return seen;
}

/** Messages that the redrive skipped are still dead, which is not dead again. @param {NonNullable<Result["redrive"]>} redrive @param {Seen[]} seen */
function fateOf({ ids, nLeftDead }, seen) {
  const dead = seen.filter(({ state }) => state === "dead");
  const waiting = seen.filter((message) => !isFinished(message));
  return {
    nFollowed: ids.length,
    nSent: seen.length - dead.length - waiting.length,
    nWaiting: waiting.length,
    nDead: Math.max(0, dead.length - nLeftDead),
    nGone: ids.length - seen.length,
    dead,
    waiting,
  };
}

/** @param {ReturnType<typeof fateOf>} fate @param {number} nRedriven */
function fateView({ nFollowed, nSent, nWaiting, nDead, nGone, dead, waiting }, nRedriven) {
  /** @param {Seen[]} messages */
  const codes = (messages) => {
    const all = [...new Set(messages.flatMap((message) => message.last_error_code ?? []))];
    return all.length > 0 && ` (${all.slice(0, 3).join(", ")}${all.length > 3 ? ", …" : ""})`;
  };
  /** @param {Seen[]} messages */
  const commonDestination = ([{ destination }, ...others]) => others.every((it) => it.destination === destination) && destination;
  const name = nWaiting > 0 && commonDestination(waiting);
  return html`
    <p class="fate">
      ${nFollowed < nRedriven && html`<span>Of the first ${count(nFollowed)}:</span>`}
      ${nDead > 0 && html`<a class="bad" href=${link("dead", { destination: commonDestination(dead) })}>${count(nDead)} dead again${codes(dead)}</a>`}
      <span class=${nSent ? "good" : ""}>${count(nSent)} sent</span>
      ${nWaiting > 0 && html`<a href=${name ? link("destination", { name }) : link("")}>${count(nWaiting)} still waiting${codes(waiting)}</a>`}
      ${nGone > 0 && html`<span>${count(nGone)} deleted since</span>`}
    </p>`;
}
