// Incidents that an operator cures with the console alone, and the console on an ordinary day.

import assert from "node:assert/strict";
import { test } from "node:test";
import { outbox, queue, visit } from "./stage.js";

const enqueued = (destination, n, columns = {}) => `
  INSERT INTO outbox.message (${["destination", "message_type", "payload", ...Object.keys(columns)]})
  SELECT ${[`'${destination}'`, "'t'", "'{}'", ...Object.values(columns)]} FROM generate_series(1, ${n}) AS n;`;
const NEXT_WEEK = "now() + interval '7 days'";

test("a stale backlog is discarded, and the reminders and later arrivals stay", async (t) => {
  const shop = outbox(t);
  const created_at = "now() - interval '3 hours'";
  shop.sql(enqueued("emails", 300, { created_at }) + enqueued("emails", 400, { created_at, available_at: NEXT_WEEK }));
  const ada = await visit(t, await shop.operatorUi().link());
  await ada.follows("Destinations");
  await ada.follows("emails");
  await ada.presses("Discard the waiting messages of emails");
  await ada.sees(/400 of them are scheduled for later, the last for .* UTC/);
  await ada.presses("Cancel");

  await ada.follows("300 due");
  await ada.filters({ "Enqueued until": "15m" });
  await ada.presses("Search");
  await ada.page.locator("h1:focus").waitFor();
  await ada.sees("for 3 h");
  await ada.ticks("All matches");
  await ada.presses("Discard pending messages");
  await ada.sees("this matches 300 messages");
  shop.sql(enqueued("emails", 5, { created_at }));
  await ada.confirms("Discard", "too late to send");
  await ada.sees("Discarded 300 messages");
  assert.equal(shop.sql("SELECT due, scheduled FROM outbox.backlog"), "5|400");
});

test("a discard says that it leaves attempted messages out, and what became of those that it counted", async (t) => {
  const shop = outbox(t);
  shop.sql(enqueued("orders", 1, { first_failed_at: "now()", available_at: NEXT_WEEK }) + enqueued("emails", 2));
  const ada = await visit(t, await shop.operatorUi().link());
  await ada.follows("Destinations");
  await ada.follows("orders");
  await ada.sees("Discard leave out messages that were already attempted");
  await ada.presses("Discard the waiting messages of orders");
  for (const text of ["already attempted are left out, unless you include them", "It leaves out 1 message"]) await ada.sees(text);
  await ada.presses("Cancel");

  await ada.follows("Destinations");
  await ada.follows("emails");
  await ada.presses("Discard the waiting messages of emails");
  await ada.sees("this matches 2 messages");
  shop.sql("UPDATE outbox.message SET dispatched_at = now() WHERE destination = 'emails'");
  await ada.confirms("Discard", "too late to send");
  await ada.sees("Nothing changed. 2 messages no longer matched: sent, changed or deleted since the count.");
});

test("a replay to the wrong destination is taken back, and the live messages arrive", async (t) => {
  const [shop, billing] = [outbox(t), await queue(t)];
  shop.sql(enqueued("orders", 900, { dispatched_at: "now()" }) + enqueued("billing", 7));
  const ada = await visit(t, await shop.operatorUi().link());
  await ada.follows("Replays");
  await ada.page.getByLabel("Destination", { exact: true }).fill("orders");
  await ada.types("Send to", "billing");
  await ada.page.getByLabel("Same ids").check();
  await ada.presses("Dry run");
  await ada.sees("matches 900 messages");
  await ada.types("Messages a second", "2");
  await ada.confirms("Replay", "a mistake");
  await ada.sees(/^([2-9]|\d\d+) of 900/);

  await ada.presses("Cancel replay 1");
  await ada.confirms("Cancel replay", "wrong destination");
  await ada.sees(/\d+ copies still wait/);
  assert.match(await ada.page.getByRole("link", { name: "copies that are dead" }).getAttribute("href"), /replay_id=1&status=dead/);
  await ada.inspects("cancelled-replay");
  await ada.presses("Discard the waiting copies of replay 1");
  assert.ok(await ada.page.getByLabel("already attempted").isChecked());
  await ada.presses("Cancel");
  const replays = ada.page.url();
  await ada.page.goto(new URL("#/message?id=1", replays).href);
  await ada.sees(/#908 to billing, by replay 1 pending/);
  await ada.follows("Replays");
  await ada.follows("Copies of replay 1");
  await ada.sees("copy by replay 1");
  await ada.ticks("All matches");
  await ada.presses("Discard pending messages");
  await ada.confirms("Discard", "wrong destination");
  await ada.sees("No message matches");
  await shop.relay({ billing: billing.url }, "--until-drained").ended;
  assert.equal(await billing.size(), 7);
});

test("a message that is scheduled too late is sent now, and its group follows", async (t) => {
  const [shop, orders] = [outbox(t), await queue(t)];
  const columns = { message_group: "'c7'", created_at: "now() - interval '1 hour'" };
  shop.sql(enqueued("orders", 1, { ...columns, available_at: NEXT_WEEK }) + enqueued("orders", 2, columns));
  shop.sql(enqueued("orders", 3, { available_at: NEXT_WEEK, first_failed_at: "CASE WHEN n > 1 THEN now() END" }));
  const ada = await visit(t, await shop.operatorUi().link(), 390);
  await ada.follows("Open message");
  await ada.presses("Send now message #1");
  await ada.sees("this matches 1 message");
  await ada.inspects("send-now");
  await ada.confirms("Send now", "wrong time zone");

  await ada.follows("Search");
  await ada.sees("due in 7 days");
  await ada.ticks("All matches");
  await ada.inspects("waiting-kinds");
  await ada.presses("Send now retrying messages");
  await ada.sees("this matches 2 messages");
  await ada.confirms("Send now", "the queue is back");
  await shop.relay({ orders: orders.url }, "--until-drained").ended;
  assert.equal(await orders.size(), 5);
  assert.equal(shop.sql("SELECT id FROM outbox.message WHERE dispatched_at IS NULL"), "4");
});

test("an hour of traffic shows in the charts, beside the one problem", async (t) => {
  const shop = outbox(t);
  const names = ["billing", "emails", "orders", "search"];
  shop.sql(`
    INSERT INTO outbox.destination (name, target, target_seen_at)
    SELECT name, 'https://sqs.eu-west-1.amazonaws.com/111122223333/shop-' || name, now() FROM unnest('{${names}}'::text[]) AS name;
    INSERT INTO outbox.run (function, run_by, started_at, ended_at, report)
    SELECT 'relay', 'shop-relay', ended_at - interval '59 s', ended_at, jsonb_build_object(
        'dispatched', (5200 + 1500 * sin(n / 7.0) + 500 * sin(n * 1.7))::int, 'retried', CASE WHEN n IN (23, 24) THEN 30 - n ELSE 0 END,
        'dead', CASE n WHEN 8 THEN 3 ELSE 0 END, 'oldest_due_seconds', CASE WHEN n IN (23, 24) THEN 500 - 19 * n ELSE 3 + n * 7 % 5 END)
    FROM generate_series(60, 0, -1) AS n, LATERAL (SELECT now() - n * interval '1 minute') AS run (ended_at);
    SELECT outbox.record_run('purge', 'shop-purge', 900, NULL, '{"purged": 310000}');
    ${enqueued("orders", 41)} ${enqueued("search", 12)} ${enqueued("billing", 6)} ${enqueued("emails", 1280, { available_at: NEXT_WEEK })}
    ${enqueued("orders", 50, { locked_until: "now() + interval '1 hour'", claimed_by: "'shop-relay'", attempts: 1 })}
    ${enqueued("emails", 3, { dead_at: "now() - interval '8 minutes'", dead_reason: "'defect'", last_error_code: "'too_large'" })}`);
  const ada = await visit(t, await shop.ui().link());
  for (const text of ["1 problem", /Sent 3\d\d,\d{3}/, "Failed attempts 16", "shop-search"]) await ada.sees(text);
  await ada.sees("Oldest due when a run ended up to 63 s");
  await ada.inspects("ordinary-day");

  // No relay runs here, so the due messages have grown older than the chart says.
  shop.sql("UPDATE outbox.message SET created_at = now() WHERE dead_at IS NULL");
  await ada.page.reload();
  for (const text of ["up to 63 s", "shop-search"]) await ada.sees(text);
  await ada.pictures("console", 850);
});
