// The first page: is all well, since when, and what to do.

import { activitySection, totals } from "../activity.js";
import { advice } from "../advice.js";
import { useLive } from "../api.js";
import { FailingTable } from "../failures.js";
import { html } from "../libraries.js";
import { badge, empty, loaded, table } from "../parts.js";
import { problemList, toneOf } from "../problems.js";
import { age, count, counted, sentence, time } from "../words.js";
import { DestinationTable } from "./destinations.js";

/** @param {PageProps} props */
export function Overview({ query, status }) {
  const activity = useLive("activity", { hours: Number(query.hours ?? 1) }, 10);
  return loaded(status, (data) => {
    const isBounded = data.destinations.some((row) => row.is_bounded);
    const top = (!status.error || !data.healthy) && verdict(data, activity.data);
    if (data.has_only_consumers) {
      const failing = data.failing ? html`<${FailingTable} groups=${data.failing} />` : empty("No message is failing in a consumer.");
      return html`${top}<h2>Consumers</h2>${failing}`;
    }
    return html`
      ${top}
      ${totals(data, isBounded)}
      ${activitySection(activity, "", query)}
      <h2>Destinations</h2>
      <${DestinationTable} status=${data} first=${10} />
      ${activity.data && html`<h2>Latest runs</h2>${runs(activity.data)}`}`;
  });
}

/** @param {Status} status @param {ActivityReport} [activity] */
function verdict(status, activity) {
  const { healthy, problems, notes, pauses } = status;
  const [tone, allClear] = pauses.length ? ["warn", "Paused, but nothing is overdue"] : ["good", "All is well"];
  return html`
    <section class="verdict">
      <div class="heading ${healthy ? tone : toneOf(problems)}">
        <h2 aria-live="polite">${healthy ? allClear : counted(problems.length, "problem")}</h2>
        <span>${healthy ? wellSince(activity) : unwellSince(status)}</span>
      </div>
      ${problems.length > 0 && problemList(problems, status)}
      ${
        (notes.length > 0 || (healthy && pauses.length > 0)) &&
        html`<div class="notes">
          ${healthy && pauses.length > 0 && html`<a href="#/destinations">See ${counted(pauses.length, "pause")}</a>`}
          ${notes.map((note) => html`<small>${sentence(`Note: ${note.text}`)} ${note.next && advice(note.next)}</small>`)}
        </div>`
      }
    </section>`;
}

/** @param {ActivityReport} [activity] */
function wellSince(activity) {
  const since = activity?.last_trouble_at ?? activity?.recorded_since;
  return since && `No failure recorded since ${time(since)}`;
}

/** Verdicts are not stored, so this is the age of the oldest cause that has one. @param {Status} status */
function unwellSince({ problems, dead_letters, breakers, destinations, last_runs, oldest_due_seconds, failing = [] }) {
  /** @type {Record<string, number | undefined>} */
  const byCode = {
    due_too_long: oldest_due_seconds,
    paused: oldest_due_seconds,
    consumer_failing: Math.max(0, ...failing.map((group) => group.repeated_seconds ?? 0)),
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
  return oldest > 0 && `${problems.length > 1 ? "The oldest began" : "Began"} at least ${age(oldest)} ago`;
}

/** One line, which opens by itself only if a run failed. @param {ActivityReport} activity */
function runs({ runs, now }) {
  if (!runs.length) return empty("No relay or purge has finished a run yet.");
  const nFailed = runs.filter((run) => run.error_code).length;
  const ago = age((Date.parse(now) - Date.parse(runs[0].ended_at)) / 1000);
  return html`
    <details class="runs" open=${nFailed > 0}>
      <summary>
        ${nFailed ? badge(`${nFailed} of ${runs.length} failed`, "bad") : badge(`${runs.length} of ${runs.length} ok`, "good")}
        ${` The last one ended ${ago} ago.`}
      </summary>
      ${table("Latest runs", runs, [
        ["Function", (run) => run.function],
        ["Result", (run) => (run.error_code ? badge(run.error_code, "bad") : "ok")],
        ["Ended", (run) => time(run.ended_at)],
        ["Run by", (run) => run.run_by],
        ["Settings", (run) => run.settings && html`<code>${run.settings}</code>`],
        ["Took", (run) => (run.duration_ms < 2000 ? `${count(run.duration_ms)} ms` : age(run.duration_ms / 1000)), "number"],
        ["Messages", (run) => count(run.messages), "number"],
      ])}
    </details>`;
}
