// The problems of `status`, in its order: one row for each cause, with the action that helps.

import { buttons } from "./action.js";
import { advice, adviceBeforeCommand, adviceOnMessage } from "./advice.js";
import { session } from "./api.js";
import { html } from "./libraries.js";
import { destinationLink } from "./parts.js";
import { age, capital, link, visible, withCounts } from "./words.js";

/** @type {Record<string, string>} */
const TONES = { critical: "bad", warning: "warn", info: "info" };

/** The colour of the worst of them. @param {Problem[]} problems */
export const toneOf = (problems) => TONES[Object.keys(TONES).find((severity) => problems.some((it) => it.severity === severity)) ?? ""];

/** Whether messages may wait that the counts leave out. @param {Status} status */
export const mayMissMessages = ({ problems }) =>
  problems.some((it) => ["rows_hidden", "bookmark_wrong", "table_unchecked"].includes(it.code));

/** @typedef {{destination?: string, message?: ShownMessage}} Place The destination or the message whose page this is. */

/** @param {Problem[]} problems @param {Status} status @param {Place} here */
export function problemList(problems, status, here = {}) {
  return html`<ol class="problems" aria-label="Problems">${problems.map((problem) => row(problem, status, here))}</ol>`;
}

/** @param {Problem} problem @param {Status} status @param {Place} here */
function row(problem, status, here) {
  const { code, destination, consumer, title, text, symptoms = [], next } = problem;
  // Only notes have none.
  const severity = /** @type {ProblemSeverity} */ (problem.severity);
  // A message's page has its own buttons.
  const action = !here.message && actionFor(problem, status, here);
  const advised = next && adviceAt(here, next, Boolean(action));
  const detail = detailOf(problem, status);
  return html`
    <li class=${TONES[severity]} key=${JSON.stringify([code, destination, problem.message_id, consumer && next])}>
      <span class="severity">${capital(severity)}</span>
      <span class="where">${destination ? destination !== here.destination && destinationLink(destination) : visible(consumer ?? "Whole outbox")}</span>
      <div class="what">
        <b>${title}</b>
        <small title=${text}>${!consumer && symptoms.map((symptom) => html`<span class="symptom">${withCounts(symptom)}</span> · `)}${detail}</small>
        ${advised && html`<p class="advice">${advised}</p>`}
      </div>
      <div class="do">${action}</div>
    </li>`;
}

/** @param {Place} here @param {string} text @param {boolean} omitsCommand */
function adviceAt({ destination, message }, text, omitsCommand) {
  if (message) return adviceOnMessage(text, message);
  return omitsCommand ? destination && adviceBeforeCommand(text) : advice(text);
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
  if (code === "unknown_destination") return "it is misspelt, or missing from OUTBOX_DESTINATIONS";
  return destination && text.startsWith(`${destination}: `) ? text.slice(destination.length + 2) : text;
}

/** Returns nothing if the console can't help. @param {Problem} problem @param {Status} status @param {Place} here */
function actionFor({ code, destination: name, message_id: id }, status, here) {
  const destination = name ?? undefined;
  /** @param {string} text @param {string} href */
  const open = (text, href) => html`<a class="button" href=${href}>${text}</a>`;
  if (code === "bookmark_wrong") return null;
  // One message explains only one held group.
  const holdsMany = code === "groups_held" && status.destinations.some((row) => row.destination === name && row.held_groups > 1);
  if (id && code !== "dead" && !holdsMany) return open("Open message", link("message", { id }));
  if (code === "consumer_failing") return open("See the messages", link("consumers", {}));
  if (code === "expired") return open("See them", link("dead", { destination, code }));
  if (code === "dead" || code === "groups_held") return open("See why", link("dead", { destination }));
  if (code === "unknown_destination") return !here.destination && open("See what to do", link("destination", { name: destination }));
  if (session().read_only) return null;
  if (code === "replay_unfinished") return open("Continue or cancel", link("replays", {}));
  if (code === "paused") return buttons(["Resume"], destination ? visible(destination) : "all destinations", { destination });
  if (!destination) return null;
  // Nothing is tried during a pause.
  const isPaused = status.pauses.some((pause) => [destination, "*"].includes(pause.destination));
  return code === "breaker_open" && !isPaused && buttons(["Retry"], visible(destination), { destination });
}
