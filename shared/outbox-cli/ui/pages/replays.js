// Sends dispatched messages again, and lists the replays. The program `outbox ui` drives a replay, so the tab may close.

import { refresh, send, session, useKnownDestinations, useLive, useOnce } from "../api.js";
import { Dialog, dryRun, openDialog, rateField, reasonField, Warnings } from "../dialog.js";
import { html, useState } from "../libraries.js";
import { badge, DestinationField, empty, field, loaded, pairs, submitted, table } from "../parts.js";
import { age, count, counted, time } from "../words.js";

const UNANSWERED = ". Then continue the replay under Replays. It sends no message twice";

const TONES = { running: "info", interrupted: "warn", finished: "good", cancelled: "" };

const IDS = [
  [
    "same",
    "Same ids",
    "For a consumer that lost messages. Its inbox skips those it still has, and a FIFO target drops those of the last five minutes.",
  ],
  [
    "new",
    "New ids",
    "For a consumer that handled them wrongly. No inbox or FIFO target recognises them, so every consumer handles each again.",
  ],
];

/** The dry runs' counts of the replays that this tab has started, by reason, because a replay's id is only in its last reply.
 * @type {Map<string, number>} */
const totals = new Map();

/** @param {PageProps} props */
export function ReplaysPage({ query }) {
  const live = useLive("replays", {}, 2);
  const replays = live.data?.replays ?? [];
  const unfinished = replays.filter((replay) => !replay.ended_at);
  const ended = replays.filter((replay) => replay.ended_at);
  return html`
    ${unfinished.length > 0 && html`<div class="unfinished">${table("Unfinished replays", unfinished, [...COLUMNS, ACTIONS], (it) => it.id)}</div>`}
    ${!session().read_only && html`<${Choice} query=${query} />`}
    <h2>Earlier replays</h2>
    ${loaded(
      live,
      ({ is_cut }) => html`
        ${ended.length ? table("Earlier replays", ended, COLUMNS, (it) => it.id) : empty("No replay has ended yet.")}
        ${is_cut && html`<p>Older ones are in the <a href="#/audit">audit</a>.</p>`}`,
    )}`;
}

/** @param {{query: Query}} props */
function Choice({ query }) {
  const known = useKnownDestinations();
  /** @param {string} label @param {string} name @param {string} [placeholder] */
  const text = (label, name, placeholder) => field(label, name, { defaultValue: query[name], placeholder });
  /** @param {Event} event */
  const preview = (event) => openDialog(html`<${Start} request=${submitted(event)} />`);
  return html`
    <form class="box" onSubmit=${preview}>
      <h2>Send dispatched messages again</h2>
      <p>A message must match every filter that you fill in. Groups keep their order.</p>
      <div class="fields">
        <${DestinationField} label="Destination" name="destination" known=${known} defaultValue=${query.destination} />
        ${text("Enqueued since", "since", "2h or 2026-11-30T18:00Z")}
        ${text("Enqueued until", "until", "now")}
        ${text("Type", "message_type")}
        ${text("Group", "message_group")}
        ${text("Correlation id", "correlation_id")}
        ${text("Read from an archive", "archive", "s3://BUCKET/PREFIX")}
        <${DestinationField} label="Send to" name="to" known=${known} placeholder="the same destination" />
      </div>
      <fieldset class="columns">
        <legend>Message ids of the copies</legend>
        ${IDS.map(
          ([ids, label, meaning]) =>
            html`<label class="check option"><input type="radio" name="ids" value=${ids} required /><span>${label}<small>${meaning}</small></span></label>`,
        )}
      </fieldset>
      <button class="primary">Dry run</button>
    </form>`;
}

/** @param {{request: Query}} props */
function Start({ request }) {
  const live = /** @type {Live<ReplayPreview>} */ (useOnce("replay", { ...request, dry_run: true }));
  const { matched = 0, earlier, rate = "" } = live.data ?? {};
  const [again, setAgain] = useState(false);
  const unfinished = earlier?.ended_at === null ? earlier : undefined;

  /** @type {DialogProps["onConfirm"]} */
  async function start({ reason, rate }, dialog) {
    if (!reason) throw new Error("give a reason for the audit");
    const key = unfinished?.reason ?? reason;
    totals.set(key, matched + (unfinished?.replayed ?? 0));
    const reply = send("replay", { ...request, reason, rate: rate && Number(rate), again }, UNANSWERED).finally(() => totals.delete(key));
    return ended(/** @type {Promise<Replayed>} */ (reply), dialog);
  }

  const isReady = Boolean(unfinished) || (matched > 0 && (!earlier || again));
  return html`
    <${Dialog} title="Replay messages" effect="Each message is sent once more. A copy that was sent can't be taken back." verb="Replay"
      isReady=${isReady} onConfirm=${start}>
      ${dryRun(live, previewed)}
      ${unfinished && html`<p class="box warn">This continues replay ${unfinished.id}, which has the same selection. The count is what is left.</p>`}
      ${
        earlier?.ended_at &&
        html`<label class="box warn check"><input type="checkbox" onChange=${() => setAgain(!again)} />
          Replay ${earlier.id} had the same selection, and copied ${counted(earlier.replayed)}. Send them again.</label>`
      }
      ${reasonField()}
      ${rateField("Messages a second", rate)}
      <${Warnings} destination=${request.to ?? request.destination} />
    <//>`;
}

/** @param {ReplayPreview} preview */
function previewed({ matched, destinations, selection, rate, notes }) {
  const counts = Object.entries(destinations).map(([name, n]) => `${name}: ${count(n)}`);
  return html`
    <p>Dry run: this matches <b>${counted(matched)}</b>${matched > rate && `, or at least ${age(matched / rate)} at ${count(rate)} a second`}.</p>
    ${counts.length > 1 && html`<p>${counts.slice(0, 10).join(", ")}${counts.length > 10 && `, and ${count(counts.length - 10)} more`}</p>`}
    ${selected(selection)}
    ${notes.map((note) => html`<p><small>${note}</small></p>`)}`;
}

/** The reply comes when the replay has ended. Until then the list shows its progress.
 * @param {Promise<Replayed>} reply @param {DialogControls} dialog @returns {Promise<Result>} */
async function ended(reply, dialog) {
  dialog.close();
  refresh();
  scrollTo(0, 0);
  const { id, state, replayed, is_earlier, note, notes = [] } = /** @type {Replayed & {note?: string}} */ (await reply);
  const what = state === "cancelled" ? "was cancelled after" : is_earlier && state === "finished" ? "had finished with" : "has queued";
  const text = `Replay ${id} ${what} ${counted(replayed)}. The relay sends those that still wait.${note ? ` Note: ${note}.` : ""}`;
  return { text: [text, ...notes].join(" "), tone: state === "finished" ? "good" : "info" };
}

/** @param {ReplaySelection} selection */
function selected({ destination, message_type, message_group, correlation_id, since, until, archive, other_outboxes, to, ids }) {
  const times = { since: since && time(since), until: until && time(until) };
  const from = { archive, "other outboxes": other_outboxes ? "included" : undefined };
  return pairs({ destination, type: message_type, group: message_group, "correlation id": correlation_id, ...times, ...from, to, ids });
}

/** @param {Replayed} replay */
function progress({ state, replayed, rate, reason }) {
  const total = state === "running" ? totals.get(reason) : undefined;
  return html`
    ${count(replayed)}${total && total >= replayed && ` of ${count(total)}`}
    ${state === "running" && html`<progress aria-label="Progress" ...${total && { value: replayed, max: total }} /><small>up to ${count(rate)} a second</small>`}`;
}

/** @type {Column<Replayed>[]} */
const COLUMNS = [
  ["Replay", ({ id, state }) => html`${id} ${badge(state, TONES[state])}`],
  ["Selection", (replay) => selected(replay.selection)],
  ["Reason", ({ reason, actor, started_at }) => html`${reason}<small>${actor}, ${time(started_at)}</small>`],
  ["Copied", progress, "number"],
];

/** @type {Column<Replayed>} */
const ACTIONS = ["Actions", (replay) => !session().read_only && actions(replay), "actions"];

/** @param {Replayed} replay */
function actions({ id, state, rate, selection }) {
  /** @type {DialogProps["onConfirm"]} */
  const goOn = ({ rate }, dialog) => ended(send("continue_replay", { id, rate: rate && Number(rate) }, UNANSWERED), dialog);
  /** @type {DialogProps["onConfirm"]} */
  async function cancel({ reason }, { begin }) {
    begin();
    const { replayed, is_earlier } = await send("cancel_replay", { id, reason });
    return { text: `Replay ${id} ${is_earlier ? "had already ended" : "was cancelled"} after ${counted(replayed)}.` };
  }
  const continuing = html`
    <${Dialog} title="Continue replay ${id}" effect="It goes on where it stopped, and sends no message twice." verb="Continue" onConfirm=${goOn}>
      ${rateField("Messages a second", rate)}
      <${Warnings} destination=${selection.to ?? selection.destination} />
    <//>`;
  const cancelling = html`
    <${Dialog} title="Cancel replay ${id}" effect="It can't be continued afterwards. The copies that it has queued are still sent."
      verb="Cancel replay" leave="Keep it" isDestructive onConfirm=${cancel}>${reasonField()}<//>`;
  return html`
    ${state === "interrupted" && html`<button aria-label="Continue replay ${id}" onClick=${() => openDialog(continuing)}>Continue</button>`}
    <button class="destructive" aria-label="Cancel replay ${id}" onClick=${() => openDialog(cancelling)}>Cancel</button>`;
}
