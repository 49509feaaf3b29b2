// Dead letters by destination and error. An action takes all that match, not only those on the page.

import { buttons, redriveVerbs } from "../action.js";
import { advice } from "../advice.js";
import { useLive } from "../api.js";
import { filterBar } from "../filters.js";
import { html } from "../libraries.js";
import { badge, destinationLink, empty, loaded, useFirst } from "../parts.js";
import { age, count, counted, link, visible } from "../words.js";

const PARTIAL = "There are too many dead letters to count, so older causes may be missing here.";

/** @param {PageProps} props */
export function Dead({ query, status }) {
  const destination = query.destination || undefined;
  const code = query.code || undefined;
  const live = useLive("dead", { destination });
  const groups = live.data?.groups.filter((group) => !code || group.code === code) ?? [];
  const [shown, more] = useFirst(groups, 20);
  const total = groups.reduce((sum, group) => sum + group.messages, 0);
  return html`
    ${filterBar("dead", { destination: "Destination", code: "Error code" }, query)}
    ${loaded(live, ({ meanings, is_partial }) => {
      if (!total && !is_partial) return empty(destination || code ? "No dead letter matches." : "There are no dead letters.");
      return html`
        <div class="heading">
          <p>${total > 0 && `${is_partial ? "At least " : ""}${counted(total)}, ${counted(groups.length, "cause")}`}</p>
          <p class="actions">${(groups.length > 1 || is_partial) && actions(["Redrive", "Discard"], destination, code, is_partial, "all")}</p>
        </div>
        ${is_partial && html`<p class="box warn">${PARTIAL} <a href=${link("search", { status: "dead", destination, code })}>Search all of them</a></p>`}
        ${shown.map((group) => deadCard(group, meanings[group.code ?? ""], is_partial, status.data))}
        ${more}`;
    })}`;
}

/** One cause at one destination. @param {DeadCause} group @param {Meaning} meaning @param {boolean} isPartial @param {Status} [status] */
export function deadCard(
  { destination, code, messages, oldest_dead_seconds, held_groups },
  { meaning, advice: cure, can_redrive },
  isPartial,
  status,
) {
  const row = status?.destinations.find((it) => it.destination === destination);
  const [verbs, suffix] = redriveVerbs(can_redrive, code);
  // No filter selects "no code", so such a group has no actions of its own.
  return html`
    <article class="box" key=${JSON.stringify([destination, code])}>
      <div class="heading">
        <h2>${destinationLink(destination)} ${badge(code ?? "no code", "bad")}</h2>
        <span><b>${count(messages, isPartial)}</b> dead, the oldest for ${age(oldest_dead_seconds)}${isPartial && "+"}</span>
      </div>
      ${held_groups > 0 && holding(held_groups, isPartial, row)}
      <dl><dt>Meaning</dt><dd>${advice(meaning)}</dd><dt>What to do</dt><dd>${advice(cure)}</dd></dl>
      <p class="actions">
        ${code && actions(verbs, destination, code, isPartial, suffix)}
        <a href=${link("search", { status: "dead", destination, code })}>List the messages</a>
        ${code && actions(["Discard"], destination, code, isPartial)}
      </p>
    </article>`;
}

/** `status` counts the held messages only by destination. @param {number} nGroups @param {boolean} isPartial @param {DestinationRow} [row] */
function holding(nGroups, isPartial, row) {
  const behind = row?.held
    ? ` In all, ${row.is_bounded ? "at least " : ""}${counted(row.held)} of this destination ${row.held === 1 ? "is" : "are"} held behind dead letters.`
    : "";
  return html`<p class="box bad"><b>Holds ${isPartial ? "at least " : ""}${counted(nGroups, "group")}.</b>${behind}</p>`;
}

/** @param {Button[]} verbs @param {string | undefined} destination @param {string | undefined} code */
function actions(verbs, destination, code, isLarge = false, suffix = "") {
  const what = ["all dead letters", destination && `of ${visible(destination)}`, code && `with ${visible(code)}`].filter(Boolean).join(" ");
  return buttons(verbs, what, { destination, code, all: true }, { suffix, isLarge });
}
