// One message: what it waits for, its story, its copies, and its payload on request.

import { buttons, redriveVerbs } from "../action.js";
import { advice, errorText } from "../advice.js";
import { session, useLive } from "../api.js";
import { breakable, inOrder } from "../exact.js";
import { receiptsSection } from "../failures.js";
import { html } from "../libraries.js";
import { badge, destinationLink, empty, facts, loaded } from "../parts.js";
import { Payload } from "../payload.js";
import { problemList } from "../problems.js";
import { openReplay } from "../replay.js";
import { ago, counted, exactTime, link, sentence, visible, withTimes } from "../words.js";

/** @param {PageProps} props */
export function MessagePage({ query, status }) {
  const which = /^\d+$/.test(query.id) ? { id: Number(query.id) } : { message_id: query.id, sent_by: query.sent_by };
  return loaded(useLive("show", which), ({ messages: [message], audit, audit_is_cut, advice: why, ...shown }) => {
    const unsent = unsentCopies(shown.copies ?? [], shown.copies_are_cut);
    const consumers = receiptsSection(shown.consumers ?? [], shown.consumers_are_unread);
    const missing = `Message ${"id" in which ? "#" : ""}${query.id} is not in the outbox: ${why}`;
    if (!message) return html`${empty(errorText(missing))}${consumers}${unsent}${story(audit.map(stepOf), audit_is_cut)}`;
    return html`
      ${summary(message)}
      ${status.data && problemsOf(message, status.data)}
      ${consumers}
      ${unsent}
      <div class="columns">
        <section class="box"><h2>Story</h2>${story([...events(message), ...actionsOn(message, audit).map(stepOf)], audit_is_cut)}</section>
        <section class="box"><h2>Details</h2>${details(message)}</section>
      </div>
      <${Payload} ...${message} />`;
  });
}

/** The problems of `status` that name this message. @param {ShownMessage} message @param {Status} status */
function problemsOf(message, status) {
  const { id, destination } = message;
  // The summary already says that it is dead, and why.
  const problems = status.problems.filter((problem) => problem.message_id === id && problem.code !== "dead");
  return problems.length > 0 && html`<section class="verdict whole">${problemList(problems, status, { destination, message })}</section>`;
}

/** The message's age gives the database's time. @param {ShownMessage} message */
function failingSince({ status, first_failed_at, created_at, age_seconds }) {
  if (!first_failed_at || status === "dispatched" || status === "dead") return null;
  const seconds = age_seconds - (Date.parse(first_failed_at) - Date.parse(created_at)) / 1000;
  return `${exactTime(first_failed_at)} (${ago(Math.max(seconds, 0))})`;
}

/** @param {ReplayCopy[]} copies @param {boolean} [isCut] */
function unsentCopies(copies, isCut) {
  /** @param {ReplayCopy} copy */
  const line = ({ id, destination, replay_id, status, last_error_code }) =>
    html`<p><a href=${link("message", { id })}>#${id} to ${visible(destination)}</a>, by replay ${replay_id} ${badge(status)} ${last_error_code}</p>`;
  return [
    copies.length > 0 && html`<section class="box"><h2>Copies that have not been sent</h2>${copies.map(line)}</section>`,
    isCut &&
      html`<p><small>The search for a replay's unsent copies was cut, so some may be missing. Replays lists each one's copies.</small></p>`,
  ];
}

/** @param {ShownMessage} message */
function summary(message) {
  const { id, message_type, destination, message_group, status, pending_status, waits_for, holds_group, ahead_id } = message;
  const [verbs, suffix] = redriveVerbs(Boolean(message.can_redrive), message.last_error?.code);
  const error = message.last_error;
  const what = `message #${id}`;
  const isDead = status === "dead";
  const isLater = pending_status === "scheduled" || pending_status === "retrying";
  const canReplay = status === "dispatched" && !message.replay_id && !message.erased_at && !session().read_only;
  const selected = isDead ? { ids: [id] } : { ids: [id], pending: true };
  // Another message may hold the group by the time the operator confirms.
  const hold = { destination, group: message_group ?? "", held_since: message.dead_at ?? undefined };
  return html`
    <section class="box">
      <h2>${breakable(visible(message_type))} #${id} to ${destinationLink(destination)} ${badge(isLater ? pending_status : status)} ${message.erased_at && badge("erased")}</h2>
      ${facts({
        "Waits for": waits_for.map(withTimes).map(sentence).join(" "),
        "Failing since": failingSince(message),
        "Last error": error && html`<code>${error.code}</code><div>${inOrder(error.text ?? "")}</div>`,
        Meaning: error && advice(error.meaning),
        "What to do": status !== "dispatched" && error && advice(error.advice),
      })}
      <p class="actions">
        ${canReplay && html`<button onClick=${() => openReplay(what, { row_ids: [id] }, destination)}>Send again</button>`}
        ${status === "dispatched" && message.replay_id && html`<span class="muted">This is a replay's copy. Only its original can be sent again.</span>`}
        ${(isDead || status === "dispatched") && !message.erased_at && !session().read_only && html`<a href=${link("erase", { ids: id })}>Erase this message</a>`}
        ${isDead && buttons(verbs, what, selected, { destination, suffix })}
        ${isLater && buttons(["Send now"], what, { ...selected, status: pending_status }, { destination })}
        ${status === "pending" && buttons(["Re-route"], what, selected, { destination })}
        ${holds_group && buttons(["Resume"], `group ${visible(message_group ?? "")}`, hold, { suffix: "group" })}
        ${isDead && html`<a href=${link("dead", { destination, code: error?.code })}>All with this error</a>`}
        ${ahead_id && html`<a href=${link("message", { id: ahead_id })}>The message ahead of it</a>`}
        ${(isDead || status === "pending") && buttons(["Discard"], what, selected, { destination })}
      </p>
    </section>`;
}

/** @typedef {{at: string | null, text: string, isUndated?: boolean}} Step */

/** The row keeps its first failure and who claimed it last, but not when. @param {ShownMessage} message @returns {Step[]} */
function events({ created_at, first_failed_at, claimed_by, attempts, attempts_since, lost_claims, dead_at, dispatched_at, ...message }) {
  // A failure of AWS or of the whole destination uses up no attempt.
  const isFree = attempts === 0 && first_failed_at && !attempts_since;
  const since = attempts_since ? ` since the ${attempts_since}` : "";
  const used = isFree ? "its failures used up no attempt" : counted(attempts, "attempt") + since;
  const claims = `${used}${lost_claims ? `, ${lost_claims} without a result` : ""}`;
  const claimedAt = claimed_by && (first_failed_at ?? dead_at ?? dispatched_at ?? created_at);
  return [
    { at: created_at, text: "Enqueued" },
    { at: claimedAt, text: `Claimed, last by ${claimed_by} (${claims})`, isUndated: true },
    { at: first_failed_at, text: message.was_redriven ? "Failed again" : "First failed" },
    { at: message.status === "pending" ? message.available_at : null, text: "Due" },
    { at: dead_at, text: `Given up (${message.dead_reason})` },
    { at: dispatched_at, text: "Dispatched" },
    { at: message.erased_at ?? null, text: "Erased" },
  ];
}

/** A message id can stand for several messages, and the page shows one. @param {ShownMessage} message @param {PastAction[]} audit */
const actionsOn = ({ id }, audit) => audit.filter(({ action, ids }) => ids?.includes(id) ?? action !== "discard");

/** @param {PastAction} past @returns {Step} */
function stepOf({ acted_at, action, actor, reason, names_it, moved_from, sent_to, was_waiting, former_message_ids, was_cancelled }) {
  const what = action === "redrive" && was_waiting ? "“Send now”" : action;
  const article = `${names_it ? "A" : "May have been part of a"}${/^[aeiou]/.test(what) ? "n" : ""}`;
  const route = [moved_from && ` from ${visible(moved_from)}`, sent_to && ` to ${visible(sent_to)}`].filter(Boolean).join("");
  // A redrive clears the row's failure and death, so only this step still tells of them.
  const wasDead = names_it && !was_waiting && (action === "redrive" || moved_from);
  const remarks = [
    wasDead && ", after it was given up",
    former_message_ids && `, with a new message id in place of ${former_message_ids.join(" and ")}`,
    was_cancelled && ", which was cancelled later, so its copy may never have been sent",
  ];
  return { at: acted_at, text: `${article} ${what}${route} by ${actor}${remarks.filter(Boolean).join("")}: ${reason}` };
}

/** @param {Step[]} steps @param {boolean} [isCut] */
function story(steps, isCut) {
  const known = steps.flatMap(({ at, ...step }) => (at ? [{ at, ...step }] : [])).sort((a, b) => Date.parse(a.at) - Date.parse(b.at));
  return html`
    ${isCut && html`<p>This history may be incomplete. See the <a href="#/audit">audit</a>.</p>`}
    <ol class="story">${known.map(({ at, text, isUndated }) => html`<li>${text}<small>${!isUndated && exactTime(at)}</small></li>`)}</ol>`;
}

/** @param {ShownMessage} message */
function details({ correlation_id, message_group: group, ...message }) {
  return facts({
    "Message id": message.message_id,
    "Enqueued as": message.enqueued_as && `#${message.enqueued_as}, before another transaction overtook it`,
    "Copied by": message.replay_id && html`<a href=${link("replays")}>Replay ${message.replay_id}</a>`,
    "Sent as":
      message.sent_as && html`<a href=${link("search", { message_id: message.sent_as })}>${message.sent_as}</a>, the original's id`,
    "Correlation id": correlation_id && html`<a href=${link("search", { correlation_id })}>${visible(correlation_id)}</a>`,
    Group: group && html`<a href=${link("search", { group })}>${visible(group)}</a>`,
    "Trace id": message.traceparent?.split("-")[1] ?? "none",
    "Id at AWS": message.broker_message_id,
    Headers: message.header_names.map(visible).join(", "),
    Copies: html`<${Copies} ...${message} />`,
  });
}

/** The same message id at other destinations. @param {ShownMessage} message */
function Copies({ id, message_id }) {
  return loaded(useLive("search", { message_id }, 10), ({ messages }) => {
    const others = messages.filter((copy) => copy.id !== id);
    if (!others.length) return "none enqueued to other destinations";
    return others.map(
      ({ id, destination, status }) => html`<div><a href=${link("message", { id })}>${visible(destination)}</a> ${badge(status)}</div>`,
    );
  });
}
