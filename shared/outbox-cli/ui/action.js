// The changes to messages and destinations. Each shows a dry run if it has one, and takes a reason.

import { send, session } from "./api.js";
import { DryRun } from "./counts.js";
import { Dialog, openDialog, rateField, reasonField, UNANSWERED, useNameCheck, useStatus, Warnings } from "./dialog.js";
import { html, useState } from "./libraries.js";
import { DestinationField, useFirst } from "./parts.js";
import { Settling, whatIsPaused, whose } from "./pause.js";
import { deadIds } from "./result.js";
import { counted } from "./words.js";

const VERBS = /** @type {const} */ ({
  Redrive: { command: "redrive", past: "Redrove", effect: "The relay will try again. Fix the cause first." },
  "Send now": {
    command: "redrive",
    past: "Brought forward",
    effect: "The messages become due, and their schedule can't be restored. Each group keeps its order.",
  },
  "Re-route": {
    command: "redrive",
    past: "Re-routed",
    effect: "The relay will send to the new destination instead. To keep groups in order, pause it before producers use it.",
  },
  Discard: { command: "discard", past: "Discarded", effect: "Discarded messages are deleted. This can't be undone." },
  Pause: {
    command: "pause",
    past: "Paused",
    effect:
      "Messages that a relay has already claimed still go out. The others wait in the database until you resume. With a max_age, they expire during a pause too.",
  },
  Resume: { command: "resume", past: "Resumed", effect: "The relay will send the waiting messages." },
  Retry: { command: "resume", past: "Closed the breaker of", effect: "The relay will try again now. Fix the cause first." },
});

/** @param {Intent} intent */
export const openAction = (intent) => openDialog(html`<${Action} ...${intent} />`);

/** Buttons that open the dialog. @param {Button[]} verbs @param {string} what @param {Selected} selected */
export function buttons(verbs, what, selected, { suffix = "", isLarge = false, destination = selected.destination } = {}) {
  if (session().read_only) return null;
  return verbs.map((verb) => {
    const open = () => openAction({ verb, what, selected, isLarge, destination });
    return html`<button class=${verb === "Discard" ? "destructive" : ""} aria-label="${verb} ${what}" onClick=${open}>${verb} ${suffix}</button>`;
  });
}

/** The buttons that send dead messages again. @param {boolean} canRedrive Whether they may be accepted as they are.
 * @param {string | null | undefined} code @returns {[verbs: Button[], suffix: string]} */
export function redriveVerbs(canRedrive, code) {
  if (canRedrive) return [["Redrive", "Re-route"], ""];
  return [code === "erased" ? [] : ["Redrive"], "once corrected"];
}

/** @param {Intent} props */
function Action({ verb, what, selected, isLarge, destination }) {
  const { command } = VERBS[verb];
  const [tried, setTried] = useState(Boolean(selected.tried));
  const selection = { ...selected, tried: tried || undefined };
  // If even `status` gave up counting, the dry run waits for a click.
  const [isCounted, setCounted] = useState(!isLarge);
  const [preview, setPreview] = useState(/** @type {Outcome | undefined} */ (undefined));
  // A failed lookup must not prevent a pause.
  const { known, checkName, nameBox } = useNameCheck(verb === "Pause");
  const [to, setTo] = useState("");
  const status = useStatus();
  const isAboutPause = (command === "pause" || command === "resume") && !selected.group;
  // A resume ends only the pause that the dialog showed when it opened, and a retry ends none.
  const ownPause = status?.pauses.find((pause) => pause.destination === (destination ?? "*"));
  const [firstPause] = useState(ownPause);
  const pauseToEnd = verb === "Resume" && isAboutPause ? firstPause?.since : undefined;
  const limits = { paused_since: pauseToEnd, keep_pause: (command === "resume" && isAboutPause && !pauseToEnd) || undefined };

  /** @type {DialogProps["onConfirm"]} */
  async function confirm({ rate, accepted, ...terms }, { isOpen, begin }) {
    if (verb === "Re-route" && !terms.to?.trim()) throw new Error("name the new destination");
    await checkName(verb === "Pause" ? destination : terms.to, accepted);
    // Other messages arrive, die and fall due while the dialog is open.
    // The count's times and its cutoff keep the change to those that were counted.
    const { since, until, dead_after, dead_before } = preview?.selection ?? selection;
    const asCounted = { ...selection, since, until, dead_after, dead_before };
    const ids = command === "redrive" && !selected.pending ? await deadIds(asCounted, preview?.counted) : [];
    if (!isOpen()) return { text: "Cancelled. Nothing changed." };
    begin();
    const request = { ...asCounted, counted: preview?.counted, ...terms, ...limits, rate: rate && Number(rate) };
    const outcome = await send(command, request, UNANSWERED);
    const { redriven: nRedriven, skipped, already_there, pause } = outcome;
    const redrive = nRedriven && ids.length ? { ids, nRedriven, nLeftDead: (skipped ?? 0) + (already_there ?? 0) } : undefined;
    // The pause may be newer than the status that the dialog showed.
    const stays = command === "pause" ? "It was already paused" : "It is still paused";
    const hadEnded = selected.group && !outcome.resumed;
    const details = [
      hadEnded && html`<p>The hold that you meant to end had already ended. If the group is held again, it stays held.</p>`,
      pause && html`<p>${outcome.resumed ? "This ended the pause" : stays} ${whose(pause)}</p>`,
      command === "pause" && html`<${Settling} destination=${destination} />`,
    ];
    return {
      text: describe(verb, what, outcome, (preview?.matched ?? 0) + (preview?.erased ?? 0)),
      details,
      redrive,
      sentTo: nRedriven ? (terms.to ? [terms.to] : found) : undefined,
      tone: hadEnded || (pause && !outcome.resumed) ? "warn" : "info",
    };
  }

  const hasDryRun = isCounted && (command === "redrive" || command === "discard");
  const others = known.filter(({ name }) => name !== selected.destination);
  const canIncludeTried = selected.pending && verb !== "Send now";
  const triedLabel = "Include messages that were already attempted, and may have arrived";
  const found = hasDryRun ? [...(preview?.dead_letters ?? []), ...(preview?.pending ?? [])].map((it) => it.destination) : undefined;
  const except = verb === "Discard" ? ["paused", "dead", "groups_held"] : isAboutPause ? ["paused"] : [];
  const isOutdated = Boolean(pauseToEnd) && ownPause?.since !== pauseToEnd;
  const limitedEffect = command === "resume" && effectUnderOtherPauses(status?.pauses ?? [], destination ?? "*");
  const usualEffect = isOutdated ? "The pause that you meant to end has already ended." : limitedEffect || VERBS[verb].effect;
  const effect = [
    selected.group ? "The group continues without its dead message. A later redrive arrives out of order." : usualEffect,
    selected.pending && verb === "Re-route" && " A message moves only if all earlier ones of its group move too.",
    canIncludeTried && !tried && " Messages that were already attempted are left out, unless you include them below.",
  ];
  return html`
    <${Dialog} title="${verb} ${what}" effect=${effect} verb=${verb} isDestructive=${verb === "Discard"}
      isReady=${hasDryRun ? Boolean(preview?.matched) : isCounted || isAboutPause} onConfirm=${confirm}>
      ${isAboutPause && html`<${Pauses} verb=${verb} destination=${destination} isOutdated=${isOutdated} />`}
      ${verb === "Re-route" && html`<${DestinationField} label="New destination" name="to" known=${others} onChoice=${setTo} required />`}
      ${nameBox}
      ${reasonField({ autofocus: isAboutPause })}
      ${command === "redrive" && !selected.pending && selected.ids?.length !== 1 && rateField("Messages a second, per destination (can't be changed later)", "no limit")}
      ${canIncludeTried && html`<label class="check"><input type="checkbox" checked=${tried} onChange=${() => setTried(!tried)} />${triedLabel}</label>`}
      ${!isCounted && html`<p>A dry run may take a while. <button type="button" onClick=${() => setCounted(true)}>Count them</button></p>`}
      ${hasDryRun && html`<${DryRun} verb=${verb} selection=${selection} onCount=${setPreview} />`}
      <${Warnings} destination=${destination} found=${found} except=${except} to=${verb === "Re-route" ? to : undefined} />
    <//>`;
}

/** What a resume or a retry does, if another pause stays. @param {ActivePause[]} pauses @param {string} destination */
function effectUnderOtherPauses(pauses, destination) {
  const others = pauses.map((pause) => pause.destination).filter((name) => name !== destination);
  if (others.includes("*")) return "The relay sends nothing until the pause of all destinations ends.";
  return destination === "*" && others.length > 0 && "The relay will send the waiting messages, except where another pause stays.";
}

/** Says whose pause a pause would find, or a resume would end, and which pauses stay.
 * @param {{verb: Button, destination?: string, isOutdated: boolean}} props */
function Pauses({ verb, destination = "*", isOutdated }) {
  const pauses = useStatus()?.pauses ?? [];
  const own = pauses.find((pause) => pause.destination === destination);
  const others = pauses.filter((pause) => pause !== own && [destination, pause.destination].includes("*"));
  const [shown, more] = useFirst(others, 3);
  /** @param {string} heading @param {ActivePause} pause */
  const note = (heading, pause) => html`<p class="box warn" role="note"><b>${heading}.</b> Paused ${whose(pause)}</p>`;
  /** @param {ActivePause} pause */
  const stays = (pause) => note(`The pause of ${whatIsPaused(pause)} stays`, pause);
  const heading = verb !== "Resume" ? "There is a pause already" : isOutdated ? "A newer pause stays" : "This ends a pause";
  return [own && note(heading, own), shown.map(stays), more];
}

/** @param {Button} verb @param {string} what @param {Outcome} outcome */
function describe(verb, what, { redriven, discarded, skipped, already_there, expired, paused, resumed, note }, nCounted = 0) {
  const n = redriven ?? discarded;
  // A re-route is counted like a discard, which includes the expired messages.
  const nExpired = verb === "Re-route" ? (expired ?? 0) : 0;
  const nChanged = skipped === null ? 0 : nCounted - (n ?? 0) - (skipped ?? 0) - (already_there ?? 0) - nExpired;
  const sentences = [
    (n ?? paused ?? resumed) ? `${VERBS[verb].past} ${n ? counted(n) : what}.` : "Nothing changed.",
    skipped &&
      `Skipped ${counted(skipped)}: being sent, locked, erased, already attempted, or behind an earlier message of their group, which may be dead.`,
    skipped === null && "Some messages may have been skipped.",
    expired && `Skipped ${counted(expired)} that expired. To send such messages late, select them by their code.`,
    already_there && `Did not move ${counted(already_there)}: the new destination already has them, or their message ids.`,
    nChanged > 0 && `${counted(nChanged)} no longer matched: sent, changed or deleted since the count.`,
    verb === "Retry" && resumed && "A message that has failed waits for its next attempt, and its problem stays until then.",
    note && `Note: ${note}.`,
  ];
  return sentences.filter(Boolean).join(" ");
}
