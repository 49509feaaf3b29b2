// A message's payload and headers, which are fetched only on a click.

import { useLive } from "./api.js";
import { Copy, inOrder } from "./exact.js";
import { html, useMemo, useState } from "./libraries.js";
import { facts, loaded } from "./parts.js";
import { count, counted, exactTime, visible } from "./words.js";

/** Browsers freeze while they lay out many megabytes, or colour many thousand words. */
const SHOWN_CHARACTERS = 262_144;
const COLOURED_CHARACTERS = 32_768;

/** Deeper levels are not indented further, so that the text stays in view. */
const INDENTED_LEVELS = 16;

/** The header that marks a payload as the base64 of some bytes. */
const ENCODING = "content_transfer_encoding";

/** @param {ShownMessage} message */
export function Payload({ id, payload_bytes, content_type, header_names, erased_at }) {
  const [isShown, setShown] = useState(false);
  if (erased_at)
    return html`<section class="box"><h2>Payload</h2><p>The payload and headers were erased at ${exactTime(erased_at)}.</p></section>`;
  return html`
    <section class="box">
      <h2>Payload</h2>
      <p class="actions">
        <button onClick=${() => setShown(!isShown)}>${isShown ? "Hide" : "Show"} payload</button>
        ${counted(payload_bytes, "byte")} of ${header_names.includes(ENCODING) && "encoded "}${content_type}${header_names.length > 0 && `, and ${counted(header_names.length, "header")}`}
      </p>
      ${isShown && html`<${Content} id=${id} />`}
    </section>`;
}

/** @param {{id: number}} props */
function Content({ id }) {
  return loaded(useLive("show", { id, payload: true, headers: true }, 0), ({ messages: [message] }) => {
    const headers = Object.entries(message?.headers ?? {}).map(([name, value]) => {
      return [visible(name), html`<code>${typeof value === "string" ? visible(value) : inOrder(JSON.stringify(value))}</code>`];
    });
    return html`
      <${Text} text=${message?.payload ?? ""} isBase64=${message?.headers?.[ENCODING] === "base64"} />
      ${headers.length > 0 && html`<div class="headers"><h3>Headers</h3>${facts(Object.fromEntries(headers))}</div>`}`;
  });
}

/** @param {{text: string, isBase64: boolean}} props */
function Text({ text, isBase64 }) {
  const [isRaw, setRaw] = useState(false);
  const indented = useMemo(() => !isBase64 && isJson(text) && indent(text), [text]);
  if (!text) return html`<p>The payload is empty.</p>`;
  const shown = (!isRaw && indented) || text;
  const rest = text.length <= SHOWN_CHARACTERS ? "Untick Formatted to see all of them" : "Copy takes all of them";
  const cut = `Only the first ${count(SHOWN_CHARACTERS)} characters are shown. ${rest}.`;
  const form = isBase64 ? `Base64 of ${counted(decodedBytes(text), "byte")}. Copy takes the base64.` : "Not JSON, so shown as it is.";
  return html`
    <div class="actions toolbar">
      ${
        indented
          ? html`<label class="check"><input type="checkbox" checked=${!isRaw} onChange=${() => setRaw(!isRaw)} />Formatted</label>`
          : html`<small>${form}</small>`
      }
      ${shown.length > SHOWN_CHARACTERS && html`<small>${cut}</small>`}
      <${Copy} text=${text} what="the payload" />
    </div>
    <pre tabindex="0" role="region" aria-label="Payload">
      ${indented && shown.length <= COLOURED_CHARACTERS ? coloured(shown) : inOrder(shown.slice(0, SHOWN_CHARACTERS))}
    </pre>`;
}

/** @param {string} base64 */
const decodedBytes = (base64) => Math.floor((base64.replace(/[\s=]/g, "").length * 3) / 4);

/** @param {string} text */
function isJson(text) {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/**
 * Changes only the space between tokens. Parsing and printing would round numbers, rewrite escapes and drop repeated keys.
 * It stops once it has more than can be shown. @param {string} json
 */
function indent(json) {
  let [result, depth, previous] = ["", 0, ""];
  const newLine = () => `\n${"  ".repeat(Math.min(depth, INDENTED_LEVELS))}`;
  for (let at = 0; at < json.length && result.length <= SHOWN_CHARACTERS;) {
    const token = json[at] === '"' ? json.slice(at, endOfString(json, at)) : json[at];
    at += token.length;
    if (!token.trim()) continue;
    const followsOpening = previous === "{" || previous === "[";
    if (token === "}" || token === "]") {
      depth--;
      if (!followsOpening) result += newLine();
    } else if (followsOpening || previous === ",") result += newLine();
    if (token === "{" || token === "[") depth++;
    result += token === ":" ? ": " : token;
    previous = token;
  }
  return result;
}

/** The position after the closing quote. @param {string} json @param {number} start */
function endOfString(json, start) {
  let at = start + 1;
  while (json[at] !== '"') at += json[at] === "\\" ? 2 : 1;
  return at + 1;
}

/** @param {string} json */
function coloured(json) {
  // Every second part is a string.
  return json.split(/("(?:[^"\\]|\\.)*")/).map((part, n, parts) => {
    return n % 2 ? html`<span class=${/^\s*:/.test(parts[n + 1]) ? "key" : "string"}>${inOrder(part)}</span>` : part;
  });
}
