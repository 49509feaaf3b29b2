// The main jobs through the admin function, and through its alias that only reads.

import assert from "node:assert/strict";
import { test } from "node:test";
import { outbox, visit } from "./stage.js";

/** Three dead messages, a sent one, and one that waits. */
const SHOP = `
  INSERT INTO outbox.message (destination, message_type, payload, message_group)
  SELECT CASE n WHEN 5 THEN 'emails' ELSE 'orders' END, 't', '{"order": ' || n || '}', 'customer ' || n FROM generate_series(1, 5) AS n;
  UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused', last_error_code = 'no_route' WHERE id <= 3;
  UPDATE outbox.message SET dispatched_at = now() WHERE id = 4`;

async function looksAround(user) {
  await user.sees(/^1 due0 claimed0 retrying0 scheduled3 dead$/);
  await user.follows("Search");
  await user.filters({ Group: "customer 2" });
  await user.presses("Search");
  await user.sees("1 message found");
  await user.follows("t #2");
  await user.presses("Show payload");
  assert.match(await user.page.locator("pre").textContent(), /"order": 2/);
}

test("an operator does the main jobs through the admin function", async (t) => {
  const shop = outbox(t);
  shop.sql(SHOP);
  const via = await shop.adminFunction();
  const ada = await visit(t, await via("shop-admin").link());
  await looksAround(ada);

  await ada.presses("Redrive message #2");
  await ada.confirms("Redrive", "routed");
  await ada.opens("#/message?id=1");
  await ada.presses("Re-route message #1");
  await ada.types("New destination", "emails");
  await ada.confirms("Re-route", "wrong queue");
  await ada.opens("#/message?id=3");
  await ada.presses("Discard message #3");
  await ada.confirms("Discard", "void");
  await ada.opens("#/message?id=4");
  await ada.presses("Send again");
  await ada.page.getByLabel("Same ids").check();
  await ada.confirms("Replay", "lost");
  assert.equal(
    shop.sql("SELECT id, destination, replay_id IS NOT NULL FROM outbox.message WHERE dead_at IS NULL ORDER BY id"),
    "1|emails|f\n2|orders|f\n4|orders|f\n5|emails|f\n6|orders|t",
  );

  await ada.follows("Destinations");
  await ada.presses("Pause orders");
  await ada.confirms("Pause", "repairs");
  await ada.sees("The pause has settled:");
  await ada.presses("Resume orders");
  await ada.confirms("Resume", "repaired");
  assert.equal(
    shop.sql("SELECT string_agg(DISTINCT reason, ', ' ORDER BY reason) FROM outbox.audit WHERE actor LIKE 'ada%via admin function%'"),
    "lost, repaired, repairs, routed, void, wrong queue",
  );
});

test("the read-only alias shows everything, offers no change and refuses each", async (t) => {
  const shop = outbox(t);
  shop.sql(SHOP);
  const via = await shop.adminFunction();
  const reader = await visit(t, await via("shop-admin:read-only").link());
  await looksAround(reader);
  await reader.page.getByRole("banner").getByText("read-only", { exact: true }).waitFor();

  const changes = reader.page.getByRole("button", { name: /^(Pause|Resume|Redrive|Re-route|Discard|Send|Dry run)/ });
  for (const [address, text] of [
    ["#/message?id=1", "t #1 to"],
    ["#/message?id=4", "t #4 to"],
    ["#/dead", "3 messages, 1 cause"],
    ["#/destination?name=emails", "Count by type"],
    ["#/replays", "No replay has ended yet"],
  ]) {
    await reader.opens(address);
    await reader.sees(text);
    assert.deepEqual(await changes.allTextContents(), [], address);
  }

  for (const request of [
    { command: "pause" },
    { command: "resume" },
    { command: "redrive", ids: [1] },
    { command: "redrive", ids: [1], to: "emails" },
    { command: "discard", ids: [1] },
    { command: "replay", row_ids: [4], ids: "same" },
  ]) {
    const refusal = await reader.page.evaluate(
      async (body) => {
        const headers = { "outbox-key": JSON.parse(localStorage.outbox).key };
        return (await (await fetch("/command", { method: "POST", headers, body })).json()).error;
      },
      JSON.stringify({ ...request, reason: "try" }),
    );
    assert.match(refusal, /the alias read-only only reads/);
  }
  assert.equal(shop.sql("SELECT count(*) FROM outbox.audit"), "0");
});
