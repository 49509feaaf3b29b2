// What a count of messages has found: how many, of which types, and what else the change would do.

import { useOnce } from "./api.js";
import { dryRun } from "./dialog.js";
import { breakable } from "./exact.js";
import { html, useLayoutEffect } from "./libraries.js";
import { loaded, selectionPairs } from "./parts.js";
import { count, counted, exactTime, link, visible } from "./words.js";

const NO_TYPES = "Could not count by type: there are too many types.";

/** The count in a dialog. @param {{verb: Button, selection: Selected, onCount: (preview?: Outcome) => void}} props */
export function DryRun({ verb, selection, onCount }) {
  const { all, pending, tried, ...filters } = selection;
  // A re-route selects and releases like a discard, which needs no new destination yet.
  const gone = verb === "Discard" ? "deleted" : verb === "Re-route" && "moved";
  const command = gone ? "discard" : "redrive";
  const live = useOnce(command, { ...selection, dry_run: true });
  useLayoutEffect(() => onCount(live.data), [live.data]);

  const attempted = tried || verb === "Send now" ? "" : "already attempted, ";
  const why = pending ? `${attempted}being sent, or no longer ${filters.status ?? "pending"}` : "no longer dead";
  return dryRun(live, ({ matched = 0, erased = 0, dead_letters = [], selection: fixed, ...preview }) => {
    const { scheduled, last_scheduled_at, skipped, expired, types, releases_held } = preview;
    const nLeftOut = filters.ids ? filters.ids.length - matched - erased : (skipped ?? 0);
    const nStaying = gone === "moved" ? dead_letters.reduce((sum, it) => sum + (it.code === "erased" ? it.messages : 0), 0) : 0;
    const { row_ids, ...times } = fixed ?? {};
    return html`
      <p>Dry run: this matches <b>${counted(matched)}</b>.${nLeftOut > 0 && ` It leaves out ${counted(nLeftOut)}: ${why}.`}</p>
      ${expired ? html`<p>It leaves out ${counted(expired)} that expired.</p>` : null}
      ${erased > 0 && html`<p>It leaves out ${counted(erased, "erased message")}, which can only be discarded.</p>`}
      ${nStaying > 0 && html`<p>That includes ${counted(nStaying, "erased message")}, which can only be discarded.</p>`}
      ${gone === "moved" && matched > 0 && html`<p>At most that many move. ${pending && "One that waits behind another of its group may have to stay."}</p>`}
      ${scheduled && last_scheduled_at ? scheduledNote(scheduled, last_scheduled_at) : null}
      ${gone && !pending && matched > 0 && releaseNote(gone, releases_held)}
      ${types && matched > 0 && typeList(types, matched)}
      ${selectionPairs({ ...filters, ...times })}`;
  });
}

/** @param {number} n @param {string} lastAt */
function scheduledNote(n, lastAt) {
  const [are, reach] = n === 1 ? ["is", "for"] : ["are", "the last for"];
  return html`<p><b>${count(n)} of them ${are} scheduled for later, ${reach} ${exactTime(lastAt)}.</b></p>`;
}

/** The number is missing if its query has failed. @param {string} gone @param {number | null} [n] */
function releaseNote(gone, n) {
  if (n === 0) return null;
  if (!n) return html`<p>Any groups that they hold go on without them. The held messages could not be counted.</p>`;
  return html`<p><b>This releases ${counted(n, "held message")}.</b> Their groups go on without the ${gone} ones.</p>`;
}

/** Reads every waiting message of the destination, so it is shown only on request. @param {{destination: string}} props */
export function WaitingTypes({ destination }) {
  const live = useOnce("discard", { destination, pending: true, tried: true, dry_run: true });
  /** @param {string} type */
  const searchFor = (type) => link("search", { status: "pending", destination, type });
  return loaded(live, ({ matched = 0, skipped, types }) => {
    if (!types) return html`<p role="status">${NO_TYPES}</p>`;
    const claimed = skipped ? ` That leaves out ${count(skipped)} that a relay is sending.` : "";
    return html`<p role="status">Counted ${counted(matched)}.${claimed}</p>${matched > 0 && typeList(types, matched, searchFor)}`;
  });
}

/** @param {TypeCounts} types @param {number} total @param {(type: string) => string} [addressOf] Makes each type a link. */
function typeList({ largest, other_types, other_messages }, total, addressOf) {
  /** @param {string} type */
  function name(type) {
    const text = html`<bdi>${breakable(visible(type))}</bdi>`;
    return addressOf ? html`<a href=${addressOf(type)}>${text}</a>` : text;
  }
  /** @param {View} label @param {number} n */
  const row = (label, n) => html`<li>${label} <b>${count(n)}</b><progress aria-hidden="true" value=${n} max=${total} /></li>`;
  return html`<ul class="types" aria-label="Messages by type">
    ${largest.map(({ message_type, messages }) => row(name(message_type), messages))}
    ${other_types > 0 && row(html`<span class="muted">${counted(other_types, "other type")}</span>`, other_messages)}
  </ul>`;
}
