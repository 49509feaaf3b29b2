// Finds messages. The filters are in the address, so that a search can be shared. A payload's text is not.

import { session, useEvent } from "../api.js";
import { BulkActions } from "../bulk.js";
import { html, useEffect, useState } from "../libraries.js";
import { useMatches } from "../matches.js";
import { badge, destinationLink, empty, field, go, submitted, table } from "../parts.js";
import { remember, Suggestions, suggestionsFor } from "../suggestions.js";
import { age, counted, exactTime, link, sentence } from "../words.js";
import { MessagePage } from "./message.js";

const START = "2h or 2026-11-30T18:00Z";
const FIELDS = [
  ["Payload contains", "payload_matches", '"order_id": 4711'],
  ["Correlation id", "correlation_id"],
  ["Message id", "message_id", "a UUID, or row ids"],
  ["Group", "group"],
  ["Type", "type"],
  ["Destination", "destination"],
  ["Error code", "code"],
];
const TIMES = [
  ["Enqueued since", "since", START],
  ["Enqueued until", "until", "30m"],
];
const MORE = [
  ["Sent since", "sent_since", START],
  ["Sent until", "sent_until", "30m"],
  ["Died since", "dead_after", START],
  ["Died until", "dead_before", "30m"],
  ["Copied by replay", "replay_id", "its id"],
];
const STATES = ["pending", "due", "retrying", "scheduled", "claimed", "dispatched", "dead"];

/** The payload texts of this tab's searches. The address has only a random key, so Back works and the browser's history has no text.
 * @type {Map<string, string>} */
const payloadTexts = new Map();

/** @param {PageProps} props */
export function Search({ query: { payload: key, ...query }, status }) {
  const [isEdited, setEdited] = useState(false);
  const text = payloadTexts.get(key);
  const values = text ? { ...query, payload_matches: text } : query;
  // Without its text, the search would match more than the operator meant.
  const lost = html`<p class="box warn" role="alert">This search had a payload text, which the address doesn't keep. Type it again.</p>`;
  return [
    form(values, () => setEdited(true)),
    html`<${Suggestions} status=${status.data} />`,
    key && !text ? lost : outcome(values, isEdited),
  ];
}

/** @param {Query} values @param {() => void} onEdit */
function form(values, onEdit) {
  /** @param {string[]} definition */
  const input = ([label, name, placeholder]) =>
    field(label, name, { defaultValue: values[name], placeholder, spellcheck: false, list: suggestionsFor(name) });
  const states = STATES.map((state) => html`<option selected=${state === values.status}>${state}</option>`);

  /** @param {Event} event */
  function search(event) {
    // A link may have brought a name that really ends in a space.
    const { payload_matches: text, ...query } = submitted(event, (name, value) => name === "payload_matches" || value === values[name]);
    const key = text && Math.random().toString(36).slice(2);
    if (text) payloadTexts.set(key, text);
    go("search", { ...query, payload: key });
  }

  return html`
    <form class="search" role="search" onSubmit=${search} onInput=${onEdit}>
      <div class="filters">
        ${FIELDS.map(input)}
        <label>Status<select name="status"><option value="">any</option>${states}</select></label>
        ${TIMES.map(input)}
      </div>
      <details open=${MORE.some(([, name]) => values[name])}>
        <summary>Time of sending or death, or a replay's copies</summary>
        <div class="filters">${MORE.map(input)}</div>
      </details>
      <p class="actions follow-ups"><button class="primary">Search</button>${!session().read_only && followUps(values)}</p>
    </form>`;
}

/** Links that take the filters along. @param {Query} values */
function followUps({ destination, type, group, correlation_id, since, until, sent_since, sent_until, status = "dispatched", ...others }) {
  const replayed = { destination, message_type: type, message_group: group, correlation_id, since, sent_since };
  const canReplay = Object.values(replayed).some(Boolean) && status === "dispatched" && Object.keys(others).length === 0;
  const erased = correlation_id ? "correlation id" : group && "group";
  return [
    canReplay && html`<a href=${link("replays", { ...replayed, until, sent_until })}>Replay elsewhere, or from the archive</a>`,
    erased && html`<a href=${link("erase", correlation_id ? { correlation_id } : { group })}>Erase this ${erased}</a>`,
  ];
}

/** A single row id shows its message. @param {Query} values @param {boolean} isEdited */
function outcome(values, isEdited) {
  const { type, group, message_id, replay_id, ...others } = values;
  const ids = /^#?\d{1,18}([ ,]+#?\d{1,18})*$/.test(message_id) ? message_id.match(/\d+/g) : null;
  if (ids?.length === 1 && Object.keys(values).length === 1) return html`<${MessagePage} query=${{ id: ids[0] }} />`;
  // Anything but a number goes as it is, and is refused.
  const replay = /^\d{1,15}$/.test(replay_id) ? Number(replay_id) : replay_id;
  const filter = {
    message_type: type,
    message_group: group,
    replay_id: replay,
    ...others,
    ...(ids ? { ids: ids.map(Number) } : { message_id }),
  };
  return html`<${Results} filter=${filter} isEdited=${isEdited} />`;
}

/** @type {Column<Item>[]} */
const COLUMNS = [
  ["Status", statusOf],
  ["Destination", (item) => destinationLink(item.destination)],
  ["Correlation id", (item) => item.correlation_id],
  ["Group", (item) => item.message_group],
  ["Enqueued", (item) => exactTime(item.created_at)],
];

/** @param {Item} item */
function statusOf({ status, pending_status, due_in_seconds: seconds, last_error_code, replay_id }) {
  const when = typeof seconds === "number" && (pending_status === "due" ? `for ${age(Math.abs(seconds))}` : `due in ${age(seconds)}`);
  const notes = [when, status !== "dispatched" && last_error_code, replay_id && `copy by replay ${replay_id}`];
  return html`${badge(pending_status ?? status)}${notes.map((note) => note && html`<small>${note}</small>`)}`;
}

/** @param {Excerpt} excerpt */
const excerptOf = ({ before, found, after }) =>
  html`<code class="excerpt" dir="ltr">${before}${found && html`<mark>${found}</mark>`}${after}</code>`;

/** @param {{filter: Filter, isEdited: boolean}} props */
function Results({ filter, isEdited }) {
  const [ticks, setTicks] = useState(/** @type {Ticks} */ (new Set()));
  useEvent("result", () => setTicks(new Set()));
  const [showsPayloads, setShowsPayloads] = useState(Boolean(filter.payload_matches));
  const { matches, isBusy, isLive, error, goOn } = useMatches(filter, ticks === "all" || ticks.size > 0, showsPayloads);
  const { found, nSteps } = matches;
  useEffect(() => remember(found), [found]);
  const canAct = !session().read_only && found.length > 0;

  /** @param {number} id */
  function toggle(id) {
    const ticked = new Set(ticks === "all" ? found.map((item) => item.id) : ticks);
    setTicks(ticked.delete(id) ? ticked : ticked.add(id));
  }
  /** @param {Item} item */
  const name = ({ id, message_type, excerpt }) => html`<div class="check">
    ${canAct && html`<input type="checkbox" aria-label="Tick #${id}" checked=${ticks === "all" || ticks.has(id)} onChange=${() => toggle(id)} />`}
    <a href=${link("message", { id })}>${message_type} #${id}</a>
  </div>${showsPayloads && excerpt && excerptOf(excerpt)}`;
  const payloadSwitch = html`<p><button onClick=${() => setShowsPayloads(!showsPayloads)}>${showsPayloads ? "Hide" : "Show"} payloads</button></p>`;

  const actions = isEdited
    ? html`<p class="box" role="status">You changed the filters. Press Search before you act on the matches.</p>`
    : html`<${BulkActions} filter=${{ ...filter, ...matches.fixed }} matches=${matches} ticks=${ticks} onTicks=${setTicks} />`;

  return html`
    ${error && html`<p class="box bad" role="alert">${sentence(error)} ${nSteps > 0 && "What follows may be incomplete or out of date."}</p>`}
    ${matches.skipped && skippedNote(matches.skipped, () => isBusy || goOn("skipped"))}
    ${matches.isExact && html`<p class="box warn" role="note">The admin function is older, so this finds only the exact spelling of the text.</p>`}
    ${canAct && actions}
    ${found.length > 0 && !filter.payload_matches && payloadSwitch}
    ${found.length > 0 && table("Messages", found, [["Message", name], ...COLUMNS], (item) => item.id)}
    ${nSteps === 0 ? !error && empty("Loading…") : ending(matches, isBusy, isLive, () => isBusy || goOn("older"))}`;
}

/** @param {Required<Unread>} skipped @param {() => void} goOn */
const skippedNote = ({ after, downTo }, goOn) => html`
  <p class="box warn heading">
    <span role="status">To reach your time range, the search skipped #${downTo} to #${after - 1}. Some of those may match.</span>
    <button onClick=${goOn}>Search the skipped messages</button>
  </p>`;

/** Only a search that has read everything may say that no message matches.
 * @param {Matches} matches @param {boolean} isBusy @param {boolean} isLive @param {() => void} goOn */
function ending({ found, older, skipped }, isBusy, isLive, goOn) {
  const total = found.length ? `${counted(found.length)} found.` : "No message matches. Filters are exact, and purged messages are gone.";
  const soFar = `${found.length ? counted(found.length) : "Nothing"} so far.${older ? ` Messages before #${older.after} are unread.` : ""}`;
  return html`<div class="empty">
    <p role="status">${isBusy && "Searching… "}${older || skipped ? soFar : total}</p>
    ${older && html`<p><button aria-disabled=${isBusy} onClick=${goOn}>Search older messages</button></p>`}
    ${!isLive && html`<small>Press Search to refresh this list.</small>`}
  </div>`;
}
