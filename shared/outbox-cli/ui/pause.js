// What dialogs and results say about pauses.

import { useLive } from "./api.js";
import { html, useState } from "./libraries.js";
import { mayMissMessages } from "./problems.js";
import { ago, count, time, visible } from "./words.js";

/** Follows a new pause for as long as its result is shown, because a colleague may end it.
 * @param {{destination?: string}} props Without a destination, it is the pause of all. */
export function Settling({ destination }) {
  const [hasSettled, setSettled] = useState(false);
  const { data, error } = useLive("status", {}, hasSettled ? 3 : 1);
  if (error) return html`<p>Messages may still go out. Can't check the pause: ${error}</p>`;
  if (!data) return html`<p>Claimed messages still go out. Counting them…</p>`;
  if (!data.pauses.some((pause) => ["*", destination].includes(pause.destination))) {
    return html`<p><b>The pause has since been ended, so messages go out again.</b></p>`;
  }

  const rows = data.destinations.filter((row) => !destination || row.destination === destination);
  const n = rows.reduce((sum, row) => sum + row.claimed, 0);
  const isCut = mayMissMessages(data) || rows.some((row) => row.is_bounded);
  if (n > 0) return html`<p><b>${stillGoOut(n, isCut)}.</b> The pause has settled once none is left.</p>`;
  if (isCut) return html`<p>No claimed message was found, but not every waiting message could be counted.</p>`;
  setSettled(true);
  return html`<p>The pause has settled: no message is claimed, so no more go out.</p>`;
}

/** @param {number} n @param {boolean} [isCut] */
export const stillGoOut = (n, isCut) => `${count(n, isCut)} claimed ${n === 1 ? "message still goes" : "messages still go"} out`;

/** The pauses that stop any of these destinations. @param {Status} [status] @param {string[]} [names] Without them, all pauses. */
export const pausesOf = (status, names) =>
  status?.pauses.filter(({ destination }) => !names || destination === "*" || names.includes(destination)) ?? [];

/** @param {ActivePause} pause */
export const whose = ({ by, since, seconds, reason }) =>
  html`by <bdi>${by}</bdi> ${ago(seconds)}, at ${time(since)}${reason ? html`: <q><bdi>${reason}</bdi></q>` : "."}`;

/** @param {ActivePause} pause */
export const whatIsPaused = ({ destination }) => (destination === "*" ? "all destinations" : visible(destination));

/** @param {ActivePause} pause */
export const waitsFor = (pause) => html`<b>Messages wait until the pause of ${whatIsPaused(pause)} ends.</b> Paused ${whose(pause)}`;
