// The dialog that sends dispatched messages again. The program `outbox ui` drives a replay, so the tab may close.

import { refresh, send, useOnce } from "./api.js";
import { Dialog, dryRun, openDialog, rateField, reasonField, useNameCheck, Warnings } from "./dialog.js";
import { html, useState } from "./libraries.js";
import { selectionPairs } from "./parts.js";
import { age, count, counted, link, visible, withTimes } from "./words.js";

export const UNANSWERED = ". Then continue the replay under Replays. It sends no message twice";

const IDS = [
  ["same", "Same ids", "For a consumer that lost messages. Its inbox skips those it still has."],
  ["new", "New ids", "For a consumer that handled them wrongly. No inbox recognises them, so every consumer handles each again."],
];

/** The dry runs' counts of the replays that this tab has started, by reason, because a replay's id is only in its last reply.
 * @type {Map<string, number>} */
export const totals = new Map();

/** The replays that this tab cancels. The cancel reports what became of them. @type {Set<number>} */
export const cancelledHere = new Set();

/** @param {(ids: string) => void} [onChoice] */
export const idsField = (onChoice) => html`
  <fieldset class="columns">
    <legend>Message ids of the copies</legend>
    ${IDS.map(
      ([ids, label, meaning]) => html`<label class="check option">
        <input type="radio" name="ids" value=${ids} required onChange=${() => onChoice?.(ids)} /><span>${label}<small>${meaning}</small></span>
      </label>`,
    )}
  </fieldset>`;

/** The dialog asks for `ids` if the request lacks them.
 * @param {string} what @param {ReplayRequest} given @param {string} [destination] Whose problems to show. */
export const openReplay = (what, given, destination = given.to ?? given.destination) =>
  openDialog(html`<${Start} ...${{ what, given, destination }} />`);

/** @param {{what: string, given: ReplayRequest, destination?: string}} props */
function Start({ what, given, destination }) {
  const [ids, setIds] = useState(given.ids);
  const request = { ...given, ids };
  const live = /** @type {Live<ReplayPreview>} */ (useOnce("replay", { ...request, dry_run: true }));
  const { matched = 0, earlier, rate = "" } = live.data ?? {};
  const [again, setAgain] = useState(false);
  const [typedRate, setTypedRate] = useState(0);
  const { checkName, nameBox } = useNameCheck();
  const unfinished = earlier?.ended_at === null ? earlier : undefined;

  /** @type {DialogProps["onConfirm"]} */
  async function start({ reason, rate, accepted }, dialog) {
    if (!reason?.trim()) throw new Error("give a reason for the audit");
    await checkName(given.to, accepted);
    if (!dialog.isOpen()) return { text: "Cancelled. Nothing changed." };
    const key = (unfinished?.reason ?? reason).trim();
    totals.set(key, matched + (unfinished?.replayed ?? 0));
    // With `counted`, an age means the time that the dry run showed.
    const terms = { reason, rate: rate && Number(rate), again, counted: live.data };
    const reply = send("replay", { ...request, ...terms }, UNANSWERED).finally(() => totals.delete(key));
    return ended(/** @type {Promise<Replayed>} */ (reply), dialog);
  }

  const isReady = Boolean(unfinished) || (matched > 0 && (!earlier || again));
  return html`
    <${Dialog} title="Replay ${what}" effect="Each message is sent once more. A copy that was sent can't be taken back." verb="Replay"
      isReady=${isReady} onConfirm=${start}>
      ${!given.ids && idsField(setIds)}
      ${dryRun(live, (preview) => previewed({ ...preview, rate: typedRate > 0 ? typedRate : preview.rate }))}
      ${unfinished && html`<p class="box warn">This continues replay ${unfinished.id}, which has the same selection. The count is what is left.</p>`}
      ${
        earlier?.ended_at &&
        html`<label class="box warn check"><input type="checkbox" checked=${again} onChange=${() => setAgain(!again)} />
          Replay ${earlier.id} had the same selection, and copied ${counted(earlier.replayed)}. Send them again.</label>`
      }
      ${nameBox}
      ${reasonField()}
      ${given.row_ids?.length !== 1 && rateField("Messages a second", rate, setTypedRate)}
      <${Warnings} destination=${destination} found=${Object.keys(live.data?.destinations ?? {})} />
    <//>`;
}

/** @param {ReplayPreview} preview */
function previewed({ matched, destinations, selection, rate, notes }) {
  const nLeftOut = (selection.row_ids?.length ?? 0) - matched;
  const counts = Object.entries(destinations).map(([name, n]) => `${visible(name)}: ${count(n)}`);
  return html`
    <p>Dry run: this matches <b>${counted(matched)}</b>${matched > rate && `, or at least ${age(matched / rate)} at ${count(rate)} a second`}.</p>
    ${counts.length > 1 && html`<p>${counts.slice(0, 10).join(", ")}${counts.length > 10 && `, and ${count(counts.length - 10)} more`}</p>`}
    ${nLeftOut > 0 && html`<p>It leaves out ${counted(nLeftOut)}. A replay skips copies, probes, and erased or purged messages.</p>`}
    ${!selection.row_ids && selectionPairs(selection)}
    ${notes.map((note) => html`<p><small>${withTimes(note)}</small></p>`)}`;
}

/** The reply comes when the replay has ended. Until then the list of replays shows its progress.
 * @param {Promise<Replayed>} reply @param {DialogControls} dialog @returns {Promise<Result | undefined>} */
export async function ended(reply, dialog) {
  if (location.hash.startsWith(link("replays"))) {
    dialog.close();
    scrollTo(0, 0);
  } else {
    dialog.begin(html`<a href=${link("replays")}>See its progress</a>`);
  }
  refresh();
  const { id, state, replayed, is_earlier, selection, note, notes = [] } = /** @type {Replayed & {note?: string}} */ (await reply);
  if (state === "cancelled" && cancelledHere.has(id)) return undefined;
  const what = state === "cancelled" ? "was cancelled after" : is_earlier && state === "finished" ? "had finished with" : "has queued";
  const text = `Replay ${id} ${what} ${counted(replayed)}. The relay sends those that still wait.${note ? ` Note: ${note}.` : ""}`;
  const destination = selection.to ?? selection.destination;
  const sentTo = replayed > 0 && !is_earlier && destination ? [destination] : undefined;
  return { text: [text, ...notes].join(" "), sentTo, tone: state === "finished" ? "good" : "info" };
}
