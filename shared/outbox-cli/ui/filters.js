// The filters above a list. They are in the address, so that the view can be shared.

import { html } from "./libraries.js";
import { go, submitted } from "./parts.js";
import { visible } from "./words.js";

/** @typedef {{label: string, value: string, remove: () => void}} Chip */

/** The filters in force. A long value is cut, and its tooltip has all of it. @param {Chip[]} inForce */
export function chips(inForce) {
  /** @param {Chip} filter */
  const chip = ({ label, value, remove }) => html`<li>
    <span title=${visible(value)}>${label}: <b>${visible(value)}</b></span>
    <button type="button" onClick=${remove}><span class="unseen">Remove ${label}</span><span aria-hidden="true">×</span></button>
  </li>`;
  return inForce.length > 0 && html`<ul class="chips" aria-label="Filters in force">${inForce.map(chip)}</ul>`;
}

/** A bar for a page that has only a field or two. @param {string} page @param {Query} labels By the field's name. @param {Query} query */
export function filterBar(page, labels, query) {
  const fields = Object.entries(labels).map(([name, label]) => ({ name, label, value: query[name] }));
  const inForce = fields.filter(({ value }) => value).map((it) => ({ ...it, remove: () => go(page, { ...query, [it.name]: "" }) }));
  /** @param {Event} event */
  const apply = (event) => go(page, submitted(event));
  return html`
    <form class="filters" role="search" onSubmit=${apply}>
      <div class="bar">
        ${fields.map(
          ({ name, label, value }) =>
            html`<label class="joined"><span>${label}</span><input name=${name} defaultValue=${value} autocomplete="off" spellcheck=${false} /></label>`,
        )}
        <button class="primary">Filter</button>
      </div>
      ${chips(inForce)}
    </form>`;
}
