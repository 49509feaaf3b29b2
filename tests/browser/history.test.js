// A message's story, and what a search says about messages that it can't find.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";
import { outbox, visit } from "./stage.js";

const run = (shop, ...args) =>
  execFileSync(`${process.env.PROGRAMS}/outbox`, [...args, "--reason", "ticket 7", "--yes"], { env: shop.env, stdio: "pipe" });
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
  assert.equal(await ada.page.getByText("is this AWS's id?").count(), 0);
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

test("a cancelled reminder is not said to be sent or never committed", async (t) => {
  const shop = outbox(t);
  shop.sql(`INSERT INTO outbox.message (destination, message_type, payload, available_at) VALUES ('mail', 't', '{}', now() + interval '1 day');
    SELECT outbox.cancel(1)`);
  const ada = await visit(t, await shop.ui().link());
  await ada.opens("#/search?message_id=1");
  await ada.sees("was cancelled by the application");
});

test("a story counts attempts since the last move, and a failure after a redrive is not the first", async (t) => {
  const shop = outbox(t);
  shop.sql(`INSERT INTO outbox.message (destination, message_type, payload, attempts, claimed_by, first_failed_at, dead_at, dead_reason)
    VALUES ('orders', 't', '{}', 1, 'relay', now(), NULL, NULL), ('spare', 't', '{}', 3, 'relay', now(), now(), 'refused')`);
  run(shop, "redrive", "1", "--pending", "--tried", "--to", "spare");
  run(shop, "redrive", "2");
  shop.sql("UPDATE outbox.message SET attempts = 1, first_failed_at = now() WHERE id = 2");
  const ada = await visit(t, await shop.ui().link());
  await ada.opens("#/message?id=1");
  for (const text of ["(0 attempts since the reroute)", "First failed"]) await ada.sees(text);
  await ada.opens("#/message?id=2");
  for (const text of ["(1 attempt since the redrive)", "Failed again"]) await ada.sees(text);
  assert.equal(await ada.page.getByText("First failed").count(), 0);
});

test("a search for a message id leads to its copy, its new id, its erasure or its discard", async (t) => {
  const shop = outbox(t);
  shop.sql(`INSERT INTO outbox.message (destination, message_type, payload, message_id, dispatched_at, dead_at, dead_reason)
    SELECT name, 't', '{}', md5(key)::uuid, CASE WHEN is_sent THEN now() END, CASE WHEN NOT is_sent THEN now() END, CASE WHEN NOT is_sent THEN 'refused' END
    FROM (VALUES ('orders', 'copied', true), ('orders', 'renamed', false), ('orders', 'erased', true), ('orders', 'twice', false), ('mail', 'twice', true))
      AS given (name, key, is_sent)`);
  const idOf = (key) => shop.sql(`SELECT md5('${key}')::uuid`);
  run(shop, "replay", "1", "--ids", "same");
  run(shop, "redrive", "2", "--new-dedup-id");
  run(shop, "discard", "4");
  shop.sql("UPDATE outbox.message SET dispatched_at = now() WHERE id = 6; DELETE FROM outbox.message WHERE id IN (1, 3)");
  run(shop, "erase", "--message-id", idOf("erased"));
  const ada = await visit(t, await shop.operatorUi().link());
  for (const [key, text] of [
    ["copied", "Message 6, a copy by replay 1, was sent with this message id"],
    ["erased", /An erasure by .* named this message id: ticket 7/],
    ["twice", /Message 4, which had this message id, was discarded/],
    ["renamed", /Message 2 had this message id until a redrive/],
  ]) {
    await ada.opens(`#/search?message_id=${idOf(key)}`);
    await ada.sees(text);
    await ada.sees(key === "twice" ? "1 message found" : "No message matches");
    assert.equal(await ada.page.getByText("is this AWS's id?").count(), 0, key);
  }
  await ada.inspects("search-renamed");
  await ada.follows("Open #2");
  await ada.sees(`with a new message id in place of ${idOf("renamed")}`);
  await ada.opens(`#/search?message_id=${idOf("unknown")}`);
  await ada.sees("is this AWS's id?");
});

test("a search for a group or a correlation id finds its erased messages, and names the erasure", async (t) => {
  const shop = outbox(t);
  shop.sql(`INSERT INTO outbox.message (destination, message_type, payload, message_group, correlation_id, dispatched_at)
    SELECT 'orders', 't', '{}', 'customer-' || n, 'order-' || n, now() FROM unnest(ARRAY[7, 7, 7, 8, 8]) AS n`);
  run(shop, "erase", "--group", "customer-7");
  run(shop, "erase", "4");
  const ada = await visit(t, await shop.operatorUi().link());
  await ada.opens("#/search?group=customer-7");
  for (const text of ["3 messages found", "named this group: ticket 7"]) await ada.sees(text);
  await ada.inspects("search-erased");
  await ada.opens("#/search?correlation_id=order-8");
  await ada.sees("2 messages found");
  assert.equal(await ada.page.getByText("An erasure").count(), 0);
});

test("a story says that a replay was cancelled, and its copies offer no replay", async (t) => {
  const shop = outbox(t);
  shop.sql(
    `INSERT INTO outbox.message (destination, message_type, payload, dispatched_at) SELECT 'orders', 't', '{}', now() FROM generate_series(1, 2)`,
  );
  for (const id of ["1", "2"]) run(shop, "replay", id, "--ids", "same");
  shop.sql("UPDATE outbox.replay SET is_cancelled = true WHERE id = 1; UPDATE outbox.message SET dispatched_at = now() WHERE id = 4");
  const ada = await visit(t, await shop.ui().link());
  await ada.opens("#/message?id=1");
  await ada.sees(/A replay by .*, which was cancelled later/);
  await ada.opens("#/message?id=2");
  await ada.sees(/A replay by [^,]*: ticket 7/);
  await ada.opens("#/search?replay_id=2");
  await ada.ticks("All matches");
  await ada.sees("1 ticked");
  assert.equal(await ada.page.getByRole("button", { name: /^Replay/ }).count(), 0);
});
