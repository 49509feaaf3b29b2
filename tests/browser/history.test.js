// A message's story, and what a search says about messages that it can't find.

import assert from "node:assert/strict";
import { test } from "node:test";
import { outbox, visit } from "./stage.js";

const open = (ada, address) => ada.page.goto(new URL(address, ada.page.url()).href);

test("a story has a move's two destinations and a send now, and a search names who discarded the message", async (t) => {
  const shop = outbox(t);
  shop.sql(`INSERT INTO outbox.message (destination, message_type, payload, available_at)
    SELECT name, 't', '{}', now() + interval '1 day' FROM unnest(ARRAY['orders', 'spare']) AS name`);
  const messageId = shop.sql("SELECT message_id FROM outbox.message WHERE id = 1");
  const ada = await visit(t, await shop.ui().link());
  await open(ada, "#/message?id=1");
  await ada.presses("Re-route message #1");
  await ada.sees("At most that many move");
  await ada.types("New destination", "orders");
  await ada.types("Reason", "wrong queue");
  await ada.presses("Re-route");
  await ada.sees("already have that destination");
  await ada.types("New destination", "spare");
  await ada.confirms("Re-route", "wrong queue");
  await ada.sees(/A reroute from orders to spare by ada.*: wrong queue/);

  await ada.presses("Send now message #1");
  await ada.confirms("Send now", "urgent");
  await ada.sees(/A “Send now” by ada.*: urgent/);
  await ada.presses("Discard message #1");
  await ada.confirms("Discard", "a test order");
  await ada.sees(/A discard by ada.*: a test order/);

  await open(ada, `#/search?message_id=${messageId}`);
  await ada.sees(/was discarded by ada.*a test order/);
  assert.equal(await ada.page.getByText("Is this AWS's id?").count(), 0);
});

test("a search keeps all the types of its link, and hands them to a replay", async (t) => {
  const shop = outbox(t);
  shop.sql(`INSERT INTO outbox.message (destination, message_type, payload, dispatched_at)
    SELECT 'orders', name, '{}', now() FROM unnest(ARRAY['a', 'b', 'c']) AS name`);
  const ada = await visit(t, await shop.ui().link());
  await open(ada, "#/search?type=a&type=c");
  await ada.sees("2 messages found");
  await ada.follows("Replay elsewhere, or from the archive");
  await ada.page.getByLabel("Same ids").check();
  await ada.presses("Dry run");
  await ada.sees("a, c");
});
