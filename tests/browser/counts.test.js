// What a count shows beside its number: the types, and the held messages that a change releases.

import assert from "node:assert/strict";
import { test } from "node:test";
import { outbox, visit } from "./stage.js";

const ODD_TYPE = "<img src=x> &type=b#%\u202e\n ";

/** 2,000 of one type, 20 of the odd one, and twelve types with 1 to 12 messages. Five have been attempted, and three are claimed. */
const FLOOD = `
  INSERT INTO outbox.message (destination, message_type, payload)
  SELECT 'orders', type, '{}' FROM (
      VALUES ('com.example.warehouse.inventory.recounted.v2', 2003), ($t$${ODD_TYPE}$t$, 20)
      UNION ALL SELECT 'order.step' || n || '.v1', n FROM generate_series(1, 12) AS n
  ) AS types (type, n), generate_series(1, n);
  UPDATE outbox.message SET attempts = 1, claimed_by = 'relay', locked_until = now() + interval '1 hour' WHERE id <= 3;
  UPDATE outbox.message SET attempts = 1, first_failed_at = now() WHERE id BETWEEN 4 AND 8;
  SELECT outbox.enqueue('emails', $t$${ODD_TYPE}$t$, '{}')`;

/** Seven dead messages hold 91 others. */
const HELD = `
  INSERT INTO outbox.message (destination, message_type, payload, message_group)
  SELECT 'orders', CASE WHEN n <= 5 THEN 'order.placed.v1' ELSE 'order.changed.v1' END, '{}', 'customer-' || n % 7
  FROM generate_series(1, 98) AS n;
  UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused', last_error_code = 'no_route', holds_group = true WHERE id <= 7`;

const typeRows = (within) => within.getByRole("list", { name: "Messages by type" }).getByRole("listitem");

test("a destination counts its types on request, also for a reader, and each type leads to its messages", async (t) => {
  const shop = outbox(t);
  shop.sql(FLOOD);
  const reader = await visit(t, await shop.ui("--read-only").link(), 390);
  const { page } = reader;
  let nCounts = 0;
  page.on("request", (request) => (nCounts += request.postData()?.includes("dry_run") ? 1 : 0));
  await reader.follows("Destinations");
  await reader.follows("orders");
  await reader.sees("2,101 waiting");
  assert.equal(nCounts, 0);

  await reader.presses("Count by type");
  await reader.sees("Counted 2,098 messages. That leaves out 3 that a relay is sending.");
  assert.deepEqual(await typeRows(page).allTextContents(), [
    "com.example.warehouse.inventory.recounted.v2 2,000",
    String.raw`"<img src=x> &type=b#%\u202e\n " 20`,
    ...[12, 11, 10, 9, 8, 7, 6, 5].map((n) => `order.step${n}.v1 ${n}`),
    "4 other types 10",
  ]);
  assert.equal(await page.locator("main img").count(), 0);
  await reader.inspects("types");
  await typeRows(page).nth(1).getByRole("link").click();
  await reader.sees("20 messages found");
  assert.equal(nCounts, 1);
});

test("a dialog shows the types that it would take, and a change ends the page's count", async (t) => {
  const shop = outbox(t);
  shop.sql(FLOOD);
  const ada = await visit(t, await shop.operatorUi().link());
  await ada.follows("Destinations");
  await ada.follows("orders");
  await ada.presses("Count by type");
  await ada.sees("4 other types");
  await ada.inspects("types");

  await ada.presses("Discard the waiting messages of orders");
  await ada.sees("this matches 2,093 messages");
  const rows = await typeRows(ada.page.getByRole("dialog")).allTextContents();
  assert.deepEqual([rows.length, rows[0], rows[10]], [11, "com.example.warehouse.inventory.recounted.v2 1,995", "4 other types 10"]);
  await ada.inspects("discard-types");
  await ada.page.setViewportSize({ width: 390, height: 664 });
  const { y, height } = await ada.page.getByRole("button", { name: "Cancel" }).boundingBox();
  assert.ok(y + height <= 664, "the buttons stay on a phone's screen");
  await ada.confirms("Discard", "a flood");
  await ada.sees("Count by type");
  assert.equal(await typeRows(ada.page).count(), 0);
});

test("a discard and a re-route say how many held messages they release, or what could not be counted", async (t) => {
  const shop = outbox(t);
  shop.sql(HELD);
  const ada = await visit(t, await shop.operatorUi().link(), 390);
  const dialog = ada.page.getByRole("dialog");
  const counts = async (verb) => {
    await ada.presses(`${verb} all dead letters of orders with no_route`);
    await ada.sees("this matches 7 messages");
  };
  await ada.follows("See why");
  await ada.sees(/Holds \d+ groups/);
  await ada.opens("#/message?id=1");
  await ada.sees("without its dead message, see this page");
  await ada.follows("orders");
  for (const verb of ["Redrive", "Re-route", "Discard"]) {
    await counts(verb);
    assert.deepEqual(await typeRows(dialog).allTextContents(), ["order.placed.v1 5", "order.changed.v1 2"]);
    assert.equal(await dialog.getByText("This releases 91 held messages").count(), verb === "Redrive" ? 0 : 1);
    if (verb === "Discard") await ada.inspects("discard-held");
    await ada.presses("Cancel");
  }

  await ada.page.route("**/command", async (route) => {
    if (!route.request().postDataJSON().dry_run) return route.fallback();
    const { types, releases_held, ...rest } = await (await route.fetch()).json();
    await route.fulfill({ json: rest });
  });
  await ada.presses("Count by type");
  await ada.sees("Could not count by type");
  await counts("Discard");
  await ada.sees("held messages could not be counted");
  await ada.confirms("Discard", "obsolete");
  await ada.sees("Discarded 7 messages");
});

test("dead letters that hold groups come first, and say what they hold", async (t) => {
  const shop = outbox(t);
  shop.sql(`
    INSERT INTO outbox.message (destination, message_type, payload, dead_at, dead_reason, last_error_code, message_group, holds_group)
    SELECT name, 't', '{}', now(), 'refused', code, prefix || n, name = 'orders'
    FROM (VALUES ('emails', 'no_route', 'e', 7), ('orders', 'no_route', 'a', 3), ('orders', 'too_large', 'b', 1)) AS cause (name, code, prefix, size),
      generate_series(1, size) AS n;
    INSERT INTO outbox.message (destination, message_type, payload, message_group)
    SELECT 'orders', 't', '{}', name FROM unnest(ARRAY['a1', 'a1', 'a2', 'b1', 'b1', 'free']) AS name`);
  const ada = await visit(t, await shop.operatorUi().link());
  await ada.follows("Dead letters");
  await ada.sees("5 messages of this destination are held");
  const cards = await ada.page.getByRole("article").allTextContents();
  assert.deepEqual(
    cards.map((text) => [text.match(/^\w+ (no_route|too_large)/)[0], text.match(/Holds \d groups?/)?.[0]]),
    [
      ["orders no_route", "Holds 3 groups"],
      ["orders too_large", "Holds 1 group"],
      ["emails no_route", undefined],
    ],
  );
  await ada.inspects("dead-held");
  await ada.presses("Discard all dead letters of orders with no_route");
  await ada.sees("This releases 3 held messages");
  assert.doesNotMatch(await ada.page.getByRole("dialog").textContent(), /redrive/);
  await ada.opens("#/destination?name=orders");
  await ada.sees("Held behind dead letters: 5 of the waiting messages");
  await ada.inspects("destination-held");
});

test("the count of a redrive leaves out erased messages, and that of a re-route names them", async (t) => {
  const shop = outbox(t);
  shop.sql(`INSERT INTO outbox.message (destination, message_type, payload, dead_at, dead_reason, last_error_code)
    SELECT 'orders', 't', '{}', now(), 'refused', 'no_route' FROM generate_series(1, 3);
    SELECT outbox.erase('{1}', 'dana', '{}', 'request')`);
  const ada = await visit(t, await shop.operatorUi().link());
  await ada.opens("#/search?status=dead");
  await ada.ticks("All shown");
  await ada.presses("Re-route dead messages");
  await ada.sees("That includes 1 erased message");
  await ada.presses("Cancel");

  await ada.presses("Redrive dead messages");
  await ada.sees("this matches 2 messages");
  await ada.sees("It leaves out 1 erased message");
  assert.doesNotMatch(await ada.page.getByRole("dialog").innerText(), /no longer dead/);
  await ada.confirms("Redrive", "routed");
  await ada.sees("Redrove 2 messages. Skipped 1 message");
});
