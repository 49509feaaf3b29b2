// The frame around the pages. The address after # names the page and its filters.

import { Actions } from "./action.js";
import { session, signIn } from "./api.js";
import { html, render } from "./libraries.js";
import { Audit } from "./pages/audit.js";
import { Dead } from "./pages/dead.js";
import { Destinations } from "./pages/destinations.js";
import { MessagePage } from "./pages/message.js";
import { Overview } from "./pages/overview.js";
import { Search } from "./pages/search.js";
import { badge, empty } from "./parts.js";

const TABS = [
  { path: "", title: "Overview", view: Overview },
  { path: "destinations", title: "Destinations", view: Destinations },
  { path: "dead", title: "Dead letters", view: Dead },
  { path: "search", title: "Search", view: Search },
  { path: "audit", title: "Audit", view: Audit },
];
const PAGES = [...TABS, { path: "message", title: "Message", view: MessagePage }];
const NOT_FOUND = { title: "No such page", view: () => empty("Choose a page above.") };

let visit = 0;

async function show() {
  await signIn();
  const [path, query] = location.hash.slice(2).split(/\?(.*)/);
  const page = PAGES.find((page) => page.path === path) ?? NOT_FOUND;
  const { name, read_only } = session();
  document.title = `${page.title} · Outbox ${name ?? ""}`;
  render(
    html`
      <header>
        <strong><img src="/icon.svg" alt="" width="24" height="24" />Outbox</strong>
        <nav>${TABS.map((tab) => html`<a href="#/${tab.path}" aria-current=${tab === page && "page"}>${tab.title}</a>`)}</nav>
        <span class="source">${name} ${read_only && badge("read-only")}</span>
      </header>
      <main>
        <h1 tabindex="-1">${page.title}</h1>
        <${page.view} key=${visit++} query=${Object.fromEntries(new URLSearchParams(query))} />
        <${Actions} key=${session().key} />
      </main>`,
    document.body,
  );
}

addEventListener("hashchange", () => show().then(() => document.querySelector("h1")?.focus()));
// Another tab has signed in, perhaps to another database.
addEventListener("storage", show);
await show();
