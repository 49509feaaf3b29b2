// Shows and copies a text exactly as it is.

import { html, useState } from "./libraries.js";

/** Isolates each character that changes the direction of writing, so that it can't reverse the text after it. @param {string} text */
export const inOrder = (text) => text.split(/(\p{Bidi_Control})/u).map((part, n) => (n % 2 ? html`<bdi>${part}</bdi>` : part));

/** Lets a long name wrap between its parts, instead of inside a word. @param {string} name */
export const breakable = (name) => name.split(/(?<=[._:/])/).map((part, n) => [n > 0 && html`<wbr />`, inOrder(part)]);

/** @param {string} text @param {string} refusal What to say if the browser refuses. @returns {[attributes: object, status: View]} */
function useCopy(text, refusal) {
  const [said, say] = useState("");
  async function copy() {
    try {
      await navigator.clipboard.writeText(text);
      say("Copied");
    } catch {
      say(refusal);
    }
  }
  return [
    { type: "button", onClick: copy, onBlur: () => say("") },
    html`<small role="status" class=${said === refusal ? "refusal" : "tip"}>${said}</small>`,
  ];
}

/** A button beside the text that it copies. @param {{text: string, what: string}} props */
export function Copy({ text, what }) {
  const [button, status] = useCopy(text, "The browser refused. Select the text to copy it.");
  return html`<span class="copy"><button aria-label="Copy ${what}" ...${button}>Copy</button>${status}</span>`;
}

/** A short form, such as "5 min ago". Its tooltip has the exact text, and a click copies that. @param {{text: string, children: View}} props */
export function Abridged({ text, children }) {
  const [button, status] = useCopy(text, text);
  return html`<span class="abridged"><button title="Copy ${text}" ...${button}>${children}</button>${status}</span>`;
}
