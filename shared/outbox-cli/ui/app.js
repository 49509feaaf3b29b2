// The frame around the pages. The address after # names the page and its filters.

import { session, signIn, source, useLive, useRights } from "./api.js";
import { Dialogs } from "./dialog.js";
import { focusPage, goToSearchOnSlash, skipLink } from "./keyboard.js";
import { html, render, useLayoutEffect } from "./libraries.js";
import { Audit } from "./pages/audit.js";
import { Consumers } from "./pages/consumers.js";
import { Dead } from "./pages/dead.js";
import { DestinationPage } from "./pages/destination.js";
import { Destinations } from "./pages/destinations.js";
import { ErasePage } from "./pages/erase.js";
import { MessagePage } from "./pages/message.js";
import { Overview } from "./pages/overview.js";
import { ReplaysPage } from "./pages/replays.js";
import { Search } from "./pages/search.js";
import { SourcesPage } from "./pages/sources.js";
import { badge, empty } from "./parts.js";
import { toneOf } from "./problems.js";
import { Results } from "./result.js";
import { compact, counted, readQuery, visible } from "./words.js";

/** @typedef {{n: number, noun: string, tone: string, isCut?: boolean}} Count */
/** @typedef {{path?: string, title: string, view: (props: PageProps) => View, tab?: string, count?: (status: Status, replays: Replayed[]) => Count}} Route */

/** @type {Route[]} */
const TABS = [
  {
    path: "",
    title: "Overview",
    view: Overview,
    count: ({ problems }) => ({ n: problems.length, noun: "problem", tone: toneOf(problems) }),
  },
  { path: "destinations", title: "Destinations", view: Destinations, count: troubledDestinations },
  { path: "dead", title: "Dead letters", view: Dead, count: deadLetters },
  { path: "consumers", title: "Consumers", view: Consumers, count: failingMessages },
  { path: "search", title: "Search", view: Search },
  { path: "replays", title: "Replays", view: ReplaysPage, count: unfinishedReplays },
  { path: "erase", title: "Erase", view: ErasePage },
  { path: "audit", title: "Audit", view: Audit },
];
/** @type {Route[]} */
const ROUTES = [
  ...TABS,
  { path: "destination", title: "Destination", view: DestinationPage, tab: "destinations" },
  { path: "message", title: "Message", view: MessagePage },
];
/** @type {Route} */
const NOT_FOUND = { title: "No such page", view: () => empty("Choose a page above.") };

/** @param {Status} status @returns {Count} */
function deadLetters({ dead, destinations }) {
  return { n: dead, noun: "dead letter", tone: "bad", isCut: destinations.some((row) => row.is_bounded && row.dead > 0) };
}

/** @param {Status} status @returns {Count} */
function failingMessages({ failing = [], problems, notes }) {
  const n = failing.reduce((sum, group) => sum + group.messages, 0);
  const tone = problems.some((problem) => problem.consumer) ? "bad" : "quiet";
  return { n, noun: "failing message", tone, isCut: notes.some((note) => note.code === "more_failures") };
}

/** @param {Status} status @returns {Count} */
function troubledDestinations(status) {
  const problems = status.problems.filter((problem) => problem.destination);
  return { n: new Set(problems.map((problem) => problem.destination)).size, noun: "troubled destination", tone: "quiet" };
}

/** @param {Status} _status @param {Replayed[]} replays @returns {Count} */
function unfinishedReplays(_status, replays) {
  const tone = replays.some((replay) => replay.state === "interrupted") ? "warn" : "info";
  return { n: replays.filter((replay) => !replay.ended_at).length, noun: "unfinished replay", tone };
}

/** All pages share one status, so that they agree with the navigation. @param {{route: Route, query: Query, visit: number}} props */
function Frame({ route, query, visit }) {
  const status = useLive("status");
  const replays = useLive("replays", {}, 15).data?.replays ?? [];
  const current = status.error ? undefined : status.data;
  const knowsRights = useRights();
  const { read_only } = session();
  // The session names the catalogue's server, and a source may be on another.
  const address = useLive("address", {}, source() ? 15 : 0).data;
  const name = source() ? address : session().name;
  const title = (route.view === DestinationPage && query.name && visible(query.name)) || route.title;
  const nProblems = current?.problems.length;
  useLayoutEffect(() => {
    document.title = `${nProblems ? `(${nProblems}) ` : ""}${title} · ${source() ?? "Outbox"} ${name ?? ""}`;
  }, [nProblems, title, name]);
  return html`
    <header>
      ${route.view === Search && skipLink()}
      <strong><img src="/icon.svg" alt="" width="24" height="24" />Outbox</strong>
      <nav>${TABS.map((tab) => tabLink(tab, route, current && tab.count?.(current, replays)))}</nav>
      <span class="source">${name} ${read_only && badge("read-only")}</span>
    </header>
    ${source() && sourceBar()}
    <main>
      <h1 tabindex="-1">${title}</h1>
      ${knowsRights ? html`<${route.view} key=${visit} query=${query} status=${status} />` : empty("Loading…")}
      <${Dialogs} status=${status.data} />
      <${Results} status=${current} />
    </main>`;
}

/** It stays in view while the page scrolls. */
const sourceBar = () => html`
  <section class="chosen" aria-label="Source">
    <span>Source <b>${source()}</b></span>
    ${!session().source && html`<a href="/#/">All sources</a>`}
  </section>`;

/** The count is the link's description, so that its name stays the same. @param {Route} tab @param {Route} route @param {Count} [count] */
function tabLink(tab, route, count) {
  const shown = count?.n ? count : undefined;
  const isCurrent = tab === route ? "page" : tab.path === route.tab;
  return html`
    <a href="#/${tab.path}" aria-current=${isCurrent} title=${shown ? `${shown.isCut ? "at least " : ""}${counted(shown.n, shown.noun)}` : ""}>
      ${tab.title}${shown && html`<span class="count ${shown.tone}" aria-hidden="true">${compact(shown.n)}${shown.isCut && "+"}</span>`}
    </a>`;
}

let visit = 0;

async function show() {
  await signIn();
  const [path, query] = location.hash.slice(2).split(/\?(.*)/);
  const route = ROUTES.find((route) => route.path === path) ?? NOT_FOUND;
  const props = { route, query: readQuery(query), visit: visit++ };
  const page = session().has_sources && !source() ? SourcesPage : Frame;
  render(html`<${page} key=${session().key} ...${props} />`, document.body);
}

addEventListener("hashchange", () => show().then(focusPage));
addEventListener("keydown", goToSearchOnSlash);
// Another tab has signed in, perhaps to another database.
addEventListener("storage", show);
await show();
