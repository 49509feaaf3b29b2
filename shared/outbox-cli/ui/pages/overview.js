// The first page: is all well, since when, and what to do.

import { useLive } from "../api.js";
import { Chart } from "../chart.js";
import { html } from "../libraries.js";
import { badge, empty, loaded, table, useFirst } from "../parts.js";
import { age, count, counted, link, sentence, time } from "../words.js";
import { DestinationTable } from "./destinations.js";

const COMPACT = new Intl.NumberFormat("en", { notation: "compact", maximumFractionDigits: 1 });
const PERIODS = Object.entries({ 1: "1 hour", 24: "24 hours", 168: "7 days" });

/** @param {{query: Query}} props */
export function Overview({ query: { hours = "1" } }) {
  const status = useLive("status");
  const activity = useLive("activity", { hours: Number(hours) }, 10);
  const periods = PERIODS.map(([n, name]) => html`<a href=${link("", { hours: n })} aria-current=${n === hours}>${name}</a>`);
  return loaded(
    status,
    (data) => html`
      ${(!status.error || !data.healthy) && html`<${Verdict} status=${data} activity=${activity.data} />`}
      ${totals(data)}
      <div class="heading"><h2>Activity</h2><nav aria-label="Period">${periods}</nav></div>
      ${loaded(activity, charts)}
      <h2>Destinations</h2>
      <${DestinationTable} status=${data} first=${10} />
      ${activity.data && html`<h2>Latest runs</h2>${runs(activity.data.runs)}`}`,
  );
}

/** @param {{status: Status, activity?: ActivityReport}} props */
function Verdict({ status, activity }) {
  const { healthy, problems, notes, pauses } = status;
  const [tone, allClear] = pauses.length ? ["warn", "Paused, but nothing is overdue"] : ["good", "All is well"];
  const [shown, more] = useFirst(problems, 5);
  return html`
    <section class="box verdict ${healthy ? tone : "bad"}">
      <div class="heading">
        <h2 aria-live="polite">${healthy ? allClear : counted(problems.length, "problem")}</h2>
        <span>${healthy ? wellSince(activity) : unwellSince(status)}</span>
      </div>
      <ul>${shown.map((problem) => html`<li><b>${problem.text}</b>${advice(problem)}</li>`)}</ul>
      ${more}
      ${pauses.length > 0 && html`<a href="#/destinations">See ${counted(pauses.length, "pause")}</a>`}
      ${notes.map((note) => html`<small>${sentence(`Note: ${note.text}`)} ${note.next}</small>`)}
    </section>`;
}

/** @param {Problem} problem */
function advice({ code, next }) {
  if (code === "dead") return html`<a href="#/dead">See why, and redrive</a>`;
  if (code === "groups_held") return html`<a href="#/dead">Redrive or discard the dead message, or open it to resume its group</a>`;
  if (code === "unknown_destination") return "Add it to OUTBOX_DESTINATIONS. If the name is wrong, re-route the messages below.";
  return next && html`<code>${next}</code>`;
}

/** @param {ActivityReport} [activity] */
function wellSince(activity) {
  const since = activity?.last_trouble_at ?? activity?.recorded_since;
  return since && `No failure recorded since ${time(since)}`;
}

/** Verdicts are not stored, so this is the age of the oldest cause that has one. @param {Status} status */
function unwellSince({ problems, dead_letters, breakers, destinations, last_runs, oldest_due_seconds }) {
  /** @type {Record<string, number | undefined>} */
  const byCode = {
    due_too_long: oldest_due_seconds,
    paused: oldest_due_seconds,
    relay_not_running: last_runs.relay?.ended_seconds_ago,
    relay_failed: last_runs.relay?.ended_seconds_ago,
    purge_not_running: last_runs.purge?.ended_seconds_ago,
    purge_failed: last_runs.purge?.ended_seconds_ago,
  };
  const oldest = [
    ...problems.map(({ code }) => byCode[code] ?? 0),
    ...dead_letters.map((group) => group.oldest_dead_seconds),
    ...breakers.map((breaker) => breaker.seconds),
    ...destinations.map((row) => (row.is_unknown && row.oldest_due_seconds) || 0),
  ].reduce((a, b) => Math.max(a, b), 0);
  return oldest > 0 && `Began at least ${age(oldest)} ago`;
}

/** @param {Status} status */
function totals(status) {
  const isBounded = status.destinations.some((row) => row.is_bounded);
  const tiles = /** @type {const} */ (["due", "claimed", "retrying", "scheduled", "dead"]).map((state) => {
    const target = state === "dead" ? link("dead") : link("search", { status: state });
    return html`<a class="box" href=${target}><b>${count(status[state], isBounded)}</b> ${state}</a>`;
  });
  return html`<div class="totals">${tiles}</div>`;
}

/** @param {ActivityReport} activity */
function charts({ points, step_seconds, recorded_since }) {
  if (!recorded_since) return empty("No relay has finished a run in this period.");
  const times = points.map((point) => Date.parse(point.at) / 1000);
  const waits = points.map((point) => point.waiting_seconds);
  const longest = waits.some((wait) => wait !== null) ? `up to ${age(Math.max(...waits.map(Number)))}` : "unknown";
  /** @param {string} title @param {"published" | "failed"} name @param {string} tone */
  const counts = (title, name, tone) => {
    const values = points.map((point) => point[name]);
    const sum = count(values.reduce((a, b) => a + b));
    return html`<${Chart} title=${title} summary=${sum} tone=${tone} data=${[times, values]} format=${COMPACT.format} />`;
  };
  return html`
    <div class="charts">
      ${counts("Published", "published", "accent")}
      <${Chart} title="Oldest left waiting" summary=${longest} tone="warn" data=${[times, waits]} format=${age} />
      ${counts("Failed attempts", "failed", "bad")}
    </div>
    <small>Each bar is ${step_seconds / 60} min. Counted from finished runs since ${time(recorded_since)}.</small>`;
}

/** @param {ActivityRun[]} rows */
function runs(rows) {
  if (!rows.length) return empty("No relay or purge has finished a run yet.");
  return table("Latest runs", rows, [
    ["Function", (run) => run.function],
    ["Result", (run) => (run.error_code ? badge(run.error_code, "bad") : badge("ok", "good"))],
    ["Ended", (run) => time(run.ended_at)],
    ["Run by", (run) => run.run_by],
    ["Took", (run) => `${count(Math.round(run.duration_ms))} ms`, "number"],
    ["Messages", (run) => count(run.messages), "number"],
  ]);
}
