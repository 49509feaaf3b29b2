// The counts and the charts, of the whole outbox or of one destination.

import { Chart } from "./chart.js";
import { html } from "./libraries.js";
import { empty, loaded } from "./parts.js";
import { age, compact, count, link, time } from "./words.js";

const STATES = /** @type {const} */ (["due", "claimed", "retrying", "scheduled", "dead"]);
const PERIODS = Object.entries({ 1: "1 hour", 24: "24 hours", 168: "7 days" });

/** @param {Partial<Record<(typeof STATES)[number], number>>} counts @param {boolean} [isBounded] @param {string} [destination] */
export function totals(counts, isBounded, destination) {
  const tiles = STATES.map((state) => {
    const n = counts[state];
    const target = state === "dead" ? link("dead", { destination }) : link("search", { status: state, destination });
    const tone = n ? { due: "", claimed: "", retrying: "warn", scheduled: "", dead: "bad" }[state] : "zero";
    return html`<a class="box ${tone}" href=${target}><b>${count(n, isBounded)}</b> ${state}</a>`;
  });
  return html`<div class="totals">${tiles}</div>`;
}

/** @param {Live<ActivityReport>} activity @param {string} page @param {Query} query */
export function activitySection(activity, page, query) {
  const { hours = "1" } = query;
  const periods = PERIODS.map(([n, name]) => html`<a href=${link(page, { ...query, hours: n })} aria-current=${n === hours}>${name}</a>`);
  return html`
    <div class="heading"><h2>Activity</h2><nav aria-label="Period">${periods}</nav></div>
    ${loaded(activity, charts)}`;
}

/** @param {ActivityReport} activity */
function charts({ points, step_seconds, recorded_since, is_partial }) {
  if (!recorded_since) return empty("No relay has finished a run in this period.");
  const times = points.map((point) => Date.parse(point.at) / 1000);
  const waits = points.map((point) => point.waiting_seconds);
  const longest = waits.some((wait) => wait !== null) ? `up to ${age(Math.max(...waits.map(Number)))}` : "unknown";
  /** @param {string} title @param {"published" | "failed"} name @param {string} tone */
  const counts = (title, name, tone) => {
    const values = points.map((point) => point[name]);
    const sum = count(values.reduce((a, b) => a + b));
    return html`<${Chart} title=${title} summary=${sum} tone=${tone} data=${[times, values]} format=${compact} />`;
  };
  return html`
    <div class="charts">
      ${counts("Sent", "published", "accent")}
      <${Chart} title="Oldest due when a run ended" summary=${longest} tone="warn" data=${[times, waits]} format=${age} />
      ${counts("Failed attempts", "failed", "bad")}
    </div>
    <small>
      Each bar is ${step_seconds / 60} min. Counted from finished runs since ${time(recorded_since)}.
      ${is_partial && " Some runs did not record this destination, so the figures may be too low."}
    </small>`;
}
