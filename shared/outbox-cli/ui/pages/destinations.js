// Each destination's backlog, breaker and pause, the worst first.

import { buttons } from "../action.js";
import { useLive } from "../api.js";
import { html } from "../libraries.js";
import { badge, empty, field, filters, loaded, table, useFirst } from "../parts.js";
import { age, count, counted, link } from "../words.js";

/** @param {{query: Query}} props */
export function Destinations({ query: { name = "" } }) {
  return html`
    ${filters("destinations", field("Name", "name", { defaultValue: name }))}
    ${loaded(useLive("status"), (status) => html`<${DestinationTable} status=${status} name=${name} first=${50} />`)}
    <small>Idle destinations are not listed. To pause one, enter its full name.</small>`;
}

/** @param {{status: Status, name?: string, first: number}} props */
export function DestinationTable({ status, name = "", first }) {
  const pauses = new Map(status.pauses.map((pause) => [pause.destination, pause]));
  const breakers = new Map(status.breakers.map((breaker) => [breaker.destination, breaker]));
  const backlogs = new Map(status.destinations.map((row) => [row.destination, row]));
  /** @param {Destination} row */
  const isStopped = ({ destination }) => pauses.has(destination) || breakers.has(destination);
  /** Coarse, so that rows don't swap places at every refresh. @param {Destination} row */
  const rank = (row) => [isStopped(row) || row.is_unknown, Number(row.oldest_due_seconds) > 120, row.dead, true].findIndex(Boolean);
  const names = [...new Set([...backlogs.keys(), ...pauses.keys(), ...breakers.keys()])].filter((it) => it !== "*" && it.includes(name));
  const all = names.map((destination) => backlogs.get(destination) ?? { destination });
  all.sort((a, b) => rank(a) - rank(b));
  const [rows, more] = useFirst(all, first);

  /** @param {Destination} row */
  function state({ destination, is_unknown, held_groups }) {
    const pause = pauses.get(destination) ?? pauses.get("*");
    const breaker = breakers.get(destination);
    const failing =
      breaker && `${breaker.error_code ?? "failing"} for ${age(breaker.seconds)}; next try in ${age(breaker.probe_in_seconds)}`;
    const states = [
      pause && html`${badge("paused", "warn")}<small>${age(pause.seconds)} ago by ${pause.by}: ${pause.reason}</small>`,
      failing && html`${badge("breaker open", "bad")}<small>${failing}</small>`,
      is_unknown && badge("no relay has it", "bad"),
      held_groups && badge(`${counted(held_groups, "group")} held`, "bad"),
    ].filter(Boolean);
    return states.length ? states : badge("active");
  }

  /** @param {Destination} row */
  function actions(row) {
    const { destination, is_bounded: isLarge } = row;
    const isStuck = waiting(row) > 0 && (row.is_unknown || isStopped(row));
    return [
      isStuck && buttons(["Re-route", "Discard"], `the waiting messages of ${destination}`, { destination, pending: true }, { isLarge }),
      breakers.has(destination) && !pauses.has(destination) && buttons(["Resume"], destination, { destination }),
      buttons([pauses.has(destination) ? "Resume" : "Pause"], destination, { destination }),
    ];
  }

  /** @type {Column<Destination>[]} */
  const columns = [
    ["Destination", ({ destination }) => html`<a href=${link("search", { destination })}>${destination}</a>`],
    ["State", state],
    ["Waiting", (row) => count(waiting(row), row.is_bounded), "number"],
    ["Oldest due", (row) => (row.oldest_due_seconds ? age(row.oldest_due_seconds) + (row.age_is_bounded ? "+" : "") : "–"), "number"],
    ["Dead", dead, "number"],
    ["Actions", actions, "actions"],
  ];
  const ofAll = pauses.get("*");
  return html`
    ${ofAll && html`<p class="box warn">All destinations were paused ${age(ofAll.seconds)} ago by ${ofAll.by}: ${ofAll.reason}</p>`}
    ${rows.length ? table("Destinations", rows, columns, (row) => row.destination) : empty("No message is waiting or dead here.")}
    ${more}
    <p class="actions">
      ${name && ![...names, "*"].includes(name) && buttons(["Pause"], name, { destination: name }, { suffix: name })}
      ${!name && buttons([ofAll ? "Resume" : "Pause"], "all destinations", {}, { suffix: "all" })}
    </p>`;
}

/** @param {Destination} row */
const waiting = ({ due = 0, retrying = 0, scheduled = 0, claimed = 0 }) => due + retrying + scheduled + claimed;

/** @param {Destination} row */
const dead = ({ dead, destination, is_bounded }) =>
  dead ? html`<a href=${link("dead", { destination })}>${count(dead, is_bounded)}</a>` : "0";
