// All sources grouped by cause, the worst first. It reads the program's last survey, which costs no query.

import { errorText } from "../advice.js";
import { refresh, send, session, useLive } from "../api.js";
import { SEARCH_FIELD } from "../keyboard.js";
import { html, useLayoutEffect, useRef, useState } from "../libraries.js";
import { badge, empty, loaded, table } from "../parts.js";
import { age, count, counted } from "../words.js";

const TONES = { failed: "bad", critical: "bad", warning: "warn", info: "info" };

/** @type {Column<SourceGroup>[]} */
const COLUMNS = [
  ["Sources", names],
  ["State", state],
  ["Problem", problem],
  ["Due", ({ due }) => due > 0 && count(due), "number"],
  ["Oldest", ({ oldest_due_seconds }) => oldest_due_seconds > 0 && age(oldest_due_seconds), "number"],
  ["Dead", ({ dead }) => dead > 0 && count(dead), "number"],
];

/** @param {SourceGroup} group */
function names({ sources, n_sources, rank }) {
  const links = sources.map(
    ({ name, is_paused }) => html`<span>
      ${name.startsWith("#") ? name : html`<a href="/?${new URLSearchParams({ source: name })}#/">${name}</a>`}
      ${rank && is_paused && html` ${badge("paused", "info")}`}
    </span>`,
  );
  const nMore = n_sources - sources.length;
  return html`<div class="names">
    ${n_sources > 1 && html`<b>${counted(n_sources, "source")}</b>`}${links}${nMore > 0 && `and ${count(nMore)} more`}
  </div>`;
}

/** @param {SourceGroup} group */
function problem({ text, rank, sources }) {
  if (!text) return null;
  return html`${sources.length > 1 && html`<small>In ${sources[0].name}:</small>`}${rank === "failed" ? errorText(text) : text}`;
}

/** @param {SourceGroup} group */
function state({ rank, sources: [first] }) {
  if (rank) return badge(rank, TONES[rank]);
  if (first.is_paused) return badge("paused", "info");
  return first.is_checked ? badge("healthy", "good") : badge("not checked");
}

export function SourcesPage() {
  const { name, read_only } = session();
  const [search, setSearch] = useState(/** @type {string} */ (history.state?.sourceSearch ?? ""));
  const live = useLive("survey", { search }, 1);
  // The last rows stay while a search loads, so that typing doesn't make the page flicker.
  const last = useRef(live.data);
  last.current = live.data ?? last.current;
  const nTroubled = last.current ? last.current.n_failed + last.current.n_with_problems + (last.current.error ? 1 : 0) : 0;
  useLayoutEffect(() => {
    document.title = `${nTroubled ? `(${nTroubled}) ` : ""}Sources · Outbox ${name ?? ""}`;
  }, [nTroubled, name]);
  /** @param {Event} event */
  function onInput(event) {
    const sourceSearch = /** @type {HTMLInputElement} */ (event.target).value.trim();
    // A source's link loads the page anew, so only the browser's history can keep this for Back.
    history.replaceState({ sourceSearch }, "");
    setSearch(sourceSearch);
  }
  /** @param {SourceSurvey} survey */
  const view = (survey) => html`
    ${survey.error && html`<p class="box bad" role="alert">${errorText(survey.error)}</p>`}
    ${survey.n_sources > 0 && totals(survey)}
    <div class="bar" role="search">
      <label class="joined"><span>Find a source</span><input type="search" autocomplete="off" defaultValue=${search} onInput=${onInput} ...${SEARCH_FIELD} /></label>
      <button disabled=${survey.n_left !== null} onClick=${checkAgain}>Check again</button>
    </div>
    <p class="muted">${freshness(survey)}</p>
    ${rows(survey)}`;
  return html`
    <header>
      <strong><img src="/icon.svg" alt="" width="24" height="24" />Outbox</strong>
      <span class="source">${name} ${read_only && badge("read-only")}</span>
    </header>
    <main>
      <h1 tabindex="-1">Sources</h1>
      ${loaded({ ...live, data: last.current }, view)}
    </main>`;
}

const checkAgain = () => send("survey", { again: true }).then(refresh, refresh);

/** @param {SourceSurvey} survey */
function totals({ n_sources, n_ok, n_with_problems, n_failed, n_paused, error }) {
  const tone = n_failed ? "bad" : n_with_problems ? "warn" : n_ok === n_sources && !n_paused && !error ? "good" : "";
  const parts = `${count(n_ok)} healthy, ${count(n_with_problems)} with problems, ${count(n_failed)} failed`;
  const nUnchecked = n_sources - n_ok - n_with_problems - n_failed;
  const unchecked = nUnchecked > 0 && `, ${count(nUnchecked)} not checked`;
  return html`<p class="box ${tone}"><b>${counted(n_sources, "source")}:</b> ${parts}${unchecked}${n_paused > 0 && `; ${count(n_paused)} paused`}</p>`;
}

/** @param {SourceSurvey} survey */
function freshness({ n_sources, n_left, checked_seconds_ago, error }) {
  if (n_left === null) return `${error ? "The check failed" : "Checked"} ${age(checked_seconds_ago ?? 0)} ago.`;
  return html`Checking… <progress aria-label="Sources checked" max=${n_sources || 1} value=${n_sources - n_left} />`;
}

/** @param {SourceSurvey} survey */
function rows({ groups, n_groups, n_sources }) {
  if (!n_groups) return n_sources > 0 && empty("No source has that in its name.");
  return html`
    ${table("Sources", groups, COLUMNS, ({ sources, text }) => `${sources[0].name} ${text}`)}
    ${n_groups > groups.length && html`<p>These are the worst ${groups.length} of ${count(n_groups)} rows. Search by name for the others.</p>`}`;
}
