// What consumers have failed, and the dialog that gives it up.

import { send, session, useOnce } from "./api.js";
import { Dialog, dryRun, openDialog, reasonField, UNANSWERED } from "./dialog.js";
import { html } from "./libraries.js";
import { badge, table, useFirst } from "./parts.js";
import { ago, count, counted, exactTime, link, visible } from "./words.js";

/** @typedef {{message_type: string | null, error_type: string | null}} Cause */

/** @param {Cause} cause */
const typeOf = ({ message_type }) => (message_type === null ? "no type" : visible(message_type));

/** A crash and a timeout report no error. @param {Cause} cause */
const errorOf = ({ error_type }) => (error_type === null ? "no error reported" : visible(error_type));

/** @type {Column<FailingCount>[]} */
const COLUMNS = [
  ["Consumer", (group) => visible(group.consumer)],
  ["Type", typeOf],
  ["Error", (group) => badge(errorOf(group), group.repeated_seconds === null ? "warn" : "bad")],
  ["Messages", (group) => count(group.messages, group.is_cut), "number"],
  ["First failed", (group) => ago(group.oldest_seconds)],
  ["Last tried", (group) => ago(group.latest_seconds)],
  ["Oldest message", ({ message_id }) => html`<a href=${link("message", { id: message_id })}>${message_id}</a>`],
];

/** @type {Column<FailingCount>} */
const ACTIONS = [
  "Actions",
  ({ selection, messages }) => giveUpButton(selection, selection.message_id && messages > 1 ? "Give up the oldest" : "Give up"),
  "actions",
];

/** @param {{groups: FailingCount[]}} props */
export function FailingTable({ groups }) {
  const [shown, more] = useFirst(groups, 20);
  const columns = session().read_only ? COLUMNS : [...COLUMNS, ACTIONS];
  return [table("Failing messages", shown, columns, (it) => JSON.stringify([it.consumer, it.message_type, it.error_type])), more];
}

/** What each consumer has done with one message. @param {Receipt[]} receipts @param {boolean} [areUnread] */
export function receiptsSection(receipts, areUnread) {
  if (areUnread) return html`<p><small>Consumers are not shown, because this login may not read the inbox, or it is locked.</small></p>`;
  return receipts.length > 0 && html`<section class="box"><h2>Consumers</h2>${receipts.map(receiptLine)}</section>`;
}

/** @param {Receipt} receipt */
function receiptLine(receipt) {
  const { consumer, message_id, sent_by, state, since, n_failures, last_failed_at, given_up_by, reason } = receipt;
  const at = exactTime(since);
  /** @type {Record<string, () => View>} */
  const views = {
    handled: () => html`${badge("handled", "good")} at ${at}`,
    begun: () => html`${badge("redelivered")} at ${at}. It is still running, or has crashed.`,
    failing: () =>
      html`${badge("failing", "bad")} since ${at}: ${counted(n_failures, "failure")} (${errorOf(receipt)}), last tried at ${exactTime(last_failed_at ?? since)}`,
    given_up: () =>
      html`${badge("given up", "warn")} at ${at}${given_up_by && html` by <bdi>${given_up_by}</bdi>: <q><bdi>${reason}</bdi></q>`}`,
  };
  const button = state === "failing" && giveUpButton({ consumer, message_id, sent_by: sent_by || undefined }, "Give up");
  return html`<p><b>${visible(consumer)}</b>${sent_by && ` (sent by ${visible(sent_by)})`} ${views[state]?.() ?? state} ${button}</p>`;
}

/** @param {FailureSelection} selection */
function inWords({ consumer, message_id, message_type, code, sent_by }) {
  const which = message_id ? `message ${message_id}` : `${visible(message_type ?? "")} with ${visible(code ?? "")}`;
  return `${which}${sent_by ? ` of ${visible(sent_by)}` : ""} for ${visible(consumer)}`;
}

/** @param {FailureSelection} selection @param {string} label */
function giveUpButton(selection, label) {
  if (session().read_only) return null;
  const open = () => openDialog(html`<${GiveUp} selection=${selection} />`);
  return html`<button class="destructive" aria-label="${label} ${inWords(selection)}" onClick=${open}>${label}</button>`;
}

/** @param {{selection: FailureSelection}} props */
function GiveUp({ selection }) {
  const live = useOnce("give_up", { ...selection, dry_run: true });

  /** @type {DialogProps["onConfirm"]} */
  async function giveUp({ reason }, { begin }) {
    begin();
    const { given_up, left } = await send("give_up", { ...selection, reason, counted: live.data?.counted }, UNANSWERED);
    const nChanged = (live.data?.matched ?? 0) - given_up - left;
    const sentences = [
      given_up ? `Gave up ${counted(given_up)} for ${visible(selection.consumer)}.` : "Nothing was given up.",
      nChanged > 0 && `Skipped ${counted(nChanged)}: handled, given up or changed since the count.`,
      left > 0 && `Left ${counted(left)}, because a handler was busy with them or the time ran out. Try again.`,
    ];
    return { text: sentences.filter(Boolean).join(" "), tone: given_up && !left ? "info" : "warn" };
  }

  /** @param {GivenUp} preview */
  const previewed = ({ matched, causes }) => html`
    <p>Dry run: this gives up <b>${counted(matched)}</b>.</p>
    ${causes.map((cause) => html`<div>${typeOf(cause)}, ${errorOf(cause)}: ${count(cause.messages)}</div>`)}`;
  return html`
    <${Dialog} title="Give up ${inWords(selection)}" verb="Give up" isDestructive isReady=${Boolean(live.data?.matched)} onConfirm=${giveUp}
      effect="The consumer skips each message at its next delivery, and its group goes on without it. If the handler has a bug, fix that instead.">
      ${dryRun(live, previewed)}
      ${reasonField()}
    <//>`;
}
