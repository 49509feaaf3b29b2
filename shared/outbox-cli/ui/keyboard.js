// Shortcuts to the search and to its results.

import { html } from "./libraries.js";
import { link } from "./words.js";

const RESULTS = "results";

/** The attributes of the field that the key / goes to. */
export const SEARCH_FIELD = { "aria-keyshortcuts": "/" };

/** The attributes of the element that the skip link goes to. */
export const SKIP_TARGET = { id: RESULTS, tabindex: -1 };

/** Set while the key / opens the search page. */
let isOpeningSearch = false;

const searchField = () => /** @type {HTMLInputElement | null} */ (document.querySelector('[aria-keyshortcuts="/"]'));

function focusSearchField() {
  searchField()?.focus();
  searchField()?.select();
}

/** @param {KeyboardEvent} event */
export function goToSearchOnSlash(event) {
  const isTyping = document.activeElement?.matches('input:not([type="checkbox"], [type="radio"])');
  if (event.key !== "/" || event.ctrlKey || event.metaKey || isTyping || document.querySelector("dialog[open]")) return;
  event.preventDefault();
  if (searchField()) return focusSearchField();
  isOpeningSearch = true;
  location.hash = link("search");
}

/** Moves the focus to a page that has just opened, unless its list has returned to a message. */
export function focusPage() {
  if (isOpeningSearch) focusSearchField();
  else if (!document.activeElement?.closest(".list")) document.querySelector("h1")?.focus();
  isOpeningSearch = false;
}

/** The address after # names the page, so the link must not change it. @param {Event} event */
function skip(event) {
  event.preventDefault();
  document.getElementById(RESULTS)?.focus();
}

export const skipLink = () => html`<a class="skip" href="#${RESULTS}" onClick=${skip}>Skip to the results</a>`;
