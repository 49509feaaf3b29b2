// Who may use the console, and that users' text stays text.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";
import { outbox, visit } from "./stage.js";

const PAUSE = JSON.stringify({ command: "pause", reason: "hostile" });

async function signedIn(t, shop, ...options) {
  const ui = shop.ui(...options);
  const link = await ui.link();
  const ada = await visit(t, link);
  await ada.sees("Latest runs");
  const [cookie] = await ada.page.context().cookies();
  const { origin } = new URL(link);
  const own = {
    origin,
    cookie: `${cookie.name}=${cookie.value}`,
    "outbox-key": await ada.page.evaluate("JSON.parse(localStorage.outbox).key"),
  };
  const post = async (body, headers) =>
    (await fetch(`${origin}/command`, { method: "POST", body, headers: { ...own, ...headers } })).status;
  return { ui, link, ada, cookie, origin, own, post };
}

test("a link signs in once, and a shared address opens after signing in", async (t) => {
  const { ui, link, ada, cookie, origin } = await signedIn(t, outbox(t));
  assert.equal(ada.page.url(), `${origin}/#/`);
  assert.deepEqual([cookie.httpOnly, cookie.sameSite], [true, "Strict"]);
  const bob = await visit(t, link);
  await bob.sees("not signed in");
  await bob.inspects("signed-out");
  await bob.page.goto(`${origin}/#/dead?code=no_route`);
  await (await bob.page.context().newPage()).goto(ui.output.match(/http\S+#token=\w+/g)[1]);
  await bob.sees("No dead letter matches");
});

test("a command needs a POST with the cookie, the key and the origin", async (t) => {
  const shop = outbox(t);
  const { origin, own, post } = await signedIn(t, shop);
  assert.equal(await post(PAUSE, { cookie: "" }), 401);
  assert.equal(await post(PAUSE, { "outbox-key": "" }), 401);
  for (const other of ["", "null", "http://127.0.0.1", `${origin}0`]) assert.equal(await post(PAUSE, { origin: other }), 403);
  assert.equal((await fetch(`${origin}/command?command=pause&reason=x`, { headers: own })).status, 404);
  for (const body of ["{", "[]", '{"command": "migrate"}']) assert.equal(await post(body), 400);
  assert.equal(await post(PAUSE.padEnd(262_145)), 413);
  assert.equal(shop.sql("SELECT count(*) FROM outbox.audit"), "0");
  assert.equal(await post(PAUSE), 200);
});

test("--read-only offers no action and refuses each", async (t) => {
  const { ada, post } = await signedIn(t, outbox(t), "--read-only");
  await ada.sees("read-only");
  assert.equal(await ada.page.getByRole("button").count(), 0);
  for (const command of ["pause", "resume", "redrive", "discard"]) assert.equal(await post(JSON.stringify({ command, reason: "x" })), 403);
});

test("a hostile page in the same browser can neither read nor change anything", async (t) => {
  const shop = outbox(t);
  const { ada, origin, own } = await signedIn(t, shop);
  const server = createServer((_, response) => response.setHeader("content-type", "text/html").end("<body>")).listen(0, "127.0.0.1");
  t.after(() => server.close().closeAllConnections());
  await once(server, "listening");
  const page = await ada.page.context().newPage();
  // Another port counts as the same site, so its requests carry the cookie.
  for (const host of ["hostile.test", "127.0.0.1"]) {
    await page.goto(`http://${host}:${server.address().port}`);
    const gained = await page.evaluate(
      async ([origin, body, key]) => {
        const post = async (options) =>
          (await fetch(`${origin}/command`, { method: "POST", credentials: "include", body, ...options })).text();
        const embed = (tag, src) =>
          new Promise((onload, onerror) => document.body.append(Object.assign(document.createElement(tag), { src, onload, onerror })));
        const attempts = await Promise.allSettled([
          post({ body: '{"command": "status"}' }),
          post({ mode: "no-cors" }),
          post({ headers: { "outbox-key": key } }),
          embed("script", `${origin}/vendor/htm.umd.js`),
          embed("iframe", origin).then(() => frames[0].document.title),
          localStorage.outbox,
          document.cookie,
        ]);
        return attempts.filter(({ value }) => value);
      },
      [origin, PAUSE, own["outbox-key"]],
    );
    assert.deepEqual(gained, []);
    assert.match(page.frames()[1].url(), /^chrome-error:/);
  }
  const rebound = await page.goto(origin.replace("127.0.0.1", "hostile.test"));
  assert.equal(rebound.status(), 403);
  assert.equal(shop.sql("SELECT count(*) FROM outbox.audit"), "0");
});

test("markup stays text, and a payload is fetched only on a click", async (t) => {
  const markup = `"><img src=x onerror=alert(1)></pre><script>alert(2)</script>&amp;?#%`;
  const shop = outbox(t);
  shop.sql(`
    INSERT INTO outbox.message (destination, message_type, message_group, correlation_id, last_error, last_error_code, payload, dead_at, dead_reason)
    SELECT m, m, m, m, m, m, 'canary' || m, now(), 'refused' FROM (VALUES ('${markup}')) AS given (m)`);
  const { ada, ui } = await signedIn(t, shop);
  const [urls, replies] = [[], []];
  ada.page.on("response", (response) => urls.push(response.url()) && replies.push(response.text()));
  await ada.presses(`Pause ${markup}`);
  await ada.confirms("Pause", markup);
  for (const name of ["Audit", "Overview", "Dead letters", "List the messages", `${markup} #1`]) {
    await ada.follows(name);
    await ada.sees(markup);
    assert.equal(await ada.page.locator("main img, main script").count(), 0);
  }
  await ada.sees("none enqueued to other destinations");
  assert.doesNotMatch((await Promise.all(replies)).join(), /canary/);
  ada.page.removeAllListeners("response").on("request", (request) => urls.push(request.url()));
  await ada.presses("Show payload");
  assert.equal(await ada.page.locator("pre").textContent(), `canary${markup}`);
  await ada.inspects("markup");
  assert.doesNotMatch([ui.output, ada.page.url(), ...urls].join(), /canary/);
});
