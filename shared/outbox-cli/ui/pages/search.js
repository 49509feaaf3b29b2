// Finds messages, newest first. Most filters have no index, so a search reads the table in short steps.

import { session, useLive } from "../api.js";
import { html, useEffect, useState } from "../libraries.js";
import { badge, destinationLink, empty, field, filters, loaded, table } from "../parts.js";
import { counted, link, time } from "../words.js";
import { MessagePage } from "./message.js";

const FIELDS = [
  ["Correlation id", "correlation_id"],
  ["Message id", "message_id", "a UUID or a row id"],
  ["Group", "group"],
  ["Type", "type"],
  ["Destination", "destination"],
  ["Error code", "code"],
  ["Since", "since", "2h or 2026-11-30T18:00Z"],
  ["Until", "until", "30m"],
];
const STATES = ["pending", "due", "retrying", "scheduled", "claimed", "dispatched", "dead"];

/** A search waits for a click after this many steps, so that a forgotten tab does not read the whole table. */
const STEPS_PER_CLICK = 20;

/** @type {Column<Item>[]} */
const COLUMNS = [
  ["Message", ({ id, message_type }) => html`<a href=${link("message", { id })}>${message_type} #${id}</a>`],
  ["Status", (item) => html`${badge(item.status)}<small>${item.status !== "dispatched" && item.last_error_code}</small>`],
  ["Destination", (item) => destinationLink(item.destination)],
  ["Correlation id", (item) => item.correlation_id],
  ["Group", (item) => item.message_group],
  ["Enqueued", (item) => time(item.created_at)],
];

/** @param {{query: Query}} props */
export function Search({ query }) {
  const states = STATES.map((state) => html`<option selected=${state === query.status}>${state}</option>`);
  const fields = html`
    ${FIELDS.map(([label, name, placeholder]) => field(label, name, { defaultValue: query[name], placeholder }))}
    <label>Status<select name="status"><option value="">any</option>${states}</select></label>`;
  const id = query.message_id?.match(/^#?(\d{1,18})$/)?.[1];
  const isCombined = id && Object.entries(query).some(([name, value]) => value && name !== "message_id");
  const refusal = html`<p class="box bad" role="alert">A message id can't be combined with other filters.</p>`;
  return html`
    ${filters("search", fields, "Search")}
    ${!session().read_only && !query.message_id && followUps(query)}
    ${isCombined ? refusal : html`<${id ? MessagePage : Results} query=${id ? { id } : query} />`}`;
}

/** Links that take the filters along. @param {Query} query */
function followUps({ destination, type, group, correlation_id, since, until, status, code }) {
  const replayed = { destination, message_type: type, message_group: group, correlation_id, since };
  const canReplay = Object.values(replayed).some(Boolean) && !code && (status ?? "dispatched") === "dispatched";
  const erased = correlation_id ? "correlation id" : group && "group";
  if (!canReplay && !erased) return null;
  return html`<p class="actions follow-ups">
    ${canReplay && html`<a href=${link("replays", { ...replayed, until })}>Replay the dispatched ones</a>`}
    ${erased && html`<a href=${link("erase", correlation_id ? { correlation_id } : { group })}>Erase this ${erased}</a>`}
  </p>`;
}

/** @param {{query: Query}} props */
function Results({ query }) {
  const [{ earlier, after, steps }, setProgress] = useState({ earlier: /** @type {Item[]} */ ([]), after: 0, steps: 0 });
  const live = useLive("search", after ? { ...query, after } : query, after ? 0 : 3);
  const found = [...earlier, ...(live.data?.messages ?? [])];
  /** @param {number} steps */
  const goOn = (steps) => setProgress({ earlier: found, after: Number(live.data?.next), steps });
  const goesOn = live.data?.ended_early && steps < STEPS_PER_CLICK && (!after || found.length < 50);
  useEffect(() => {
    if (goesOn) goOn(steps + 1);
  }, [live.data]);
  const searching = after > 0 && !live.error && (!live.data || goesOn) && empty(`Searching older messages, before #${after}…`);
  return html`
    ${earlier.length > 0 && html`<small>A long search does not refresh itself. Press Search to repeat it.</small>`}
    ${found.length > 0 && table("Messages", found, COLUMNS, (item) => item.id)}
    ${
      searching ||
      loaded(live, ({ next }) => {
        if (!next)
          return empty(
            found.length ? `${counted(found.length)} found.` : "No message matches. Filters are exact, and purged messages are gone.",
          );
        return html`<p class="actions">
          <button onClick=${() => goOn(0)}>Search older messages</button>
          <span role="status">${counted(found.length)} so far. </span>
        </p>`;
      })
    }`;
}
