// One destination: its target, problems, counts and charts, and what can be done with it.

import { buttons } from "../action.js";
import { activitySection, totals } from "../activity.js";
import { session, useEvent, useLive } from "../api.js";
import { WaitingTypes } from "../counts.js";
import { Copy } from "../exact.js";
import { html, useState } from "../libraries.js";
import { empty, facts, loaded, useFirst } from "../parts.js";
import { problemList } from "../problems.js";
import { age, count, link, visible } from "../words.js";
import { deadCard } from "./dead.js";
import { NO_RELAY_SENDS, oldestDue, pauseOrResume, stateOf, waiting } from "./destinations.js";

/** @param {PageProps} props */
export const DestinationPage = (props) => (props.query.name ? html`<${Named} ...${props} />` : empty("Choose one under Destinations."));

/** @param {PageProps} props */
function Named({ query, status }) {
  const { name: destination, hours = "1" } = query;
  const known = useLive("destinations", {}, 30);
  const activity = useLive("activity", { hours: Number(hours), destination }, 10);
  const isKnown = useLive("knows_destination", { destination }, 30).data;
  return loaded(status, (data) => {
    const isListed = [...data.destinations, ...data.pauses, ...data.breakers, ...data.problems].some(
      (it) => it.destination === destination,
    );
    if (isKnown === false && !isListed) {
      const search = html`<a href=${link("search", { destination })}>search its older messages</a>`;
      return empty(html`No relay or recent message has this destination. Check its name, or ${search}.`);
    }
    /** @type {Destination} */
    const row = data.destinations.find((it) => it.destination === destination) ?? { destination };
    // A relay that doesn't run, or the pause of all, stops this destination too.
    const problems = data.problems.filter((it) =>
      it.destination
        ? it.destination === destination
        : it.severity === "critical" || ["paused", "table_unchecked"].includes(it.code) || (row.due && NO_RELAY_SENDS.includes(it.code)),
    );
    return html`
      ${problems.length > 0 && html`<section class="verdict whole">${problemList(problems, data, { destination })}</section>`}
      <section class="box summary">
        ${facts({ Target: target(known, destination), State: stateOf(row, data), "Oldest due": oldestDue(row) })}
        <p class="actions">
          ${pauseOrResume(destination, data)}
          <a class="button" href=${link("search", { destination })}>List messages</a>
          ${!session().read_only && html`<a class="button" href=${link("replays", { destination })}>Replay</a>`}
        </p>
      </section>
      ${totals(row, row.is_bounded, destination)}
      ${Boolean(row.held) && html`<p class="box bad">Held behind dead letters: <b>${count(row.held, row.is_bounded)}</b> of the waiting messages. No relay sends them until their groups are released.</p>`}
      ${waiting(row) > 0 && html`<${Waiting} row=${row} />`}
      ${activitySection(activity, "destination", query)}
      ${Boolean(row.dead) && html`<h2>Dead letters</h2><${DeadCauses} destination=${destination} status=${data} />`}`;
  });
}

/** @param {Live<KnownDestinations>} live @param {string} name */
function target({ data, error }, name) {
  if (!data) return error ? `Not known: ${error}` : "Loading…";
  const known = data.destinations.find((it) => it.name === name);
  if (!known?.target) return "No relay has recorded a target for this name.";
  return html`
    <code>${known.target}</code> <${Copy} text=${known.target} what="the target" />
    <small>Recorded by a relay ${age(known.seen_seconds_ago)} ago.</small>`;
}

/** @param {{destination: string, status: Status}} props */
function DeadCauses({ destination, status }) {
  const live = useLive("dead", { destination });
  const [shown, more] = useFirst(live.data?.groups ?? [], 20);
  return loaded(live, ({ meanings, is_partial }) => [
    shown.map((group) => deadCard(group, meanings[group.code ?? ""], is_partial, status)),
    more,
  ]);
}

/** In a box of its own, away from Pause and Resume. @param {{row: Destination}} props */
function Waiting({ row }) {
  const { destination, is_bounded: isLarge } = row;
  const [nCounts, setCounts] = useState(0);
  // A change makes the count wrong.
  useEvent("result", () => setCounts(0));
  const changes = html`
    <p>Re-route and Discard leave out messages that were already attempted, such as one that keeps failing, unless you include them.</p>
    <p class="actions">
      ${buttons(["Re-route", "Discard"], `the waiting messages of ${visible(destination)}`, { destination, pending: true }, { isLarge })}
    </p>`;
  return html`
    <h2>Waiting messages</h2>
    <section class="box">
      <p class="actions">
        <span><b>${count(waiting(row), isLarge)}</b> waiting</span>
        <button onClick=${() => setCounts(nCounts + 1)}>${nCounts ? "Count again" : "Count by type"}</button>
      </p>
      ${nCounts > 0 && html`<${WaitingTypes} key=${nCounts} destination=${destination} />`}
      ${!session().read_only && changes}
    </section>`;
}
