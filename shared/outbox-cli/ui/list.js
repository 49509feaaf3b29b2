// The messages that a search has found, and how far it has read.

import { errorText } from "./advice.js";
import { session, useEvent } from "./api.js";
import { BulkActions, tickAll } from "./bulk.js";
import { Abridged, breakable, inOrder } from "./exact.js";
import { SKIP_TARGET } from "./keyboard.js";
import { html, useEffect, useLayoutEffect, useRef, useState } from "./libraries.js";
import { useMatches } from "./matches.js";
import { badge, destinationLink, empty, table } from "./parts.js";
import { isLate } from "./result.js";
import { remember } from "./suggestions.js";
import { age, ago, counted, exactTime, link, sentence, visible, withTimes } from "./words.js";

/** The list that was shown last. Its entry in the browser's history has the same key, so Back returns to it.
 * @type {{key: number, matches: Matches, ticks: Ticks, showsPayloads: boolean} | undefined} */
let lastList;

/** @param {{filter: Filter, status?: Status, isEdited: boolean, onFailure: () => void}} props */
export function MessageList({ filter, status, isEdited, onFailure }) {
  const [earlier] = useState(lastList?.key === history.state?.key ? lastList : undefined);
  const [key] = useState(Math.random);
  useLayoutEffect(() => history.replaceState({ ...history.state, key }, ""), []);
  const [ticks, setTicks] = useState(earlier?.ticks ?? /** @type {Ticks} */ (new Set()));
  useEvent("result", (event) => isLate(event) || setTicks(new Set()));
  const [showsPayloads, setShowsPayloads] = useState(earlier?.showsPayloads ?? Boolean(filter.payload_matches));
  const { matches, isBusy, isLive, error, goOn } = useMatches(filter, ticks === "all" || ticks.size > 0, showsPayloads, earlier?.matches);
  lastList = { key, matches, ticks, showsPayloads };
  const { found, nSteps } = matches;
  useEffect(() => remember(found), [found]);
  useEffect(() => {
    if (error && nSteps === 0) onFailure();
  }, [error]);
  useReturnToOpened(found, isBusy);
  const canAct = !session().read_only && found.length > 0;

  /** @param {number} id */
  function toggle(id) {
    const ticked = new Set(ticks === "all" ? found.map((item) => item.id) : ticks);
    setTicks(ticked.delete(id) ? ticked : ticked.add(id));
  }
  /** @param {Item} item */
  const name = ({ id, message_type, excerpt }) => html`<div class="check">
    ${canAct && html`<input type="checkbox" aria-label="Tick #${id}" checked=${ticks === "all" || ticks.has(id)} onChange=${() => toggle(id)} />`}
    <a id=${linkId(id)} href=${link("message", { id })} onClick=${() => history.replaceState({ key, opened: id }, "")}>${breakable(visible(message_type))} #${id}</a>
  </div>${showsPayloads && excerpt && excerptOf(excerpt)}`;
  const payloadSwitch = html`<button onClick=${() => setShowsPayloads(!showsPayloads)}>${showsPayloads ? "Hide" : "Show"} payloads</button>`;
  const tools = [canAct && tickAll(found, ticks, setTicks), found.length > 0 && !filter.payload_matches && payloadSwitch];

  return html`
    ${error && html`<p class="box bad" role="alert">${errorText(error)} ${nSteps > 0 && "What follows may be incomplete or out of date."}</p>`}
    ${matches.skipped && skippedNote(matches.skipped, () => isBusy || goOn("skipped"))}
    ${tools.some(Boolean) && html`<div class="list-tools">${tools}</div>`}
    ${canAct && html`<${BulkActions} filter=${{ ...filter, ...matches.fixed }} ...${{ matches, status, ticks, isEdited }} onTicks=${setTicks} />`}
    <div class="list" ...${SKIP_TARGET}>
      ${matches.clues?.map(clueNote)}
      ${[matches.discarded, matches.purged].map((text) => text && html`<p class="box info" role="note">${sentence(text)}</p>`)}
      ${nSteps > 0 && found.length === 0 && !matches.discarded && !matches.clues && likelyMistake(filter)}
      ${found.length > 0 && table("Messages", found, [["Message", name], ...COLUMNS], (item) => item.id)}
      ${nSteps === 0 ? !error && empty("Loading…") : ending(matches, isBusy, isLive, () => isBusy || goOn("older"))}
    </div>`;
}

/** @param {Clue} clue */
const clueNote = ({ id, text }) =>
  html`<p class="box info" role="note">${sentence(withTimes(text))} ${id && html`<a href=${link("message", { id })}>Open #${id}</a>`}</p>`;

/** An erasure leaves a long digest in place of a group or a correlation id. @param {string | null} name */
const keyOf = (name) =>
  name && /^erased:[0-9a-f]{64}$/.test(name) ? html`<${Abridged} text=${name}>${badge("erased")}<//>` : visible(name ?? "");

/** @param {number} id */
const linkId = (id) => `message-${id}`;

/** Goes to the message that was opened from this entry of the browser's history, if the first results have it.
 * @param {Item[]} found @param {boolean} isBusy */
function useReturnToOpened(found, isBusy) {
  const opened = useRef(history.state?.opened);
  useEffect(() => {
    const anchor = opened.current && document.getElementById(linkId(opened.current));
    anchor?.scrollIntoView({ block: "center" });
    anchor?.focus();
    if (anchor || !isBusy) opened.current = undefined;
  }, [found, isBusy]);
}

/** @type {Column<Match>[]} */
const COLUMNS = [
  ["Status", statusOf],
  ["Destination", (item) => destinationLink(item.destination)],
  ["Correlation id", (item) => keyOf(item.correlation_id)],
  ["Group", (item) => keyOf(item.message_group)],
  [
    "Enqueued",
    (item) => html`<${Abridged} text=${exactTime(item.created_at)}>${ago(item.age_seconds + secondsSinceRead(item))}<//>`,
    "number",
  ],
];

/** Ages come from the database's clock. Adding this keeps them right in a list that doesn't refresh, whatever the browser's date.
 * @param {Match} item */
const secondsSinceRead = ({ readAt }) => (performance.now() - readAt) / 1000;

/** @param {Match} item */
function statusOf(item) {
  const { status, pending_status, due_in_seconds, last_error_code, replay_id } = item;
  const dueFor = secondsSinceRead(item) - (due_in_seconds ?? 0);
  const when = typeof due_in_seconds === "number" && (pending_status === "due" ? `for ${age(Math.abs(dueFor))}` : `due ${ago(dueFor)}`);
  const notes = [when, status !== "dispatched" && last_error_code, replay_id && `copy by replay ${replay_id}`];
  return html`<div class="state">${badge(pending_status ?? status)}${notes.map((note) => note && html`<small>${note}</small>`)}</div>`;
}

/** @param {Excerpt} excerpt */
const excerptOf = ({ before, found, after }) =>
  html`<code class="excerpt" dir="ltr">${inOrder(before)}${found && html`<mark>${inOrder(found)}</mark>`}${inOrder(after)}</code>`;

/** @param {Required<Unread>} skipped @param {() => void} goOn */
const skippedNote = ({ after, downTo }, goOn) => html`
  <p class="box warn heading">
    <span role="status">To reach your time range, the search skipped #${downTo} to #${after - 1}. Some of those may match.</span>
    <button onClick=${goOn}>Search the skipped messages</button>
  </p>`;

/** A row id or a UUID. */
const ID = /^(#?\d{1,18}|[\da-f]{8}(-?[\da-f]{4}){3}-?[\da-f]{12})$/i;

/** Why a search for an id may have found nothing. @param {Filter} filter */
function likelyMistake({ message_id, payload_matches = "" }) {
  /** @param {string} question @param {View} answer */
  const note = (question, answer) => html`<p class="box info" role="note"><b>${question}</b> ${answer}</p>`;
  if (message_id) {
    const attribute = html`<code class="term">message_id</code>`;
    const answer = html`This search doesn't find a message that the application has cancelled or never committed, or that was sent and purged.
      ${" "}SQS, SNS and EventBridge also give each message an id of their own, which it doesn't find either.
      ${" "}Use the received message's attribute ${attribute}, or on a bus the id in the event's detail.
      ${" "}If it was replayed some time ago, look among the replay's copies under Replays.`;
    return note("Was it cancelled, or is this AWS's id?", answer);
  }

  const text = payload_matches.trim();
  if (!ID.test(text)) return null;
  const asMessageId = html`<a href=${link("search", { message_id: text })}>message id</a>`;
  const asCorrelationId = html`<a href=${link("search", { correlation_id: text })}>correlation id</a>`;
  return note("Is this a message's id?", html`This search reads only payloads. Search for it as a ${asMessageId} or a ${asCorrelationId}.`);
}

/** Only a search that has read everything may say that no message matches.
 * @param {Matches} matches @param {boolean} isBusy @param {boolean} isLive @param {() => void} goOn */
function ending({ found, older, skipped }, isBusy, isLive, goOn) {
  const total = found.length
    ? `${counted(found.length)} found.`
    : "No message matches. Filters are exact, and purged messages are not searched.";
  const soFar = `${found.length ? counted(found.length) : "Nothing"} so far.${older ? ` Messages before #${older.after} are unread.` : ""}`;
  return html`<div class="empty">
    <p role="status">${isBusy && "Searching… "}${older || skipped ? soFar : total}</p>
    ${older && html`<p><button aria-disabled=${isBusy} onClick=${goOn}>Search older messages</button></p>`}
    ${!isLive && html`<small>Press Search to refresh this list.</small>`}
  </div>`;
}
