// The values that a search's fields offer. They come from replies that the console has anyway, so none costs a read of the table.

import { useEvent, useKnownDestinations } from "./api.js";
import { html, useState } from "./libraries.js";
import { fitsTextBox } from "./parts.js";

const MOST_REMEMBERED = 200;

/** What this tab's searches have found, by the name of the field. */
const seen = { destination: new Set(), type: new Set(), code: new Set() };

/** @param {Item[]} messages */
export function remember(messages) {
  /** @param {Set<string>} values @param {string | null} value */
  const add = (values, value) => value && values.size < MOST_REMEMBERED && values.add(value);
  for (const message of messages) {
    add(seen.destination, message.destination);
    add(seen.type, message.message_type);
    add(seen.code, message.last_error_code);
  }
  dispatchEvent(new Event("seen"));
}

/** The id of the list for a field, if it has one. @param {string} name */
export const suggestionsFor = (name) => (name in seen ? `suggested-${name}` : undefined);

/** @param {{status?: Status}} props */
export function Suggestions({ status }) {
  const [, redraw] = useState({});
  useEvent("seen", () => redraw({}));
  const known = {
    destination: [...useKnownDestinations().map((it) => it.name), ...(status?.destinations.map((it) => it.destination) ?? [])],
    type: [],
    code: [...(status?.dead_letters.map((it) => it.code) ?? []), ...(status?.breakers.map((it) => it.error_code) ?? [])],
  };
  return /** @type {const} */ (["destination", "type", "code"]).map((name) => {
    const values = [...new Set([...known[name], ...seen[name]])].filter((it) => it && fitsTextBox(it)).sort();
    return html`<datalist id=${suggestionsFor(name)}>${values.map((value) => html`<option value=${value} />`)}</datalist>`;
  });
}
