// Who did what, and why.

import { useLive } from "../api.js";
import { html } from "../libraries.js";
import { badge, empty, listed, loaded, pairs, table } from "../parts.js";
import { count, exactTime, link, time, visible } from "../words.js";

/** @type {Column<AuditRow>[]} */
const COLUMNS = [
  ["When", (entry) => time(entry.acted_at)],
  ["Who", (entry) => html`${entry.actor}<small>as ${entry.db_user}</small>`],
  ["Action", actionOf],
  ["Selection", selection],
  ["Reason", (entry) => entry.reason],
  ["Messages", (entry) => entry.n_messages > 0 && count(entry.n_messages), "number"],
];

/** @param {{query: Query}} props */
export function Audit({ query }) {
  return loaded(
    useLive("audit", { after: Number(query.after) || undefined }),
    ({ entries, next }) => html`
      ${entries.length ? table("Audit", entries, COLUMNS) : empty("No entries. Every change that an operator makes appears here.")}
      ${next && html`<p><a href=${link("audit", { after: next })}>Older entries</a></p>`}`,
  );
}

/** The table calls a move of dead letters a redrive, and a retry a resume. @param {AuditRow} entry */
function actionOf({ action, selection }) {
  if (selection.breaker_only) return badge("retry");
  return badge(action === "reroute" || (action === "redrive" && selection.to) ? "re-route" : action.replace("give_up", "give-up"));
}

/** @param {AuditRow} entry */
function selection(entry) {
  if (["pause", "resume"].includes(entry.action) && entry.selection.destination === "*") return "all destinations";
  if (entry.selection.breaker_only) return pairs({ "closed the breaker of": visible(String(entry.selection.destination)) });
  const parts = Object.entries(entry.selection).filter(([name, value]) => value && !["operation", "unfinished"].includes(name));
  /** @param {unknown} value */
  const brief = (value) => (Array.isArray(value) ? listed(value) : visible(String(value)));
  /** @param {[string, unknown]} part */
  const readable = ([name, value]) =>
    name.endsWith("_ms") ? [name.slice(0, -3), exactTime(new Date(Number(value)).toJSON() ?? brief(value))] : [name, brief(value)];
  return parts.length ? pairs(Object.fromEntries(parts.map(readable))) : "all";
}
