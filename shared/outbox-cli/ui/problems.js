// The problems of `status`, in its order: one row for each cause, with the action that helps.

import { buttons } from "./action.js";
import { session } from "./api.js";
import { html } from "./libraries.js";
import { Copy, destinationLink } from "./parts.js";
import { age, capital, link, sentence } from "./words.js";

/** @type {Record<string, string>} */
const TONES = { critical: "bad", warning: "warn", info: "info" };

/** An older admin function doesn't rank its problems. @param {Problem} problem */
const severityOf = (problem) => problem.severity ?? "warning";

/** The colour of the worst of them. @param {Problem[]} problems */
export const toneOf = (problems) => TONES[Object.keys(TONES).find((severity) => problems.some((it) => severityOf(it) === severity)) ?? ""];

/** Whether messages may wait that the counts leave out. @param {Status} status */
export const mayMissMessages = ({ problems }) =>
  problems.some((it) => ["rows_hidden", "bookmark_wrong", "table_unchecked"].includes(it.code));

/** @param {Problem[]} problems @param {Status} status @param {string} [here] The destination whose page this is. */
export function problemList(problems, status, here) {
  return html`<ol class="problems" aria-label="Problems">${problems.map((problem) => row(problem, status, here))}</ol>`;
}

/** @param {Problem} problem @param {Status} status @param {string} [here] */
function row(problem, status, here) {
  const { code, destination, title, text, symptoms = [], next } = problem;
  const severity = severityOf(problem);
  const action = actionFor(problem, status);
  const detail = title && detailOf(problem, status);
  return html`
    <li class=${TONES[severity]} key=${JSON.stringify([code, destination, problem.message_id])}>
      <span class="severity">${capital(severity)}</span>
      <span class="where">${destination ? destination !== here && destinationLink(destination) : "Whole outbox"}</span>
      <div class="what">
        <b>${title ?? text}</b>
        ${title && html`<small title=${text}>${symptoms.map((symptom) => html`<span class="symptom">${symptom}</span> · `)}${detail}</small>`}
        ${next && (action ? here && fixOf(next) : advice(next))}
      </div>
      <div class="do">${action}</div>
    </li>`;
}

/** What the title and the symptoms leave out. The whole sentence would repeat them. @param {Problem} problem @param {Status} status */
function detailOf({ code, destination, text }, { breakers, pauses, dead_letters }) {
  const breaker = breakers.find((it) => it.destination === destination);
  const pause = pauses.find((it) => it.destination === (destination ?? "*"));
  const dead = dead_letters.filter((it) => it.destination === destination && it.code !== "expired");
  if (code === "breaker_open" && breaker)
    return `breaker open after ${breaker.error_code ?? "failures"}, next try in ${age(breaker.probe_in_seconds)}`;
  if (code === "paused" && pause) return `by ${pause.by}: ${pause.reason}`;
  if ((code === "dead" || code === "groups_held") && dead.length) return dead.map((it) => it.code ?? "no code").join(", ");
  if (code === "unknown_destination") return "add it to OUTBOX_DESTINATIONS, or re-route if it is misspelt";
  return destination && text.startsWith(`${destination}: `) ? text.slice(destination.length + 2) : text;
}

/** Returns nothing if the console can't help. @param {Problem} problem @param {Status} status */
function actionFor({ code, destination: name, message_id: id }, status) {
  const destination = name ?? undefined;
  /** @param {string} text @param {string} href */
  const open = (text, href) => html`<a class="button" href=${href}>${text}</a>`;
  if (code === "bookmark_wrong") return null;
  if (id && code !== "dead") return open("Open message", link("message", { id }));
  if (code === "expired") return open("See them", link("dead", { destination, code }));
  if (code === "dead" || code === "groups_held") return open("See why", link("dead", { destination }));
  if (session().read_only) return null;
  if (code === "replay_unfinished") return open("Continue or cancel", link("replays", {}));
  if (code === "paused") return buttons(["Resume"], destination ?? "all destinations", { destination });
  if (!destination) return null;
  // A resume would end its own pause too, and nothing is tried during a pause of all.
  const isPaused = status.pauses.some((pause) => [destination, "*"].includes(pause.destination));
  if (code === "breaker_open" && !isPaused) return buttons(["Retry"], destination, { destination });
  if (code !== "unknown_destination") return null;
  const isLarge = status.destinations.some((row) => row.destination === destination && row.is_bounded);
  return buttons(["Re-route"], `the waiting messages of ${destination}`, { destination, pending: true }, { isLarge });
}

/** Advice is a command, a sentence, or a sentence that ends in a command. */
const COMMAND = /(?<=^|: )(outbox|SELECT|VACUUM|GRANT|ALTER) /;

/** @param {string} next */
function advice(next) {
  const start = next.search(COMMAND);
  if (start < 0) return html`<p class="advice">${sentence(next)}</p>`;
  const command = next.slice(start);
  return html`<p class="advice">${capital(next.slice(0, start))}<code>${command}</code><${Copy} text=${command} what="the command" /></p>`;
}

/** The sentences before the one with the command, which a button replaces. @param {string} next */
function fixOf(next) {
  const start = next.search(COMMAND);
  const fix = start < 0 ? next : next.slice(0, next.lastIndexOf(". ", start) + 1);
  return fix && html`<p class="advice">${sentence(fix)}</p>`;
}
