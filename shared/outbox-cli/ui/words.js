// Formats numbers, times and links.

const numbers = new Intl.NumberFormat("en");
const shortNumbers = new Intl.NumberFormat("en", { notation: "compact", maximumFractionDigits: 1 });

/** 12.3K for 12,345. @param {number} n */
export const compact = (n) => shortNumbers.format(n);

/** @param {number} n @param {boolean} isLowerBound */
export const count = (n = 0, isLowerBound = false) => numbers.format(n) + (isLowerBound && n ? "+" : "");

/** @param {number} n @param {string} noun */
export const counted = (n, noun = "message") => `${count(n)} ${noun}${n === 1 ? "" : "s"}`;

/** @param {number} seconds */
export function age(seconds) {
  if (seconds < 120) return `${Math.round(seconds)} s`;
  if (seconds < 7200) return `${Math.round(seconds / 60)} min`;
  return seconds < 172_800 ? `${Math.round(seconds / 3600)} h` : `${Math.round(seconds / 86_400)} days`;
}

/** A negative number is in the future. @param {number} seconds */
export const ago = (seconds) => (seconds < 0 ? `in ${age(-seconds)}` : `${age(seconds)} ago`);

/** In UTC, like the logs and the command line. @param {string} at */
export const time = (at) => `${at.slice(0, 19).replace("T", " ")} UTC`;

/** A message's own time has its milliseconds, so that it selects the message as either end of a range. @param {string} at */
export const exactTime = (at) => at.replace(/^([\d-]+)T(.+)Z$/, "$1 $2 UTC");

/** Gives the times in one of the program's sentences the form that they have on the pages. @param {string} text */
export const withTimes = (text) => text.replace(/(?<=\b(?:at|after|since) )\d{4}-\d\d-\d\dT[\d:.]+Z/g, exactTime);

/** Writes the counts in a text as `count` does. The text must have no ids or names. @param {string} text */
export const withCounts = (text) => text.replace(/\b\d{4,}\b/g, (digits) => count(Number(digits)));

/** Characters that a browser hides or draws like a space, and a space that it merges with the one before. */
const HIDDEN = /[\p{Cc}\p{Cf}\p{Default_Ignorable_Code_Point}]|[^\S ]|(?<= ) /gu;

/** @param {string} text */
const escaped = (text) => text.replace(/./gs, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`);

/** Writes a name as a JSON string if it would look like another name otherwise. @param {string} name */
export function visible(name) {
  const isComposed = name === name.normalize();
  if (isComposed && name.search(HIDDEN) < 0 && !/^ | $|^".*"$/.test(name)) return name;
  return JSON.stringify(name).replace(isComposed ? HIDDEN : /[^ -~]|(?<= ) /g, escaped);
}

/** Leaves a first word alone if it is a code or a name, such as no_route. @param {string} text */
export const capital = (text) => text.replace(/^[a-z](?=[a-z]*([ ,:]|$))/, (first) => first.toUpperCase());

/** @param {string} text */
export const sentence = (text) => capital(text).replace(/\.?$/, ".");

/** @param {string} page @param {Record<string, unknown>} query Empty values are left out. */
export function link(page, query = {}) {
  const given = Object.entries(query).flatMap(([name, value]) =>
    value ? [value].flat().map((it) => [name.replace(/#\d+$/, ""), String(it)]) : [],
  );
  return `#/${page}${given.length ? "?" : ""}${new URLSearchParams(given)}`;
}

/** The reverse of `link`. An address can repeat its type, and the further ones get names such as `type#2`.
 * @param {string} text @returns {Query} */
export function readQuery(text) {
  let nTypes = 0;
  /** @param {string} name */
  const numbered = (name) => (/^(message_)?type$/.test(name) && ++nTypes > 1 ? `${name}#${nTypes}` : name);
  return Object.fromEntries([...new URLSearchParams(text)].map(([name, value]) => [numbered(name), value]));
}

/** Takes the types out of a query, as a request has them.
 * @param {Query} query @returns {[types: string | string[] | undefined, others: Query]} */
export function splitTypes(query) {
  /** @param {[string, string]} entry */
  const isType = ([name]) => /^(message_)?type(#\d+)?$/.test(name);
  const entries = Object.entries(query);
  const types = entries.filter(isType).flatMap(([, value]) => value || []);
  return [types.length > 1 ? types : types[0], Object.fromEntries(entries.filter((entry) => !isType(entry)))];
}
