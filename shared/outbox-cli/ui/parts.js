// The pieces that several pages use.

import { errorText } from "./advice.js";
import { html, useState } from "./libraries.js";
import { count, exactTime, link, time, visible } from "./words.js";

/** Shows the data, or why there is none. @template T @param {Live<T>} live @param {(data: T) => View} view */
export function loaded({ data, error, at }, view) {
  return html`
    ${error && html`<p class="box bad" role="alert">${errorText(error)} ${at && `What follows is from ${time(at)}.`}</p>`}
    ${data ? view(data) : !error && html`<p class="empty" role="status">Loading…</p>`}`;
}

/** Limits a long list. Returns the part to show, and a button for more. @template T @param {T[]} all @param {number} first
 * @returns {[T[], View]} */
export function useFirst(all, first) {
  const [n, setN] = useState(first);
  const more = html`<p><button type="button" onClick=${() => setN(n + 100)}>Show more (${count(all.length - n)} left)</button></p>`;
  return [all.slice(0, n), all.length > n && more];
}

/** @template T @param {string} name @param {T[]} rows @param {Column<T>[]} columns @param {(row: T) => unknown} [key] */
export const table = (name, rows, columns, key) => html`
  <table aria-label=${name}>
    <thead><tr>${columns.map(([heading, , kind]) => html`<th scope="col" class=${kind}>${heading}</th>`)}</tr></thead>
    <tbody>${rows.map(
      (row) => html`<tr key=${key?.(row)}>
        ${columns.map(([heading, cell, kind]) => html`<td class=${kind} data-label=${heading}>${cell(row) || null}</td>`)}
      </tr>`,
    )}</tbody>
  </table>`;

/** @param {string} text @param {string} tone */
export const badge = (text, tone = { dead: "bad", retrying: "warn", dispatched: "good" }[text] ?? "") =>
  html`<span class="badge ${tone}">${text}</span>`;

/** @param {View} text */
export const empty = (text) => html`<p class="empty" role="status">${text}</p>`;

/** @param {string} label @param {string} name @param {object} attributes */
export const field = (label, name, attributes = {}) => html`<${Field} label=${label} name=${name} ...${attributes} />`;

/** Spells its text out if that has spaces or other characters that can't be seen. Other props go to the input.
 * @param {{label: string, name: string, isProse?: boolean, value?: string, defaultValue?: string, onInput?: (event: Event) => void}} props */
function Field({ label, name, isProse, onInput, ...attributes }) {
  const [typed, setTyped] = useState(/** @type {string | undefined} */ (undefined));
  const text = String(attributes.value ?? typed ?? attributes.defaultValue ?? "");
  /** @param {Event} event */
  function edit(event) {
    setTyped(/** @type {HTMLInputElement} */ (event.target).value);
    onInput?.(event);
  }
  return html`<div>
    <label>${label}<input name=${name} autocomplete="off" ...${attributes} onInput=${edit} /></label>
    <small class="hint">${!isProse && visible(text) !== text && `Exactly ${visible(text)}`}</small>
  </div>`;
}

/** A text box drops line breaks, so picking a name that has one would enter another name. @param {string} name */
export const fitsTextBox = (name) => !/[\r\n]/.test(name);

/** @param {string} name */
export const destinationLink = (name) => html`<a href=${link("destination", { name })}>${visible(name)}</a>`;

/** @param {Record<string, View>} values Empty ones are left out. */
export const facts = (values) =>
  html`<dl>${Object.entries(values).map(([name, value]) => value && html`<dt>${name}</dt><dd>${value}</dd>`)}</dl>`;

/** A short list of names and values. @param {Record<string, View>} values Empty ones are left out. */
export const pairs = (values) =>
  Object.entries(values).map(([name, value]) => value && html`<div><span class="muted">${name}:</span> ${value}</div>`);

/** @type {Record<string, string>} */
const FILTER_NAMES = { message_type: "type", message_group: "group", since: "enqueued since", until: "enqueued until" };

/** The first ten of some ids or names. @param {unknown[]} values */
export function listed(values) {
  const names = values.slice(0, 10).map(String);
  const first = names.map((name) => (name.includes(",") && visible(name) === name ? JSON.stringify(name) : visible(name)));
  return first.join(", ") + (values.length > 10 ? `, and ${count(values.length - 10)} more` : "");
}

/** Lists every field of a selection, so that none is hidden from the operator. @param {object} selection */
export function selectionPairs(selection) {
  /** @param {string} name @param {unknown} value */
  function text(name, value) {
    if (Array.isArray(value)) return listed(value);
    if (value === true) return "included";
    return /(since|until|after|before)$/.test(name) ? exactTime(String(value)) : visible(String(value));
  }
  const given = Object.entries(selection).filter(([, value]) => value);
  return pairs(Object.fromEntries(given.map(([name, value]) => [FILTER_NAMES[name] ?? name.replaceAll("_", " "), text(name, value)])));
}

/** A text field that offers the known destinations, and shows the target of the chosen one.
 * @param {{label: string, name: string, known: KnownDestination[], defaultValue?: string, onChoice?: (name: string) => void}} props Others go to the input. */
export function DestinationField({ label, name, known, onChoice, ...attributes }) {
  const [chosen, choose] = useState(attributes.defaultValue ?? "");
  /** @param {Event} event */
  function onInput(event) {
    const { value } = /** @type {HTMLInputElement} */ (event.target);
    choose(value);
    onChoice?.(value);
  }
  const list = `known-${name}`;
  const offered = known.filter((it) => fitsTextBox(it.name));
  return html`<div>
    ${field(label, name, { list, onInput, placeholder: known.length ? "Choose or type a name" : "", ...attributes })}
    <datalist id=${list}>${offered.map((it) => html`<option value=${it.name}>${it.target}</option>`)}</datalist>
    <small class="hint">${known.find((it) => it.name === chosen)?.target}</small>
  </div>`;
}

/** The fields that the operator has typed in. */
const edited = new WeakSet();
addEventListener("input", ({ target }) => target && edited.add(target), true);

/** Reads a submitted form's non-empty values, exactly as they were typed or as a link brought them. @param {Event} event @returns {Query} */
export function submitted(event) {
  event.preventDefault();
  const form = /** @type {HTMLFormElement} */ (event.target);
  const values = /** @type {Query} */ (Object.fromEntries(new FormData(form)));
  for (const input of form.querySelectorAll("input")) {
    if (input.name in values && !edited.has(input) && !fitsTextBox(input.defaultValue)) values[input.name] = input.defaultValue;
  }
  return Object.fromEntries(Object.entries(values).filter(([, value]) => value));
}

/** Shows that page, or loads it again if it is already shown. @param {string} page @param {Query} query */
export function go(page, query) {
  const before = location.href;
  location.hash = link(page, query);
  if (location.href !== before) return;
  // A new visit has no place to return to.
  history.replaceState(null, "");
  dispatchEvent(new Event("hashchange"));
}
