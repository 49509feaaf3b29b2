// The console claims only what it has checked, and keeps what the operator has chosen.

import assert from "node:assert/strict";
import { test } from "node:test";
import { outbox, queue, visit } from "./stage.js";

const enqueued = (destination, n, columns = {}) => {
  const all = { destination: `'${destination}'`, message_type: "'t'", payload: "'{}'", ...columns };
  return `INSERT INTO outbox.message (${Object.keys(all)}) SELECT ${Object.values(all)} FROM generate_series(1, ${n}) AS n;`;
};
const DEAD = { dead_at: "now()", dead_reason: "'refused'", last_error_code: "'no_route'" };
const SENT = { dispatched_at: "now()" };

async function consoleWith(t, sql) {
  const shop = outbox(t);
  shop.sql(sql);
  const ada = await visit(t, await shop.ui().link());
  await ada.sees("Activity");
  return { shop, ada };
}

test("more expired messages than a redrive follows don't hide one that died again", async (t) => {
  const expired = { ...DEAD, dead_reason: "'expired'", last_error_code: "'expired'" };
  const { shop, ada } = await consoleWith(t, enqueued("orders", 1, DEAD) + enqueued("codes", 10_000, expired));
  await ada.follows("Dead letters");
  await ada.presses("Redrive all dead letters");
  await ada.confirms("Redrive", "routed");
  await ada.sees(/^0 sent1 still waiting/);
  shop.sql("UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused', last_error_code = 'no_route' WHERE id = 1");
  await ada.sees(/^1 dead again \(no_route\)0 sent$/);
});

test("an unknown destination needs a tick, however often the button is pressed", async (t) => {
  const { shop, ada } = await consoleWith(t, enqueued("orders", 5, DEAD));
  await ada.follows("Dead letters");
  await ada.presses("Re-route all dead letters of orders with no_route");
  await ada.types("New destination", "ordrs");
  await ada.types("Reason", "moved");
  const refused = async (verb, name) => {
    await ada.presses(verb);
    await ada.sees(`No relay or message has the destination ${name}`);
  };
  await refused("Re-route", "ordrs");
  await refused("Re-route", "ordrs");
  await ada.inspects("unknown-name");
  await ada.ticks("ordrs is the right name");
  await ada.types("New destination", "spare");
  await refused("Re-route", "spare");
  await refused("Re-route", "spare");
  assert.equal(shop.sql("SELECT count(*) FROM outbox.audit"), "0");
  await ada.ticks("spare is the right name");
  await ada.confirms("Re-route", "moved");
  assert.equal(shop.sql("SELECT DISTINCT destination FROM outbox.message"), "spare");

  await ada.opens("#/destinations?name=spar");
  await ada.presses("Pause spar");
  await ada.types("Reason", "repairs");
  await refused("Pause", "spar");
  assert.equal(shop.sql("SELECT count(paused_at) FROM outbox.destination"), "0");
});

test("a pause says that claimed messages still go out, and when that has ended", async (t) => {
  const claimed = { locked_until: "now() + interval '1 hour'", claimed_by: "'relay'", attempts: 1 };
  const { shop, ada } = await consoleWith(t, enqueued("orders", 3, claimed) + enqueued("orders", 2) + enqueued("emails", 1, claimed));
  await ada.presses("Pause orders");
  await ada.sees("already claimed still go out");
  await ada.confirms("Pause", "bad release");
  await ada.sees("3 claimed messages still go out. The pause has settled once");
  await ada.page.getByRole("row", { name: /orders.*paused.*3 claimed messages still go out/ }).waitFor();
  await ada.inspects("settling");
  shop.sql("UPDATE outbox.message SET dispatched_at = now(), locked_until = NULL WHERE id <= 3");
  await ada.sees("The pause has settled: no message is claimed");
});

test("the target is the running relay's again once another relay has stopped", async (t) => {
  const [shop, orders, invoices] = [outbox(t), await queue(t), await queue(t)];
  shop.relay({ orders: orders.url });
  const ada = await visit(t, await shop.ui().link());
  const recorded = () => shop.sql("SELECT target FROM outbox.destination WHERE name = 'orders'");
  async function until(isDone) {
    for (const deadline = Date.now() + 120_000; !(await isDone()); await ada.page.waitForTimeout(200)) assert.ok(Date.now() < deadline);
  }
  await until(() => recorded() === orders.url);
  await shop.relay({ orders: invoices.url }, "--until-drained").ended;
  shop.sql("UPDATE outbox.destination SET target_seen_at = now() - interval '61 s'");
  shop.sql("SELECT outbox.enqueue('orders', 't', '{}')");
  await until(async () => (await orders.size()) > 0);
  await ada.opens("#/destination?name=orders");
  await ada.sees(orders.url);
});

test("a discard does not say that it left messages alone which a colleague has deleted", async (t) => {
  const { shop, ada } = await consoleWith(t, enqueued("orders", 3, DEAD));
  await ada.follows("Dead letters");
  await ada.presses("Discard all dead letters of orders with no_route");
  await ada.sees("matches 3 messages");
  const bob = await visit(t, await shop.ui().link());
  await bob.follows("Dead letters");
  await bob.presses("Discard all dead letters of orders with no_route");
  await bob.confirms("Discard", "void");
  await ada.confirms("Discard", "void");
  await ada.sees("Nothing changed. 3 messages no longer matched: sent, changed or deleted since the count.");
});

test("a search keeps its other filters when its payload text is typed again or added", async (t) => {
  const { ada } = await consoleWith(t, enqueued("orders", 12, { message_type: "'t' || n % 2", payload: "'name ' || n % 3" }));
  await ada.opens("#/search?type=t0");
  await ada.sees("6 messages found");
  await ada.page.getByLabel("What to search").selectOption("Payload contains");
  await ada.types("Payload contains", "name 1");
  await ada.presses("Search");
  await ada.sees("2 messages found");

  await ada.page.reload();
  await ada.sees("Type it again");
  await ada.page.getByRole("textbox", { name: "Payload contains" }).fill("name 1");
  await ada.presses("Search");
  await ada.sees("2 messages found");
});

test("ticks and older pages outlast Back and Show payloads, and a date says that its day is left out", async (t) => {
  const { shop, ada } = await consoleWith(t, enqueued("orders", 110));
  await ada.follows("Search");
  await ada.presses("Search older messages");
  for (const id of [105, 20, 12]) await ada.ticks(`Tick #${id}`);
  shop.sql(enqueued("orders", 200));
  await ada.presses("Show payloads");
  await ada.page.locator(".excerpt").nth(99).waitFor();
  await ada.sees("3 ticked");

  await ada.follows("t #15");
  await ada.sees("t #15 to orders");
  await ada.page.goBack();
  await ada.page.locator("tr:focus-within").getByText("#15").waitFor();
  for (const text of ["3 ticked", /^100 messages so far/]) await ada.sees(text);

  await ada.opens("#/search?until=2026-12-31");
  await ada.sees("The range ends when 2026-12-31 begins, in UTC. To include that day, end it at 2027-01-01.");
});

test("all dispatched matches can be replayed, and a dialog warns only of its own destinations", async (t) => {
  const { ada } = await consoleWith(t, enqueued("orders", 2, SENT) + enqueued("orders", 1, DEAD) + enqueued("emails", 1, DEAD));
  const warnings = async () => (await ada.page.getByRole("dialog").getByRole("note").allTextContents()).join();
  await ada.opens("#/search?status=dead");
  await ada.ticks("Tick #3");
  await ada.presses("Redrive dead messages");
  await ada.sees("matches 1 message");
  await ada.page.getByRole("dialog").getByText("(orders)").waitFor();
  assert.doesNotMatch(await warnings(), /emails/);
  await ada.presses("Cancel");

  await ada.follows("Dispatched");
  await ada.sees("t #1");
  await ada.ticks("All matches");
  await ada.presses("Replay dispatched messages");
  await ada.page.getByLabel("Same ids").check();
  await ada.sees("matches 2 messages");
  assert.doesNotMatch(await warnings(), /emails/);
  await ada.confirms("Replay", "lost");
  await ada.sees("has queued 2 messages");
});

test("a replay that is cancelled in its own tab is reported once", async (t) => {
  const { ada } = await consoleWith(t, enqueued("orders", 900, SENT));
  await ada.opens("#/replays?destination=orders");
  await ada.page.getByLabel("Same ids").check();
  await ada.presses("Dry run");
  await ada.sees("matches 900 messages");
  await ada.types("Messages a second", "1");
  const ended = ada.page.waitForResponse((it) => it.request().postDataJSON()?.reason === "a mistake");
  await ada.confirms("Replay", "a mistake");
  await ada.presses("Cancel replay 1");
  await ada.confirms("Cancel replay", "wrong");
  await (await ended).finished();
  await ada.page.getByRole("table", { name: "Earlier replays" }).waitFor();
  assert.equal(await ada.page.getByText("Replay 1 was cancelled").count(), 1);
});

test("a payload keeps its direction, and says that it is base64 or how to see all of it", async (t) => {
  const { ada } = await consoleWith(
    t,
    `SELECT outbox.enqueue('orders', 't', '{"a": "abc \u202e123 def"}');
    SELECT outbox.enqueue('orders', 't', decode(repeat('ff', 17), 'hex'), content_type => 'application/x-protobuf');
    SELECT outbox.enqueue('orders', 't', '[' || repeat('1,', 100000) || '1]')`,
  );
  const open = async (id) => {
    await ada.opens(`#/message?id=${id}`);
    await ada.sees(`t #${id} to`);
    await ada.presses("Show payload");
    await ada.page.locator("pre").waitFor();
  };
  await open(1);
  assert.deepEqual(await ada.page.locator("pre bdi").allTextContents(), ["\u202e"]);
  await open(2);
  for (const text of ["24 bytes of encoded application/x-protobuf", "Base64 of 17 bytes"]) await ada.sees(text);
  await open(3);
  await ada.sees("Untick Formatted to see all of them");
});
