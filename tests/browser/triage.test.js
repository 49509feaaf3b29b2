// What a person sees who is paged: many causes at once, six minutes after they began.

import assert from "node:assert/strict";
import { test } from "node:test";
import { outbox, queue, visit } from "./stage.js";

const WAREHOUSE = "warehouse-sync-eu-central";
const REASON = `INC-4711 <b>Stripe</b> webhook outage, ask Dana. ${"Do not resume before the provider confirms that it is over. ".repeat(8)}`;

/** Each cause's destination, and what its row must say. */
const CAUSES = [
  [WAREHOUSE, /may be lost.*NonExistentQueue/s],
  ["ordres", /no relay/i],
  ["search", /no relay/i],
  ["orders", /4 groups/],
  ["emails", /37.*payload_not_json/s],
  ["reminders", /scheduled/],
  ["billing", /INC-4711 <b>Stripe<\/b>/],
];

const enqueued = (destination, n, { payload = "{}", group = "NULL", due = "NULL" } = {}) => `
  INSERT INTO outbox.message (destination, message_type, payload, message_group, available_at, created_at)
  SELECT '${destination}', 't', '${payload}', ${group}, ${due}, now() - interval '6 minutes' FROM generate_series(1, ${n}) AS n;`;

async function mess(t) {
  const [shop, { url }] = [outbox(t), await queue(t)];
  const destinations = {
    orders: { target: url, on_dead: "hold" },
    emails: { target: url, envelope: "cloudevents" },
    [WAREHOUSE]: url.replace(/[^/]+$/, "warehouse-sync"),
    billing: url,
    reminders: { target: url, ordered_groups: true },
    invoices: url,
  };
  shop.sql(`
    INSERT INTO outbox.destination (name, paused_at, paused_by, pause_reason) VALUES ('billing', now() - interval '6 minutes', 'dana', '${REASON}');
    ${enqueued("billing", 140)} ${enqueued("ordres", 12)} ${enqueued("search", 4)}
    ${enqueued("orders", 60)} ${enqueued("orders", 4, { payload: "", group: "'c' || n" })} ${enqueued("orders", 3, { group: "'c2'" })}
    ${enqueued("emails", 20)} ${enqueued("emails", 37, { payload: "Dear customer" })}
    ${enqueued("reminders", 1, { group: "'c7'", due: "now() + interval '1 day'" })} ${enqueued("reminders", 1, { group: "'c7'" })}`);
  await shop.relay(destinations, "--until-drained").ended;
  shop.sql(`
    UPDATE outbox.message SET dead_at = now() - interval '6 minutes' WHERE dead_at IS NOT NULL;
    ${enqueued(WAREHOUSE, 60)}
    INSERT INTO outbox.destination (name) VALUES ('${WAREHOUSE}') ON CONFLICT DO NOTHING;
    UPDATE outbox.destination
    SET breaker_opened_at = now() - interval '6 minutes', probe_at = now() + interval '55 seconds', last_error_code = 'NonExistentQueue'
    WHERE name = '${WAREHOUSE}'`);
  return { shop, destinations, ui: shop.ui() };
}

const problems = (page) => page.getByRole("list", { name: "Problems" }).getByRole("listitem");
const problemOf = (page, name) => problems(page).filter({ has: page.getByRole("link", { name, exact: true }) });

async function assertOnFirstScreen(page, row) {
  const { y, height } = await row.boundingBox();
  assert.equal(await page.evaluate("scrollY"), 0);
  assert.ok(y + height <= page.viewportSize().height, `${await row.innerText()} ends at ${y + height}`);
}

test("every cause is on a laptop's first screen, with an action that helps", async (t) => {
  const { shop, ui } = await mess(t);
  const ada = await visit(t, await ui.link(), 1280, 720);
  const { page } = ada;
  await ada.sees("7 problems");
  await ada.inspects("mess");
  for (const [destination, cause] of CAUSES) {
    const row = problemOf(page, destination);
    assert.match(await row.innerText(), cause);
    assert.equal(await row.locator(".do").locator("a, button").count(), 1, destination);
    await assertOnFirstScreen(page, row);
  }
  assert.match(await problems(page).last().innerText(), /^Info\s+billing/);
  assert.match(await page.getByRole("banner").innerText(), /Overview\s*7\s+Destinations\s*7\s+Dead letters\s*41/);
  assert.equal(await page.getByRole("button", { name: /^Discard/ }).count(), 0);

  await problemOf(page, "ordres").getByRole("link", { name: "See what to do" }).click();
  await ada.sees("pause the right destination before you fix the producer");
  assert.equal(await problems(page).getByRole("button").count(), 0);
  await ada.inspects("unknown-destination");
  await ada.presses("Re-route the waiting messages of ordres");
  await ada.sees("matches 12 messages");
  await page.locator('datalist option[value="invoices"]').waitFor({ state: "attached" });
  await ada.types("New destination", "invoices");
  await ada.inspects("re-route");
  await ada.confirms("Re-route", "misspelt");
  await page.goBack();
  await problemOf(page, "billing").getByRole("button").click();
  await ada.confirms("Resume", "Stripe is back");
  await problemOf(page, WAREHOUSE).getByRole("button").click();
  assert.match(await page.getByRole("dialog").getByRole("note").innerText(), /are lost.*outbox replay/);
  await ada.inspects("retry");
  await ada.confirms("Retry", "queue created");
  assert.equal(shop.sql("SELECT count(*) FROM outbox.message WHERE destination = 'invoices'"), "12");
  assert.equal(shop.sql("SELECT count(paused_at) + count(breaker_opened_at) FROM outbox.destination"), "0");
  await problemOf(page, "reminders").getByRole("link").last().click();
  await ada.sees(/to reminders scheduled/);
});

test("the worst cause is on a phone's first screen, and each destination has a page", async (t) => {
  const { destinations, ui } = await mess(t);
  const ada = await visit(t, await ui.link(), 390, 664);
  const { page } = ada;
  await ada.sees("7 problems");
  await ada.inspects("mess");
  assert.match(await problems(page).first().innerText(), /^Critical/);
  await assertOnFirstScreen(page, problems(page).first());
  await assertOnFirstScreen(page, problemOf(page, WAREHOUSE));

  await problemOf(page, WAREHOUSE).getByRole("link").click();
  await ada.sees(destinations[WAREHOUSE]);
  assert.equal(await problems(page).count(), 1);
  await ada.inspects("destination");
  await ada.presses(`Discard the waiting messages of ${WAREHOUSE}`);
  await ada.sees("matches 60 messages");
  await ada.inspects("discard");
  await ada.presses("Cancel");

  await ada.follows("Destinations");
  await ada.follows("invoices");
  for (const text of ["nothing waiting", destinations.invoices, "Sent 0"]) await ada.sees(text);
  await ada.follows("Destinations");
  await ada.follows("emails");
  for (const text of ["Sent 20", "Failed attempts 37", "37 dead, the oldest"]) await ada.sees(text);
});

test("a redrive says that its messages wait, died again, or were sent", async (t) => {
  const { shop, destinations, ui } = await mess(t);
  const ada = await visit(t, await ui.link());
  const redrive = async () => {
    await ada.presses("Redrive all dead letters of emails with payload_not_json");
    await ada.confirms("Redrive", "try again");
  };
  await problemOf(ada.page, "emails").getByRole("link", { name: "See why" }).click();

  // They die before the page has the redrive's reply.
  await ada.page.route("**/command", async (route) => {
    const { command, dry_run } = route.request().postDataJSON();
    if (command !== "redrive" || dry_run) return route.fallback();
    const response = await route.fetch();
    await shop.relay(destinations, "--until-drained").ended;
    await route.fulfill({ response });
  });
  await redrive();
  await ada.sees(/^37 dead again \(payload_not_json\)0 sent$/);
  await ada.sees("37 dead, the oldest");
  await ada.inspects("dead-again");
  await ada.page.unrouteAll();

  await redrive();
  await ada.sees(/^0 sent37 still waiting$/);
  await ada.follows("37 still waiting");
  await ada.sees("Count by type");
  await ada.follows("Dead letters");
  await shop.relay({ emails: destinations.emails.target }, "--until-drained").ended;
  await ada.sees(/^37 sent$/);
  await ada.sees("4 messages, 1 cause");
  await ada.inspects("sent");
  await ada.pictures("console-dead", 490);
});

test("an expired message is a row of its own, and its page says why it was not sent", async (t) => {
  const [shop, logins] = [outbox(t), await queue(t)];
  shop.sql(enqueued("logins", 1));
  await shop.relay({ logins: { target: logins.url, max_age: "5m" } }, "--until-drained").ended;
  const ada = await visit(t, await shop.ui().link());
  const row = problemOf(ada.page, "logins");
  assert.match(await row.innerText(), /^Info\s+logins\s+Messages expired\s+1 expired/);
  await ada.sees("has dead letters");
  await row.getByRole("link", { name: "See them" }).click();
  await ada.follows("List the messages");
  await ada.follows("t #1");
  for (const text of ["max_age of 300 s", "Given up (expired)", "A redrive restarts its age"]) await ada.sees(text);
  await ada.inspects("expired");

  shop.sql(`INSERT INTO outbox.audit (actor, action, selection, n_messages, reason, changed_ids)
    SELECT 'bob', 'redrive', '{"ids": [1]}', 1, 'try ' || n, '{[1,1]}' FROM generate_series(1, 21) AS n`);
  await ada.sees("This history may be incomplete");
  await ada.inspects("long-story");
});

test("a destination waits for a relay that does not run, and no retry is offered while all are paused", async (t) => {
  const shop = outbox(t);
  shop.sql(enqueued("orders", 1));
  const ada = await visit(t, await shop.ui().link());
  await ada.sees("waits for a relay");
  shop.sql(`
    INSERT INTO outbox.destination (name, paused_at, paused_by, pause_reason) VALUES ('*', now(), 'dana', 'upgrade');
    INSERT INTO outbox.destination (name, breaker_opened_at, probe_at, last_error_code) VALUES ('orders', now(), now(), 'AccessDenied')`);
  await ada.sees("The relay tries again after the pause");
  assert.equal(await ada.page.getByRole("button", { name: "Retry orders" }).count(), 0);
});
