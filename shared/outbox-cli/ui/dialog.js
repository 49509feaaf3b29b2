// Every change is confirmed in a dialog, which then reports the result.

import { advice, errorText } from "./advice.js";
import { refresh, send, source, useEvent, useKnownDestinations } from "./api.js";
import { createContext, html, useContext, useLayoutEffect, useRef, useState } from "./libraries.js";
import { field, submitted, useFirst } from "./parts.js";
import { pausesOf, waitsFor } from "./pause.js";
import { report } from "./result.js";
import { sentence, visible } from "./words.js";

/** Added to the error if a change gets no reply. */
export const UNANSWERED = ". Then check the audit, because part of this change may have been made";

/** @param {View} dialog A component that renders a `Dialog`. */
export const openDialog = (dialog) => dispatchEvent(new CustomEvent("dialog", { detail: dialog }));

const removeDialog = () => dispatchEvent(new CustomEvent("dialog", { detail: null }));

const LatestStatus = createContext(/** @type {Status | undefined} */ (undefined));

/** Gives a dialog the status that the page has. */
export const useStatus = () => useContext(LatestStatus);

/** Stands outside the pages, so that a refresh can't remove an open dialog. @param {{status?: Status}} props */
export function Dialogs({ status }) {
  const [dialog, setDialog] = useState(/** @type {View} */ (null));
  useEvent("dialog", (event) => setDialog(/** @type {CustomEvent<View>} */ (event).detail));
  useEvent("hashchange", () => setDialog(null));
  return html`<${LatestStatus.Provider} value=${status}>${dialog}<//>`;
}

/** What `status` advises for this destination, or for those that a dry run has found. The change may end a problem, and its advice would vanish unread.
 * @param {{destination?: string, found?: string[], except?: string[], to?: string}} props Without the first two, it advises for all.
 * `except` has the codes of the problems whose advice would undo or repeat the change. `to` is the new destination of a move. */
export function Warnings({ destination, found, except = [], to }) {
  const status = useStatus();
  const names = destination ? [destination] : found;
  // `status` calls only a long pause a problem, but a new one holds the messages back too.
  const pauses = except.includes("paused") ? [] : pausesOf(status, to === undefined ? names : [to]);
  const [shownPauses, morePauses] = useFirst(pauses, 3);
  /** @param {Problem} it */
  const applies = (it) =>
    !["paused", ...except].includes(it.code) && (it.destination ? !names || names.includes(it.destination) : it.severity === "critical");
  const [shown, more] = useFirst(status?.problems.filter(applies) ?? [], 3);
  const warnings = shown.map(
    ({ title, text, next, destination: name }) =>
      html`<p class="box warn" role="note"><b>${title ?? text}${name && !destination && ` (${visible(name)})`}:</b> ${next && advice(next)}</p>`,
  );
  return [shownPauses.map((pause) => html`<p class="box warn" role="note">${waitsFor(pause)}</p>`), morePauses, warnings, more];
}

/** Guards against a misspelt destination. `checkName` throws for an unknown one, until the operator ticks `nameBox`. A double click can't do that.
 * @param {boolean} [isLookupOptional] Whether to go ahead if the lookup fails. */
export function useNameCheck(isLookupOptional) {
  const known = useKnownDestinations();
  const status = useStatus();
  const [unknown, setUnknown] = useState("");
  /** @param {string | undefined} name @param {string} [accepted] The box's value in the form. */
  async function checkName(name, accepted) {
    if (!name || (accepted && name === unknown)) return;
    if (known.some((it) => it.name === name) || status?.destinations.some((it) => it.destination === name)) return;
    const lookup = send("knows_destination", { destination: name });
    if (await (isLookupOptional ? lookup.catch(() => true) : lookup)) return;
    setUnknown(name);
    throw new Error(`No relay or message has the destination ${visible(name)}. Correct its name, or tick the box above`);
  }
  const nameBox =
    unknown &&
    html`<label class="box warn check" key=${unknown}><input type="checkbox" name="accepted" />${visible(unknown)} is the right name</label>`;
  return { known, checkName, nameBox };
}

/** @param {object} [attributes] */
export const reasonField = (attributes) => field("Reason, for the audit", "reason", { required: true, isProse: true, ...attributes });

/** @param {string} label @param {string | number} placeholder @param {(rate: number) => void} [onRate] */
export function rateField(label, placeholder, onRate) {
  /** @param {Event} event */
  const onInput = (event) => onRate?.(Number(/** @type {HTMLInputElement} */ (event.target).value));
  return field(label, "rate", { type: "number", min: 1, max: 10_000, placeholder, onInput });
}

/** @param {DialogProps} props */
export function Dialog({ title, effect, verb, isDestructive, isReady = true, leave = "Cancel", onConfirm, children }) {
  const dialog = useRef(/** @type {HTMLDialogElement | null} */ (null));
  const [{ busy, error }, setState] = useState({ busy: /** @type {View} */ (""), error: "" });
  useLayoutEffect(() => dialog.current?.showModal(), []);
  const isOpen = () => Boolean(dialog.current?.open);
  const close = () => dialog.current?.close();

  /** @param {View} [progress] */
  const begin = (progress) => setState({ busy: html`Working… This goes on if you close the dialog. ${progress}`, error: "" });

  /** @param {Event} event */
  async function confirm(event) {
    const terms = submitted(event);
    setState({ busy: "Checking…", error: "" });
    try {
      const result = await onConfirm(terms, { isOpen, begin, close });
      if (result) report({ ...result, isLate: !isOpen() });
      close();
    } catch (failure) {
      const error = sentence(/** @type {Error} */ (failure).message);
      if (isOpen()) setState({ busy: "", error });
      else report({ text: `${verb} failed. ${error}`, tone: "bad", isLate: true });
    }
    refresh();
  }

  return html`
    <dialog ref=${dialog} aria-labelledby="action" aria-describedby="effect" onClose=${removeDialog}>
      <form onSubmit=${confirm}>
        <h2 id="action">${title}${source() && html`<small> in the source <b>${source()}</b></small>`}</h2>
        <p id="effect">${effect}</p>
        ${children}
        <div class="foot">
          ${error && html`<p class="box bad" role="alert">${errorText(error)}</p>`}
          ${busy && html`<p role="status">${busy}</p>`}
          <p class="actions">
            <button class=${isDestructive ? "danger" : "primary"} disabled=${Boolean(busy) || !isReady}>${verb}</button>
            <button type="button" onClick=${close}>${busy ? "Close" : leave}</button>
          </p>
        </div>
      </form>
    </dialog>`;
}

/** @template T @param {Live<T>} live @param {(data: T) => View} view */
export function dryRun({ data, error }, view) {
  if (error) return html`<p class="box bad" role="alert">${errorText(error)}</p>`;
  return html`<div class="box" role="status">${data ? view(data) : html`Counting… <progress aria-label="Dry run" />`}</div>`;
}
