// Follows a new pause until no relay has a claimed message left to send.

import { useLive } from "./api.js";
import { html, useState } from "./libraries.js";
import { mayMissMessages } from "./problems.js";
import { count } from "./words.js";

/** @param {{destination?: string}} props Without a destination, it is the pause of all. */
export function Settling({ destination }) {
  const [isSettled, setSettled] = useState(false);
  if (isSettled) return html`<p>The pause has settled: no message is claimed, so no more go out.</p>`;
  return html`<${Claimed} destination=${destination} onSettled=${() => setSettled(true)} />`;
}

/** @param {{destination?: string, onSettled: () => void}} props */
function Claimed({ destination, onSettled }) {
  const { data, error } = useLive("status", {}, 1);
  if (!data || error) return html`<p>Claimed messages still go out. ${error ? `Can't count them: ${error}` : "Counting them…"}</p>`;
  if (!data.pauses.some((pause) => ["*", destination].includes(pause.destination))) return html`<p>The pause has since been ended.</p>`;

  const rows = data.destinations.filter((row) => !destination || row.destination === destination);
  const n = rows.reduce((sum, row) => sum + row.claimed, 0);
  const isCut = mayMissMessages(data) || rows.some((row) => row.is_bounded);
  if (n > 0) return html`<p><b>${stillGoOut(n, isCut)}.</b> The pause has settled once none is left.</p>`;
  if (isCut) return html`<p>No claimed message was found, but not every waiting message could be counted.</p>`;
  onSettled();
  return null;
}

/** @param {number} n @param {boolean} [isCut] */
export const stillGoOut = (n, isCut) => `${count(n, isCut)} claimed ${n === 1 ? "message still goes" : "messages still go"} out`;
