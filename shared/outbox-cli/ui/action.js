// Every change goes through one dialog: it shows a dry run, takes a reason, and reports the result.

import { refresh, send, session, useEvent, useLive } from "./api.js";
import { html, useLayoutEffect, useRef, useState } from "./libraries.js";
import { field, loaded, submitted } from "./parts.js";
import { counted, sentence } from "./words.js";

const VERBS = /** @type {const} */ ({
  Redrive: { command: "redrive", past: "Redrove", effect: "The relay will try again. Fix the cause first." },
  "Re-route": { command: "redrive", past: "Re-routed", effect: "The relay will send to the new destination instead." },
  Discard: { command: "discard", past: "Discarded", effect: "Discarded messages are deleted. This can't be undone." },
  Pause: { command: "pause", past: "Paused", effect: "Messages wait in the database until you resume." },
  Resume: { command: "resume", past: "Resumed", effect: "The relay will send the waiting messages." },
});

const UNANSWERED = ". Then check the audit, because part of this change may have been made";

/** Buttons that open the dialog. @param {Button[]} verbs @param {string} what @param {Selected} selected */
export function buttons(verbs, what, selected, { suffix = "", isLarge = false } = {}) {
  if (session().read_only) return null;
  return verbs.map((verb) => {
    const open = () => dispatchEvent(new CustomEvent("action", { detail: { verb, what, selected, isLarge } }));
    return html`<button aria-label="${verb} ${what}" onClick=${open}>${verb} ${suffix}</button>`;
  });
}

/** Stands outside the pages, so that a refresh can't remove an open dialog. */
export function Actions() {
  const [action, setAction] = useState(/** @type {Intent | null} */ (null));
  const [result, setResult] = useState("");
  useEvent("action", (event) => {
    setResult("");
    setAction(/** @type {CustomEvent<Intent>} */ (event).detail);
  });
  useEvent("hashchange", () => setResult(""));
  return html`
    ${action && html`<${Dialog} ...${action} onResult=${setResult} onClose=${() => setAction(null)} />`}
    <div class="result" role="status">
      ${result && html`<p class="box"><span>${result}</span><button onClick=${() => setResult("")}>Dismiss</button></p>`}
    </div>`;
}

/** @param {Intent & {onResult: (text: string) => void, onClose: () => void}} props */
function Dialog({ verb, what, selected, isLarge, onResult, onClose }) {
  const { command, effect } = VERBS[verb];
  const dialog = useRef(/** @type {HTMLDialogElement | null} */ (null));
  const [{ busy, error }, setState] = useState({ busy: "", error: "" });
  const [tried, setTried] = useState(false);
  const selection = tried ? { ...selected, tried } : selected;
  // If even `status` gave up counting, the dry run waits for a click. Nothing is discarded without one.
  const [isCounted, setCounted] = useState(!isLarge);
  const warned = useRef("");
  useEvent("hashchange", onClose);
  useLayoutEffect(() => dialog.current?.showModal(), []);

  /** @param {Event} event */
  async function confirm(event) {
    const { rate, shown, ...terms } = submitted(event);
    setState({ busy: "Checking…", error: "" });
    try {
      if (verb === "Re-route" && !terms.to) throw new Error("name the new destination");
      const warning = await warningFor(verb, selection, terms.to, Number(shown));
      if (warning && warning !== warned.current) {
        warned.current = warning;
        throw new Error(`${warning} Press ${verb} again to go ahead`);
      }
      if (!dialog.current?.open) return onResult("Cancelled. Nothing changed.");
      setState({ busy: "Working… This goes on if you close the dialog.", error: "" });
      const outcome = await send(command, { ...selection, ...terms, rate: rate && Number(rate) }, UNANSWERED);
      onResult(describe(verb, what, outcome));
      dialog.current?.close();
    } catch (failure) {
      const error = sentence(/** @type {Error} */ (failure).message);
      if (dialog.current?.open) setState({ busy: "", error });
      else onResult(`${verb} failed. ${error}`);
    }
    refresh();
  }

  /** @param {boolean} isReady */
  const choices = (isReady) => html`
    ${error && html`<p class="box bad" role="alert">${error}</p>`}
    ${busy && html`<p role="status">${busy}</p>`}
    <p class="actions">
      <button class=${verb === "Discard" ? "danger" : "primary"} disabled=${busy || !isReady}>${verb}</button>
      <button type="button" onClick=${() => dialog.current?.close()}>${busy ? "Close" : "Cancel"}</button>
    </p>`;
  const hasDryRun = isCounted && (command === "redrive" || command === "discard");
  const triedLabel = "Include messages that were already attempted, and may have arrived";
  const rate = { type: "number", min: 1, max: 10_000, placeholder: "no limit" };
  return html`
    <dialog ref=${dialog} aria-labelledby="action" aria-describedby="effect" onClose=${onClose}>
      <form onSubmit=${confirm}>
        <h2 id="action">${verb} ${what}</h2>
        <p id="effect">
          ${selected.group ? "The group continues without its dead message. A later redrive arrives out of order." : effect}
          ${selected.pending && !selected.ids && " This includes scheduled messages, and those that arrive meanwhile."}
          ${selected.pending && verb === "Re-route" && " A message moves only if all earlier ones of its group move too."}
        </p>
        ${verb === "Re-route" && field("New destination", "to", { required: true })}
        ${command === "redrive" && !selected.pending && !selected.ids && field("Messages a second, per destination", "rate", rate)}
        ${field("Reason, for the audit", "reason", { required: true })}
        ${selected.pending && html`<label class="check"><input type="checkbox" onChange=${() => setTried(!tried)} />${triedLabel}</label>`}
        ${!isCounted && html`<p>A dry run may take a while. <button type="button" onClick=${() => setCounted(true)}>Count them</button></p>`}
        ${hasDryRun ? html`<${DryRun} selection=${selection} choices=${choices} />` : choices(verb !== "Discard")}
      </form>
    </dialog>`;
}

/** @param {{selection: Selected, choices: (isReady: boolean) => View}} props */
function DryRun({ selection, choices }) {
  // All verbs select alike, and this one needs no new destination yet.
  const live = useLive("discard", { ...selection, dry_run: true }, 0);
  return html`
    ${loaded(live, ({ matched = 0 }) => html`<p class="box" role="status">Dry run: this matches <b>${counted(matched)}</b>.</p>`)}
    <input type="hidden" name="shown" value=${live.data?.matched} />
    ${choices(Boolean(live.data?.matched))}`;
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
    skipped && `Skipped ${counted(skipped)}: locked, already attempted, or behind an earlier message of their group.`,
    skipped === null && "Some messages may have been skipped.",
    already_there && `Did not move ${counted(already_there)}: the new destination has the same message ids.`,
    note && `Note: ${note}.`,
  ];
  return sentences.filter(Boolean).join(" ");
}
