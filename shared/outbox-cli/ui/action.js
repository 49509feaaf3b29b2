// The changes to messages and destinations. Each shows a dry run if it has one, and takes a reason.

import { send, session, useKnownDestinations, useLive } from "./api.js";
import { Dialog, openDialog, rateField, reasonField, UNANSWERED, Warnings } from "./dialog.js";
import { html, useLayoutEffect, useRef, useState } from "./libraries.js";
import { DestinationField, loaded, selectionPairs } from "./parts.js";
import { deadIds } from "./result.js";
import { counted } from "./words.js";

const VERBS = /** @type {const} */ ({
  Redrive: { command: "redrive", past: "Redrove", effect: "The relay will try again. Fix the cause first." },
  "Re-route": { command: "redrive", past: "Re-routed", effect: "The relay will send to the new destination instead." },
  Discard: { command: "discard", past: "Discarded", effect: "Discarded messages are deleted. This can't be undone." },
  Pause: { command: "pause", past: "Paused", effect: "Messages wait in the database until you resume." },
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
  const [tried, setTried] = useState(false);
  // An age such as 30m would move on while the dialog is open, so the first dry run's times replace it.
  const [times, setTimes] = useState(/** @type {Selected} */ ({}));
  const selection = { ...selected, ...times, ...(tried && { tried }) };
  // If even `status` gave up counting, the dry run waits for a click. Nothing is discarded without one.
  const [isCounted, setCounted] = useState(!isLarge);
  const [nMatched, setMatched] = useState(0);
  const known = useKnownDestinations();
  const warned = useRef("");

  /** @type {DialogProps["onConfirm"]} */
  async function confirm({ rate, ...terms }, { isOpen, begin }) {
    if (verb === "Re-route" && !terms.to) throw new Error("name the new destination");
    const unlisted = known.some(({ name }) => name === terms.to) ? undefined : terms.to;
    const warning = await warningFor(verb, selection, unlisted, nMatched);
    if (warning && warning !== warned.current) {
      warned.current = warning;
      throw new Error(`${warning} Press ${verb} again to go ahead`);
    }
    const ids = command === "redrive" && !selected.pending ? await deadIds(selection) : [];
    if (!isOpen()) return { text: "Cancelled. Nothing changed." };
    begin();
    const outcome = await send(command, { ...selection, ...terms, rate: rate && Number(rate) }, UNANSWERED);
    const { redriven: nRedriven, skipped, already_there } = outcome;
    const redrive = nRedriven && ids.length ? { ids, nRedriven, nLeftDead: (skipped ?? 0) + (already_there ?? 0) } : undefined;
    return { text: describe(verb, what, outcome), redrive };
  }

  const hasDryRun = isCounted && (command === "redrive" || command === "discard");
  const others = known.filter(({ name }) => name !== selected.destination);
  const triedLabel = "Include messages that were already attempted, and may have arrived";
  const effect = [
    selected.group ? "The group continues without its dead message. A later redrive arrives out of order." : VERBS[verb].effect,
    selected.pending && !selected.ids && " This includes scheduled messages, and those that arrive meanwhile.",
    selected.pending && verb === "Re-route" && " A message moves only if all earlier ones of its group move too.",
  ];
  return html`
    <${Dialog} title="${verb} ${what}" effect=${effect} verb=${verb} isDestructive=${verb === "Discard"}
      isReady=${hasDryRun ? nMatched > 0 : verb !== "Discard"} onConfirm=${confirm}>
      ${verb === "Re-route" && html`<${DestinationField} label="New destination" name="to" known=${others} required />`}
      ${command === "redrive" && !selected.pending && selected.ids?.length !== 1 && rateField("Messages a second, per destination", "no limit")}
      ${reasonField()}
      ${selected.pending && html`<label class="check"><input type="checkbox" onChange=${() => setTried(!tried)} />${triedLabel}</label>`}
      ${!isCounted && html`<p>A dry run may take a while. <button type="button" onClick=${() => setCounted(true)}>Count them</button></p>`}
      ${hasDryRun && html`<${DryRun} selection=${selection} onCount=${setMatched} onTimes=${setTimes} />`}
      <${Warnings} destination=${destination} />
    <//>`;
}

/** @param {{selection: Selected, onCount: (n: number) => void, onTimes: (times: Selected) => void}} props */
function DryRun({ selection, onCount, onTimes }) {
  // All verbs select alike, and this one needs no new destination yet.
  const live = useLive("discard", { ...selection, dry_run: true }, 0);
  const matched = live.data?.matched ?? 0;
  useLayoutEffect(() => onCount(matched), [matched]);
  useLayoutEffect(() => {
    if (!live.data?.selection) return;
    const { since, until, dead_after, dead_before } = live.data.selection;
    onTimes({ since, until, dead_after, dead_before });
  }, [live.data]);

  const { all, pending, tried, ...filters } = selection;
  const nLeftOut = (filters.ids?.length ?? 0) - matched;
  const why = pending ? `${tried ? "" : "already attempted, "}being sent, or no longer pending` : "no longer dead";
  return loaded(
    live,
    () => html`<div class="box" role="status">
      <p>Dry run: this matches <b>${counted(matched)}</b>.${nLeftOut > 0 && ` It leaves out ${counted(nLeftOut)}: ${why}.`}</p>
      ${selectionPairs(filters)}
    </div>`,
  );
}

/** @param {Button} verb @param {Selected} selection @param {string | undefined} to @param {number} nShown */
async function warningFor(verb, selection, to, nShown) {
  if (to && !(await send("knows_destination", { destination: to }))) return `No message has the destination ${to}. Check its name.`;
  if (verb !== "Discard" || !nShown) return "";
  const { matched = 0 } = await send("discard", { ...selection, dry_run: true });
  return matched > nShown ? "More messages match than the first dry run showed." : "";
}

/** @param {Button} verb @param {string} what @param {Outcome} outcome */
function describe(verb, what, { redriven, discarded, skipped, already_there, paused, resumed, note }) {
  const n = redriven ?? discarded;
  const sentences = [
    (n ?? paused ?? resumed) ? `${VERBS[verb].past} ${n ? counted(n) : what}.` : "Nothing changed.",
    skipped && `Skipped ${counted(skipped)}: locked, erased, already attempted, or behind an earlier message of their group.`,
    skipped === null && "Some messages may have been skipped.",
    already_there && `Did not move ${counted(already_there)}: the new destination has the same message ids.`,
    note && `Note: ${note}.`,
  ];
  return sentences.filter(Boolean).join(" ");
}
