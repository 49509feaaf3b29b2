// The search page itself: its bar, tabs and chips, the list, and the keyboard.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { test } from "node:test";
import { outbox, visit } from "./stage.js";

/** Of every twelve messages, one is dead, one retrying, one scheduled, one claimed, two due and six dispatched. */
const SHOP = `
  INSERT INTO outbox.message (destination, message_type, payload, correlation_id, message_group, created_at)
  SELECT (ARRAY['orders', 'billing', 'emails', 'orders', 'search'])[n % 5 + 1],
      (ARRAY['order.placed.v1', 'invoice.issued.v2', 'receipt.requested.v1', 'order.shipped.v1', 'product.changed.v1'])[n % 5 + 1],
      format('{"order_id": %s}', 4700 + n), 'order-' || 4700 + n, 'customer-' || n, now() - (61 - n) * interval '4 minutes'
  FROM generate_series(1, 60) AS n;
  UPDATE outbox.message SET dead_at = now(), dead_reason = 'defect', last_error_code = 'too_large' WHERE id % 12 = 5;
  UPDATE outbox.message SET first_failed_at = created_at, last_error_code = 'InternalError', available_at = now() + interval '15 minutes'
  WHERE id % 12 = 7;
  UPDATE outbox.message SET available_at = now() + interval '7 days' WHERE id % 12 = 9;
  UPDATE outbox.message SET locked_until = now() + interval '1 hour', claimed_by = 'shop-relay', attempts = 1 WHERE id % 12 = 10;
  UPDATE outbox.message SET dispatched_at = created_at WHERE id % 12 IN (1, 2, 3, 4, 6, 8)`;

async function searchPage(t, ...size) {
  const shop = outbox(t);
  shop.sql(SHOP);
  const ada = await visit(t, await shop.ui().link(), ...size);
  await ada.follows("Search");
  await ada.sees("50 messages so far");
  return ada;
}

const rowBoxes = (page) => page.locator("tbody tr").evaluateAll((rows) => rows.map((row) => row.getBoundingClientRect().toJSON()));
const chipsOf = (page) => page.getByRole("list", { name: "Filters in force" }).locator("li > span");
const tabsOf = (page) => page.getByRole("navigation", { name: "State" }).getByRole("link");
const focused = (page) => page.evaluate("document.activeElement.ariaLabel ?? document.activeElement.textContent");

for (const [width, height, nRows] of [
  [1440, 900, 8],
  [390, 844, 1],
]) {
  test(`the first screen shows messages, which stay in place when actions appear, at ${width} pixels`, async (t) => {
    const ada = await searchPage(t, width, height);
    const { page } = ada;
    await ada.sees("Dead 5");
    const before = await rowBoxes(page);
    assert.ok(before[nRows - 1].bottom <= height);
    assert.equal(await page.getByRole("button", { name: /^Discard/ }).count(), 0);

    await ada.ticks("All shown");
    await ada.sees("50 ticked");
    assert.deepEqual(await rowBoxes(page), before);
    await ada.inspects("all-states");
    await ada.filters({ "Payload contains": "47" });
    await ada.sees("You changed the filters");
    assert.deepEqual(await rowBoxes(page), before);

    await ada.filters({ "Payload contains": "", Destination: "" });
    await ada.inspects("filters");
    await ada.follows("order.placed.v1 #20");
    await ada.sees("#20 to orders");
    await page.goBack();
    await page.locator("tr:focus-within").getByText("#20").waitFor();
    const { y } = await page.locator("tr:focus-within").boundingBox();
    assert.ok(y > 0 && y < height);
    assert.equal(await page.getByRole("checkbox", { checked: true, name: /^Tick/ }).count(), 50);
  });
}

test("every filter in force is a chip, and the tabs count only while there is none", async (t) => {
  const ada = await searchPage(t, 1280, 620);
  const { page } = ada;
  await ada.sees("Dead 5");
  const counts = ["All", "Pending 20", "Due 10", "Retrying 5", "Scheduled 5", "Claimed 5", "Dispatched", "Dead 5"];
  assert.deepEqual(await tabsOf(page).allTextContents(), counts);
  for (const id of [56, 55]) await ada.ticks(`Tick #${id}`);
  await ada.pictures("console-search", 620);
  await ada.follows("Pending 20");
  await ada.sees("20 messages found");

  // The text follows the choice, and a tab takes it along.
  await ada.types("Payload contains", "order-4705");
  await page.getByLabel("What to search").selectOption("Correlation id");
  await ada.follows("Dead 5");
  await ada.sees("1 message found");
  assert.deepEqual(await chipsOf(page).allTextContents(), ["Correlation id: order-4705"]);
  assert.doesNotMatch((await tabsOf(page).allTextContents()).join(), /\d/);

  // The last filter of this link has no field.
  await page.goto(new URL("#/search?status=dead&destination=orders&code=too_large&since=1day&message_group=customer-5", page.url()).href);
  await ada.sees("Error code: too_large");
  const chips = ["Destination: orders", "Error code: too_large", "Enqueued since: 1day", "message_group: customer-5"];
  assert.deepEqual(await chipsOf(page).allTextContents(), chips);
  await ada.inspects("chips");
  await ada.presses("Remove message_group");
  await ada.sees("2 messages found");
  await ada.presses("Remove Destination");
  await ada.sees("5 messages found");

  await page.route("**/command", async (route) => {
    if (route.request().postDataJSON().command !== "status") return route.fallback();
    const status = await (await route.fetch()).json();
    await route.fulfill({ json: { ...status, destinations: status.destinations.map((row) => ({ ...row, is_bounded: true })) } });
  });
  await ada.follows("Search");
  for (const text of ["Due 10+", "Dead 5+"]) await ada.sees(text);
  await page.unrouteAll({ behavior: "ignoreErrors" });
});

test("the keyboard reaches the search and its first row, and ages ignore the browser's date", async (t) => {
  const ada = await searchPage(t);
  const { page } = ada;
  await ada.follows("Audit");
  await ada.sees("No entries");
  await page.clock.setFixedTime("2001-01-01");
  await page.keyboard.press("/");
  await page.locator("input:focus").waitFor();
  await page.keyboard.type("4/7");
  assert.equal(await page.getByLabel("Payload contains").inputValue(), "4/7");
  await page.keyboard.press("Tab");
  await page.keyboard.type("/4701\n");
  await ada.sees("1 message found");
  await ada.sees("4 h ago");

  for (const key of ["Tab", "Enter", "Tab"]) await page.keyboard.press(key);
  assert.equal(await focused(page), "Tick #1");
});

test("an id in the wrong place, a malformed id and a wrong time each say what to correct", async (t) => {
  const ada = await searchPage(t);
  const { page } = ada;
  const opens = (address) => page.goto(new URL(address, page.url()).href);
  await ada.follows("order.placed.v1 #60");
  const id = await page.locator('dt:text-is("Message id") + dd').textContent();

  await ada.follows("Search");
  await ada.types("Payload contains", `${id} `);
  await ada.presses("Search");
  await ada.sees("This search reads only payloads");
  await ada.inspects("id-as-payload");
  await ada.follows("message id");
  await ada.sees("1 message found");
  assert.equal(await page.getByRole("note").count(), 0);

  const ofAws = randomUUID();
  await opens(`#/search?message_id=${ofAws}`);
  await ada.sees(/Was it cancelled, or is this AWS's id\? .* attribute message_id/);
  await opens(`#/message?id=${ofAws}`);
  await ada.sees(/is not in the outbox: .*(AWS|SQS)/);

  for (const [address, error] of [
    ["#/search?message_id=order-42", "The message id must be a UUID"],
    ["#/search?replay_id=last", "The replay's id must be a whole number"],
  ]) {
    await opens(address);
    await ada.sees(error);
  }

  await opens("#/search?destination=orders");
  await ada.sees("24 messages found");
  await ada.filters({ "Enqueued since": "teatime" });
  await ada.presses("Search");
  await ada.sees('"teatime" is not allowed');
  await page.getByLabel("Enqueued since", { exact: true }).fill("1day");
  await ada.inspects("wrong-time");
  await ada.presses("Search");
  await ada.sees("24 messages found");
  assert.equal(await page.getByRole("button", { name: "Filters" }).getAttribute("aria-expanded"), "false");
});

test("a phone shows two rows of tabs, whole words and short chips, and no action for a state that no message has", async (t) => {
  const shop = outbox(t);
  const words = ["customer.", "subscription.", "trial_", "will_", "end.", "acknowledged.", "v1"];
  shop.sql(`
    INSERT INTO outbox.message (destination, message_type, payload, available_at)
    SELECT 'orders', '${words.join("")}', '{}', CASE WHEN n % 2 = 0 THEN now() + interval '1 day' END FROM generate_series(1, 4000) AS n`);
  const ada = await visit(t, await shop.ui().link(), 390, 844);
  const { page } = ada;
  await ada.follows("Search");
  for (const text of ["Scheduled 2,000", "50 messages so far"]) await ada.sees(text);
  for (const nav of await page.getByRole("navigation").all()) {
    const middles = await nav.getByRole("link").evaluateAll((tabs) => tabs.map((tab) => tab.offsetTop + tab.offsetHeight / 2));
    assert.equal(middles.filter((middle, n) => n > 0 && middle - middles[n - 1] > 10).length, 1, "one line break");
  }
  const nLinesOfWords = await page.locator("#message-4000").evaluate((link) =>
    [...link.childNodes]
      .filter((node) => /[a-z]/.test(node.nodeValue ?? ""))
      .map((node) => {
        const range = new Range();
        range.selectNode(node);
        return range.getClientRects().length;
      }),
  );
  assert.deepEqual(nLinesOfWords, Array(words.length).fill(1));

  await ada.ticks("All matches");
  await ada.sees("50+ ticked");
  assert.equal(await page.getByRole("button", { name: "Discard dead messages" }).count(), 0);
  shop.sql("UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused' WHERE id = 1");
  await page.getByRole("button", { name: "Discard dead messages" }).waitFor();

  const group = "customer-".repeat(14);
  await page.goto(new URL(`#/search?group=${group}`, page.url()).href);
  assert.ok((await page.getByTitle(group).boundingBox()).height < 30);
  await ada.inspects("long-chip");
  await ada.presses("Remove Group");
  await ada.sees("50 messages so far");
});
