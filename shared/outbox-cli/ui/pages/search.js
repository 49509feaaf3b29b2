// Finds messages. The filters are in the address, so that a search can be shared. A payload's text is not.

import { session } from "../api.js";
import { chips } from "../filters.js";
import { SEARCH_FIELD, SKIP_TARGET, skipLink } from "../keyboard.js";
import { html, useState } from "../libraries.js";
import { MessageList } from "../list.js";
import { field, go } from "../parts.js";
import { mayMissMessages } from "../problems.js";
import { Suggestions, suggestionsFor } from "../suggestions.js";
import { capital, count, link, splitTypes } from "../words.js";
import { MessagePage } from "./message.js";

const START = "2h or 2026-11-30T18:00Z";

/** Every filter but the state, by its name in the address. @type {Record<string, [label: string, example?: string]>} */
const FIELDS = {
  payload_matches: ["Payload contains", '"order_id": 4711'],
  correlation_id: ["Correlation id"],
  message_id: ["Message id", "a UUID, or row ids"],
  group: ["Group"],
  type: ["Type"],
  destination: ["Destination"],
  code: ["Error code"],
  replay_id: ["Copied by replay", "its id"],
  since: ["Enqueued since", START],
  until: ["Enqueued until", "30m"],
  sent_since: ["Sent since", START],
  sent_until: ["Sent until", "30m"],
  dead_after: ["Died since", START],
  dead_before: ["Died until", "30m"],
};
const TIMES = ["since", "until", "sent_since", "sent_until", "dead_after", "dead_before"];

/** Ids and times, which mean the same with spaces around them. Any other text is a name, and is sent as it is. */
const TRIMMED = ["message_id", "replay_id", ...TIMES];

/** What the bar's text box can search. */
const CHOICES = ["payload_matches", "correlation_id", "message_id", "group", "type"];

/** The tabs. The first one has every state. */
const STATES = ["", "pending", "due", "retrying", "scheduled", "claimed", "dispatched", "dead"];

/** The random keys of the payload texts that this tab has searched. The address has only the key, so Back works and the browser's
 * history has no text. @type {Map<string, string>} */
const payloadKeys = new Map();

let lastChoice = CHOICES[0];

/** Puts a payload's text in place of its key. A key that this tab doesn't know stays. @param {Query} query @returns {Query} */
function valuesOf(query) {
  const { payload: key, ...others } = query;
  const text = [...payloadKeys].find(([, known]) => known === key)?.[0];
  return text ? { payload_matches: text, ...others } : query;
}

/** The reverse of `valuesOf`. @param {Query} values @returns {Query} */
function queryOf({ payload_matches: text, ...others }) {
  if (!text) return others;
  const key = payloadKeys.get(text) ?? Math.random().toString(36).slice(2);
  payloadKeys.set(text, key);
  return { ...others, payload: key };
}

/** @param {PageProps} props */
export function Search({ query, status }) {
  const values = valuesOf(query);
  const [draft, setDraft] = useState(values);
  const [isOpen, setOpen] = useState(false);
  // A wrong value can only be corrected in its field.
  const onFailure = () => Object.keys(FIELDS).some((name) => values[name] && !CHOICES.includes(name)) && setOpen(true);
  const isEdited = Object.keys(FIELDS).some((name) => (draft[name] ?? "") !== (values[name] ?? ""));

  /** Searches for what is typed, with this change. @param {Query} change */
  function search(change) {
    const typed = Object.entries(draft).map(([name, text]) => [name, TRIMMED.includes(name) ? text.trim() : text]);
    go("search", queryOf({ ...Object.fromEntries(typed), ...change }));
  }

  // A link can bring a filter that has no field or tab, which needs a chip all the more.
  const inForce = Object.entries(values)
    .filter(([name, value]) => value && !(name === "status" && STATES.includes(value)))
    .map(([name, value]) => ({ ...chipOf(name, value), remove: () => search({ [name]: "" }) }));
  const counts = inForce.length === 0 && !status.error && status.data ? countsOf(status.data) : {};

  // Without its text, the search would match more than the operator meant.
  const lost = html`<p class="box warn" role="alert">This search had a payload text, which the address doesn't keep. Type it again.</p>`;
  return html`
    ${skipLink()}
    <${SearchForm} values=${values} draft=${draft} isOpen=${isOpen} onToggle=${() => setOpen(!isOpen)} onEdit=${setDraft} onSearch=${() => search({})}>
      ${inForce.length > 0 && html`<div class="in-force">${chips(inForce)}${!session().read_only && followUps(values)}</div>`}
    <//>
    <${Suggestions} status=${status.data} />
    ${dayLeftOut(values)}
    ${tabs(values, counts, isEdited ? search : undefined)}
    ${values.payload ? html`<div ...${SKIP_TARGET}>${lost}</div>` : outcome(values, isEdited, status, onFailure)}`;
}

/** People often expect a date to include its day. @param {Query} values */
function dayLeftOut({ until, sent_until, dead_before }) {
  const day = [until, sent_until, dead_before].find((end) => /^\d{4}-\d\d-\d\d$/.test(end));
  const next = day && new Date(Date.parse(day) + 86_400_000).toJSON()?.slice(0, 10);
  return (
    next && html`<p class="box info" role="note">The range ends when ${day} begins, in UTC. To include that day, end it at ${next}.</p>`
  );
}

/** @param {string} name @param {string} value */
const chipOf = (name, value) =>
  name === "payload"
    ? { label: FIELDS.payload_matches[0], value: "(not kept)" }
    : { label: FIELDS[name.replace(/#\d+$/, "")]?.[0] ?? name, value };

/** The bar, and the other fields on request.
 * @param {{values: Query, draft: Query, isOpen: boolean, onToggle: () => void, onEdit: (draft: Query) => void, onSearch: () => void, children: View}} props */
function SearchForm({ values, draft, isOpen, onToggle, onEdit, onSearch, children }) {
  const inUse = values.payload ? "payload_matches" : [lastChoice, ...CHOICES].find((name) => draft[name]);
  const [choice, setChoice] = useState(inUse ?? lastChoice);
  /** @param {Event} event */
  const textOf = (event) => /** @type {HTMLInputElement} */ (event.target).value;

  /** A newly typed text moves to the new choice, unless that has its own. A filter in force stays. @param {Event} event */
  function choose(event) {
    lastChoice = textOf(event);
    const isNew = draft[choice] && draft[choice] !== values[choice];
    if (isNew && !draft[lastChoice]) onEdit({ ...draft, [choice]: values[choice] ?? "", [lastChoice]: draft[choice] });
    setChoice(lastChoice);
  }

  /** @param {Event} event */
  function submit(event) {
    event.preventDefault();
    onSearch();
  }

  /** @param {string} name */
  const attributes = (name) => ({
    value: draft[name] ?? "",
    onInput: (/** @type {Event} */ event) => onEdit({ ...draft, [name]: textOf(event) }),
    placeholder: FIELDS[name][1] ?? "",
    spellcheck: false,
    list: suggestionsFor(name),
  });
  /** @param {string} name */
  const input = (name) => field(FIELDS[name][0], name, attributes(name));
  const others = Object.keys(FIELDS).filter((name) => name !== choice && !TIMES.includes(name));

  return html`
    <form class="filters" role="search" onSubmit=${submit}>
      <div class="bar">
        <div class="joined wide">
          <select aria-label="What to search" value=${choice} onChange=${choose}>
            ${CHOICES.map((name) => html`<option value=${name}>${FIELDS[name][0]}</option>`)}
          </select>
          <input aria-label=${FIELDS[choice][0]} autocomplete="off" ...${SEARCH_FIELD} ...${attributes(choice)} />
          <kbd aria-hidden="true">/</kbd>
        </div>
        <button class="primary">Search</button>
        <button type="button" class="opener" aria-expanded=${isOpen} onClick=${onToggle}>Filters</button>
      </div>
      ${children}
      ${isOpen && html`<div class="box panel"><div>${others.map(input)}</div><div>${TIMES.map(input)}</div></div>`}
    </form>`;
}

/** Links that take the filters along. @param {Query} values */
function followUps(values) {
  const [type, rest] = splitTypes(values);
  const { destination, group, correlation_id, since, until, sent_since, sent_until, status = "dispatched", ...others } = rest;
  const replayed = { destination, message_type: type, message_group: group, correlation_id, since, sent_since };
  const canReplay = Object.values(replayed).some(Boolean) && status === "dispatched" && Object.keys(others).length === 0;
  const erased = correlation_id ? "correlation id" : group && "group";
  return [
    canReplay && html`<a href=${link("replays", { ...replayed, until, sent_until })}>Replay elsewhere, or from the archive</a>`,
    erased && html`<a href=${link("erase", correlation_id ? { correlation_id } : { group })}>Erase this ${erased}</a>`,
  ];
}

/** `status` doesn't count dispatched messages. @param {Status} status @returns {Query} */
function countsOf(status) {
  const { due, retrying, scheduled, claimed, dead, destinations } = status;
  const cut = destinations.filter((row) => row.is_bounded);
  const plus = cut.length > 0 || mayMissMessages(status) ? "+" : "";
  const waiting = Object.entries({ pending: due + retrying + scheduled, due, retrying, scheduled, claimed });
  const isDeadCut = cut.some((row) => row.dead > 0);
  return { ...Object.fromEntries(waiting.map(([state, n]) => [state, count(n) + plus])), dead: count(dead, isDeadCut) };
}

/** @param {Query} values @param {Query} counts @param {(change: Query) => void} [searchEdited] Takes an edit along, which a link can't. */
function tabs(values, counts, searchEdited) {
  /** @param {string} status */
  function tab(status) {
    /** @param {Event} event */
    function onClick(event) {
      if (!searchEdited) return;
      event.preventDefault();
      searchEdited({ status });
    }
    return html`<a href=${link("search", queryOf({ ...values, status }))} aria-current=${status === (values.status ?? "")} onClick=${onClick}>
      ${capital(status || "all")}${counts[status] && html` <small>${counts[status]}</small>`}
    </a>`;
  }
  return html`<nav class="tabs" aria-label="State">${STATES.map(tab)}</nav>`;
}

/** A single row id shows its message. @param {Query} values @param {boolean} isEdited @param {Live<Status>} status @param {() => void} onFailure */
function outcome(values, isEdited, status, onFailure) {
  const [type, { group, message_id, replay_id, ...others }] = splitTypes(values);
  const ids = /^#?\d{1,18}([ ,]+#?\d{1,18})*$/.test(message_id) ? message_id.match(/\d+/g) : null;
  if (ids?.length === 1 && Object.keys(values).length === 1) {
    return html`<div ...${SKIP_TARGET}><${MessagePage} query=${{ id: ids[0] }} status=${status} /></div>`;
  }
  // Anything but a number goes as it is, and is refused.
  const replay = /^\d{1,15}$/.test(replay_id) ? Number(replay_id) : replay_id;
  const filter = {
    message_type: type,
    message_group: group,
    replay_id: replay,
    ...others,
    ...(ids ? { ids: ids.map(Number) } : { message_id }),
  };
  return html`<${MessageList} filter=${filter} status=${status.error ? undefined : status.data} ...${{ isEdited, onFailure }} />`;
}
