// The console claims only what it has checked, and keeps what the operator has chosen.

import assert from "node:assert/strict";
import { test } from "node:test";
import { outbox, visit } from "./stage.js";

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
  shop.sql("UPDATE outbox.destination SET paused_at = NULL, paused_by = NULL, pause_reason = NULL");
  await ada.sees("The pause has since been ended");
  assert.equal(await ada.page.getByText("no more go out").count(), 0);
});

test("a refused relay leaves the running relay's target on the page, and is a problem once it is the only one", async (t) => {
  const shop = outbox(t);
  // A destination keeps no target in an emulator's account. Nothing is sent, so these queues need not exist.
  const [kept, other] = ["111122223333", "444455556666"].map((account) => `${process.env.AWS_ENDPOINT_URL}/${account}/orders`);
  const running = shop.relay({ orders: kept });
  const ada = await visit(t, await shop.ui().link());
  const target = ada.page.locator(".summary").getByText(kept);
  await ada.sees("→ orders");
  shop.relay({ orders: other });
  await ada.sees("A relay with the kept target runs too");
  await ada.sees("All is well");
  await ada.opens("#/destination?name=orders");
  await target.waitFor();

  await running.stop();
  await ada.sees("No relay with the kept target has shown up lately");
  await ada.sees("correct the refused relay's");
  await target.waitFor();
  await ada.inspects("refused-relay");
  await ada.follows("Overview");
  await ada.sees("1 problem");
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

test("a replay to an unknown destination needs a tick, and its estimate follows the rate", async (t) => {
  const { shop, ada } = await consoleWith(t, enqueued("orders", 120, SENT) + enqueued("billing", 1));
  await ada.opens("#/replays?destination=orders");
  await ada.types("Send to", "biling");
  await ada.page.getByLabel("Same ids").check();
  await ada.presses("Dry run");
  await ada.types("Messages a second", "2");
  await ada.sees("at least 60 s at 2 a second");
  await ada.types("Messages a second", "1000");
  await ada.types("Reason", "lost");
  await ada.presses("Replay");
  await ada.sees("No relay or message has the destination biling");
  await ada.inspects("replay-unknown");
  assert.equal(shop.sql("SELECT count(*) FROM outbox.replay"), "0");
  await ada.ticks("biling is the right name");
  await ada.confirms("Replay", "lost");
  await ada.sees("has queued 120 messages");
});

test("a replay that ends in the background leaves the ticks of a search alone", async (t) => {
  const { shop, ada } = await consoleWith(t, enqueued("orders", 1, SENT) + enqueued("emails", 2, DEAD));
  const { promise: isTicked, resolve } = Promise.withResolvers();
  await ada.page.route("**/command", async (route) => {
    const { command, dry_run } = route.request().postDataJSON();
    if (command === "replay" && !dry_run) await isTicked;
    await route.fallback();
  });
  await ada.opens("#/replays?destination=orders");
  await ada.page.getByLabel("Same ids").check();
  await ada.presses("Dry run");
  await ada.confirms("Replay", "lost");
  await ada.opens("#/search?status=dead");
  await ada.ticks("Tick #2");
  resolve();
  await ada.sees("has queued 1 message");
  await ada.presses("Discard dead messages");
  await ada.confirms("Discard", "void");
  assert.equal(shop.sql("SELECT id FROM outbox.message WHERE dead_at IS NOT NULL"), "3");
});

test("a name that no relay or message has gets no state and no actions", async (t) => {
  const { ada } = await consoleWith(t, enqueued("orders", 1, SENT));
  await ada.opens("#/destination?name=ordrs");
  await ada.sees("No relay or recent message has this destination");
  assert.equal(await ada.page.getByRole("button", { name: /^Pause/ }).count(), 0);
  await ada.opens("#/destination?name=orders");
  await ada.sees("nothing waiting");
});
