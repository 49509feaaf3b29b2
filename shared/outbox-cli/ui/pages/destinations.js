// Each destination's target, state and backlog, the worst first.

import { buttons } from "../action.js";
import { useKnownDestinations } from "../api.js";
import { filterBar } from "../filters.js";
import { html } from "../libraries.js";
import { badge, destinationLink, empty, loaded, table, useFirst } from "../parts.js";
import { stillGoOut } from "../pause.js";
import { mayMissMessages, toneOf } from "../problems.js";
import { age, count, counted, link, visible } from "../words.js";

/** The problems that name no destination, but delay each one that has due messages. */
export const NO_RELAY_SENDS = ["read_only", "relay_not_running", "relay_failed", "waiting_for_run"];

/** @param {PageProps} props */
export function Destinations({ query: { name = "" }, status }) {
  return html`
    ${filterBar("destinations", { name: "Name" }, { name })}
    ${loaded(status, (data) => html`<${DestinationTable} status=${data} name=${name} first=${50} />`)}
    <small>A new destination is listed once a relay has run with it. To pause one before that, enter its full name.</small>`;
}

/** @param {{status: Status, name?: string, first: number}} props */
export function DestinationTable({ status, name = "", first }) {
  const targets = new Map(useKnownDestinations().map((known) => [known.name, known.target]));
  const backlogs = new Map(status.destinations.map((row) => [row.destination, row]));
  const troubled = [...status.problems, ...status.breakers, ...status.pauses].flatMap((it) => it.destination ?? []);
  const others = [...backlogs.keys(), ...targets.keys()].sort();
  const names = [...new Set([...troubled, ...others])].filter((it) => it !== "*" && it.toLowerCase().includes(name.toLowerCase()));
  const all = names.map((destination) => backlogs.get(destination) ?? { destination });
  const [rows, more] = useFirst(all, first);

  /** The last part of a target names its queue, topic or bus. @param {Destination} row */
  function named({ destination }) {
    const target = targets.get(destination);
    return html`${destinationLink(destination)}${target && html`<small title=${target}>→ ${target.split(/[:/]/).at(-1)}</small>`}`;
  }

  /** @type {Column<Destination>[]} */
  const columns = [
    ["Destination", named],
    ["State", (row) => stateOf(row, status)],
    ["Waiting", (row) => (waiting(row) ? count(waiting(row), row.is_bounded) : ZERO), "number"],
    ["Oldest due", (row) => oldestDue(row) ?? html`<span class="zero">–</span>`, "number"],
    ["Dead", dead, "number"],
    ["Actions", (row) => pauseOrResume(row.destination, status), "actions"],
  ];
  const ofAll = pauseOf("*", status);
  return html`
    ${ofAll && html`<p class="box warn">All destinations were paused ${age(ofAll.seconds)} ago by ${ofAll.by}: ${ofAll.reason}</p>`}
    ${rows.length ? table("Destinations", rows, columns, (row) => row.destination) : empty(name ? "No destination matches." : "No destination is known yet.")}
    ${more}
    <p class="actions">
      ${name && ![...names, "*"].includes(name) && buttons(["Pause"], visible(name), { destination: name }, { suffix: visible(name) })}
      ${!name && buttons([ofAll ? "Resume" : "Pause"], "all destinations", {}, { suffix: "all" })}
    </p>`;
}

/** @param {Destination} row @param {Status} status */
export function stateOf(row, status) {
  const { destination, is_unknown, held_groups } = row;
  const pause = pauseOf(destination, status) ?? pauseOf("*", status);
  const breaker = status.breakers.find((it) => it.destination === destination);
  const failing = breaker && `${breaker.error_code ?? "failing"} for ${age(breaker.seconds)}; next try in ${age(breaker.probe_in_seconds)}`;
  const isRefused = status.problems.some((it) => it.code === "target_refused" && it.destination === destination);
  const states = [
    failing && html`${badge("breaker open", "bad")}<small>${failing}</small>`,
    isRefused ? badge("relay has another target", "bad") : is_unknown && badge("no relay has it", "bad"),
    held_groups && badge(`${row.is_bounded ? "at least " : ""}${counted(held_groups, "group")} held`, "bad"),
    pause && html`${badge("paused", "info")}<small>${age(pause.seconds)} ago by ${pause.by}: ${pause.reason}</small>`,
    pause && row.claimed && html`<small><b>${stillGoOut(row.claimed, row.is_bounded)}</b></small>`,
  ].filter(Boolean);
  if (states.length) return states;
  const delays = status.problems.filter((problem) => problem.destination === destination && !["dead", "expired"].includes(problem.code));
  if (delays.some((problem) => problem.code === "producers_blocked")) return badge("producers blocked", "bad");
  if (delays.some((problem) => problem.code === "retrying")) return badge("failing", toneOf(delays));
  if (delays.length) return badge("late", toneOf(delays));
  const outages = status.problems.filter((problem) => NO_RELAY_SENDS.includes(problem.code));
  if (outages.length && row.due) return badge("waits for a relay", toneOf(outages));
  if (row.dead) return badge("has dead letters", "warn");
  if (mayMissMessages(status)) return badge("messages may wait unseen", "warn");
  return waiting(row) ? badge("active", "good") : badge("nothing waiting");
}

/** A plain INSERT can misname a destination as `*`, whose pause would be that of all. @param {string} destination @param {Status} status */
export const pauseOrResume = (destination, status) =>
  destination !== "*" && buttons([pauseOf(destination, status) ? "Resume" : "Pause"], visible(destination), { destination });

/** @param {string} destination @param {Status} status */
const pauseOf = (destination, status) => status.pauses.find((pause) => pause.destination === destination);

/** @param {Destination} row */
export const waiting = ({ due = 0, retrying = 0, scheduled = 0, claimed = 0 }) => due + retrying + scheduled + claimed;

/** @param {Destination} row */
export const oldestDue = ({ oldest_due_seconds: seconds, age_is_bounded }) => (seconds ? age(seconds) + (age_is_bounded ? "+" : "") : null);

const ZERO = html`<span class="zero">0</span>`;

/** @param {Destination} row */
const dead = ({ dead, destination, is_bounded }) =>
  dead ? html`<a class="bad" href=${link("dead", { destination })}>${count(dead, is_bounded)}</a>` : ZERO;
