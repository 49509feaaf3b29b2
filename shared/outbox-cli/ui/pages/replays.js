// The form for a replay by filters, and the list of replays.

import { buttons } from "../action.js";
import { send, session, useKnownDestinations, useLive } from "../api.js";
import { Dialog, openDialog, rateField, reasonField, Warnings } from "../dialog.js";
import { html } from "../libraries.js";
import { badge, DestinationField, empty, field, loaded, selectionPairs, submitted, table } from "../parts.js";
import { cancelledHere, ended, idsField, openReplay, totals, UNANSWERED } from "../replay.js";
import { count, counted, link, splitTypes, time } from "../words.js";

const TONES = { running: "info", interrupted: "warn", finished: "good", cancelled: "" };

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
  function preview(event) {
    const [message_type, others] = splitTypes(submitted(event));
    openReplay("messages", { ...others, message_type });
  }
  const furtherTypes = Object.keys(query).filter((name) => name.startsWith("message_type#"));
  return html`
    <form class="box" onSubmit=${preview}>
      <h2>Send dispatched messages again</h2>
      <p>A message must match every filter that you fill in. Groups keep their order. After a lost queue, give its destination and the time of sending. With the archive, it also takes purged messages.</p>
      <div class="fields">
        <${DestinationField} label="Destination" name="destination" known=${known} defaultValue=${query.destination} />
        ${text("Type", "message_type")}
        ${furtherTypes.map((name) => text("Or type", name))}
        ${text("Group", "message_group")}
        ${text("Correlation id", "correlation_id")}
        ${text("Sent since", "sent_since", "2h or 2026-11-30T18:00Z")}
        ${text("Sent until", "sent_until", "30m")}
        ${text("Enqueued since", "since", "2h or 2026-11-30T18:00Z")}
        ${text("Enqueued until", "until", "30m")}
        ${text("Archive (--archive)", "archive", "s3://BUCKET/PREFIX")}
        <${DestinationField} label="Send to" name="to" known=${known} placeholder="the same destination" />
      </div>
      ${idsField()}
      <button class="primary">Dry run</button>
    </form>`;
}

/** @param {Replayed} replay */
function progress({ state, replayed, rate, reason }) {
  const total = state === "running" ? totals.get(reason.trim()) : undefined;
  return html`
    ${count(replayed)}${total && total >= replayed && ` of ${count(total)}`}
    ${state === "running" && html`<progress aria-label="Progress" ...${total && { value: replayed, max: total }} /><small>up to ${count(rate)} a second</small>`}`;
}

/** @type {Column<Replayed>[]} */
const COLUMNS = [
  [
    "Replay",
    ({ id, state }) =>
      html`${id} ${badge(state, TONES[state])}<small><a href=${link("search", { replay_id: id })}>Copies of replay ${id}</a></small>`,
  ],
  ["Selection", (replay) => selectionPairs(replay.selection)],
  ["Reason", ({ reason, actor, started_at }) => html`${reason}<small>${actor}, ${time(started_at)}</small>`],
  ["Copied", progress, "number"],
];

/** @type {Column<Replayed>} */
const ACTIONS = ["Actions", (replay) => !session().read_only && actions(replay), "actions"];

/** @param {Replayed} replay */
function actions({ id, state, rate, selection }) {
  const destination = selection.to ?? selection.destination;
  /** @type {DialogProps["onConfirm"]} */
  const goOn = ({ rate }, dialog) => ended(send("continue_replay", { id, rate: rate && Number(rate) }, UNANSWERED), dialog);
  /** @type {DialogProps["onConfirm"]} */
  async function cancel({ reason }, { begin }) {
    begin();
    cancelledHere.add(id);
    const {
      replayed,
      is_earlier,
      unsent_copies: nUnsent,
    } = await send("cancel_replay", { id, reason }).catch((failure) => {
      cancelledHere.delete(id);
      throw failure;
    });
    const text = `Replay ${id} ${is_earlier ? "had already ended" : "was cancelled"} after ${counted(replayed)}.`;
    const deadCopies = html`<a href=${link("search", { replay_id: id, status: "dead" })}>copies that are dead</a>`;
    const dead = html`<p>A later redrive would send any ${deadCopies}.</p>`;
    const others = nUnsent === 0 ? "None of its copies still waits." : "Copies that still wait will be sent.";
    if (!nUnsent) return { text: `${text} ${others}`, details: dead };
    const discard = buttons(
      ["Discard"],
      `the waiting copies of replay ${id}`,
      { replay_id: id, pending: true, tried: true },
      { suffix: "the waiting copies", destination },
    );
    const waiting = `${count(nUnsent)} ${nUnsent === 1 ? "copy still waits" : "copies still wait"}, and will be sent.`;
    return { text, tone: "warn", details: html`<p class="actions">${waiting} ${discard}</p>${dead}` };
  }
  const continuing = html`
    <${Dialog} title="Continue replay ${id}" effect="It goes on where it stopped, and sends no message twice." verb="Continue" onConfirm=${goOn}>
      ${rateField("Messages a second", rate)}
      <${Warnings} destination=${destination} />
    <//>`;
  const cancelling = html`
    <${Dialog} title="Cancel replay ${id}" effect="It can't be continued afterwards. The copies that it has queued are still sent, unless you then discard them."
      verb="Cancel replay" leave="Keep it" isDestructive onConfirm=${cancel}>${reasonField()}<//>`;
  return html`
    ${state === "interrupted" && html`<button aria-label="Continue replay ${id}" onClick=${() => openDialog(continuing)}>Continue</button>`}
    <button class="destructive" aria-label="Cancel replay ${id}" onClick=${() => openDialog(cancelling)}>Cancel</button>`;
}
