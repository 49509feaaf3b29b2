// The other actions, and the pages' empty, loading and error states.

import assert from "node:assert/strict";
import { test } from "node:test";
import { outbox, start, visit } from "./stage.js";

const dead = (destination, n) => `
  INSERT INTO outbox.message (destination, message_type, payload, dead_at, dead_reason, last_error_code)
  SELECT ${destination}, 't', '{}', now(), 'refused', 'no_route' FROM generate_series(1, ${n}) AS n;`;

test("the demo ends in a console on its data", async (t) => {
  const ada = await visit(t, await start(t, "demo", ["--ui", "--port", "0"]).link());
  await ada.sees("2 problems");
  await ada.sees("Sent 405");
  await ada.inspects("demo");
  await ada.sees("Dead messages hold their groups");
  await ada.follows("Open message");
  await ada.sees("too_large");
});

test("pages say when they are empty, loading or out of date, and recover", async (t) => {
  const shop = outbox(t);
  const ui = shop.ui();
  const ada = await visit(t, await ui.link());
  await ada.sees("All is well");
  await ada.inspects("empty");
  for (const [tab, text] of [
    ["Dead letters", "There are no dead letters"],
    ["Search", "No message matches"],
    ["Audit", "No entries"],
  ]) {
    await ada.follows(tab);
    await ada.sees(text);
  }
  const loading = ada.sees("Loading…");
  await ada.page.route("**/command", (route) => loading.then(() => route.continue()));
  await ada.follows("Overview");
  await ada.sees("All is well");

  shop.sql("ALTER SCHEMA outbox RENAME TO gone");
  await ada.page.getByText("All is well").waitFor({ state: "detached" });
  await ada.sees(/outbox migrate.*What follows is from/);
  await ada.inspects("error");
  shop.sql("ALTER SCHEMA gone RENAME TO outbox");
  await ada.sees("All is well");
  await ada.page.route("**/command", () => {});
  await ada.sees("Still waiting for an answer");
  await ada.page.getByText("All is well").waitFor({ state: "detached" });
  await ada.page.unrouteAll();
  await ui.stop();
  await ada.follows("Audit");
  await ada.sees("outbox ui does not answer");
});

test("the keyboard alone pauses and resumes, and a reason is required", async (t) => {
  const shop = outbox(t);
  shop.sql("SELECT outbox.enqueue('orders', 't', '{}')");
  const ada = await visit(t, await shop.ui().link());
  const { keyboard } = ada.page;
  await ada.sees("active");
  for (let n = 0; (await ada.page.evaluate("document.activeElement.ariaLabel")) !== "Pause orders"; n++) {
    assert.ok(n < 30, "Tab never reaches the button");
    await keyboard.press("Tab");
  }
  for (const [reason, state] of [
    ["repairs", /Paused, but nothing is overdue.*by ada (as|on) .*: repairs/],
    ["repaired", "active"],
  ]) {
    await keyboard.press("Enter");
    await ada.sees("Reason, for the audit");
    await keyboard.press("Enter");
    await keyboard.type(`${reason}\n`);
    await ada.sees(state);
  }
  assert.equal(shop.sql("SELECT action, reason FROM outbox.audit ORDER BY id"), "pause|repairs\nresume|repaired");
});

test("waiting messages behind a breaker are re-routed, and one is discarded", async (t) => {
  const shop = outbox(t);
  shop.sql(`
    SELECT outbox.enqueue('old', 't', '{}', 'g') FROM generate_series(1, 2);
    INSERT INTO outbox.destination (name, breaker_opened_at, probe_at, last_error_code) VALUES ('old', now(), now(), 'AccessDenied')`);
  const ada = await visit(t, await shop.ui().link(), 390);
  await ada.follows("Destinations");
  await ada.sees("AccessDenied for");
  await ada.inspects("destinations");
  await ada.follows("old");
  await ada.presses("Re-route the waiting messages of old");
  await ada.types("New destination", "old");
  await ada.types("Reason", "moved");
  await ada.presses("Re-route");
  await ada.sees("already have that destination");
  await ada.types("New destination", " ");
  await ada.presses("Re-route");
  await ada.sees("Name the new destination");
  await ada.types("New destination", "new");
  await ada.presses("Re-route");
  await ada.ticks("new is the right name");
  await ada.confirms("Re-route", "moved");
  for (const name of ["Destinations", "new", "List messages", "t #2", "The message ahead of it"]) await ada.follows(name);
  await ada.presses("Discard message #1");
  await ada.confirms("Discard", "a test order");
  await ada.sees("was discarded");
  assert.equal(shop.sql("SELECT id, destination FROM outbox.message"), "2|new");
});

test("an action takes all that it counted, beyond the page, and no later ones", async (t) => {
  const shop = outbox(t);
  shop.sql(`${dead("'d' || n", 61)} UPDATE outbox.message SET last_error_code = 'too_large' WHERE id = 61`);
  const ada = await visit(t, await shop.ui().link());
  await ada.follows("Search");
  await ada.presses("Search older messages");
  await ada.sees("61 messages found");
  await ada.filters({ "Message id": "61" });
  await ada.presses("Search");
  await ada.sees("t #61 to d61");
  await ada.filters({ Destination: "d1" });
  await ada.presses("Search");
  await ada.sees("No message matches");
  await ada.filters({ "Message id": "61, #1 2" });
  await ada.presses("Search");
  await ada.sees("1 message found");
  await ada.follows("Dead letters");
  await ada.sees("41 left");
  await ada.types("Error code", "no_route");
  await ada.presses("Filter");
  await ada.presses("Discard all dead letters with no_route");
  await ada.sees("matches 60 messages");
  shop.sql(dead("'late'", 2));
  await ada.confirms("Discard", "obsolete");
  assert.equal(shop.sql("SELECT id FROM outbox.message ORDER BY id"), "61\n62\n63");
});

test("an old cause is found behind too many dead letters, and is counted before a discard", async (t) => {
  const shop = outbox(t);
  shop.sql(`${dead("'orders'", 100_003)} UPDATE outbox.message SET last_error_code = 'too_large' WHERE id <= 2`);
  const ada = await visit(t, await shop.ui().link());
  await ada.follows("Dead letters");
  await ada.sees("At least 100,001 messages, 1 cause");
  await ada.types("Error code", "too_large");
  await ada.presses("Filter");
  await ada.presses("Discard all dead letters with too_large");
  assert.ok(await ada.page.getByRole("button", { name: "Discard", exact: true }).isDisabled());
  await ada.presses("Count them");
  await ada.sees("matches 2 messages");
  await ada.presses("Cancel");
  await ada.inspects("too-many");
  await ada.follows("Search all of them");
  await ada.sees("t #2");
});

test("a change says if the relay was not woken, or if its reply was lost", async (t) => {
  const shop = outbox(t);
  shop.sql(`${dead("'d' || n", 2)} SELECT outbox.record_run('relay', 'hourly', 1, NULL, '{"interval_seconds": 3600}')`);
  const ui = shop.ui();
  const ada = await visit(t, await ui.link());
  await ada.follows("Dead letters");
  await ada.presses("Redrive all dead letters of d1 with no_route");
  await ada.confirms("Redrive", "routed");
  await ada.sees(/Redrove 1 message. Note: the relay may not run for up to/);
  await ada.presses("Redrive all dead letters of d2 with no_route");
  await ada.sees("matches 1 message");
  await ui.stop();
  await ada.types("Reason", "routed");
  await ada.presses("Redrive");
  await ada.sees("part of this change may have been made");
});

test("a search that ends early goes on by itself", async (t) => {
  const shop = outbox(t);
  shop.sql(dead("'orders'", 5));
  const ada = await visit(t, await shop.ui().link());
  await ada.sees("Latest runs");
  await ada.page.route("**/command", async (route) => {
    if (route.request().postDataJSON().command !== "search") return route.fallback();
    const reply = await (await route.fetch({ postData: { ...route.request().postDataJSON(), limit: 2 } })).json();
    await route.fulfill({ json: { ...reply, ended_early: reply.next !== null } });
  });
  await ada.follows("Search");
  await ada.sees("5 messages found");
});
