// A pause may be a colleague's, so the dialogs and their results say whose it is.

import assert from "node:assert/strict";
import { test } from "node:test";
import { outbox, visit } from "./stage.js";

const paused = (name, by, reason) => `
  INSERT INTO outbox.destination (name, paused_at, paused_by, pause_reason) VALUES ('${name}', '2026-11-30T18:00Z', '${by}', '${reason}');`;

test("a resume names the pause that it ends, and a pause names the one that it finds", async (t) => {
  const shop = outbox(t);
  shop.sql(
    `SELECT outbox.enqueue('orders', 't', '{}'); ${paused("billing", "dana", "do <b>NOT</b> resume")} ${paused("*", "eve", "upgrade")}`,
  );
  const ada = await visit(t, await shop.operatorUi().link(), 390);
  const dialog = ada.page.getByRole("dialog");
  const notes = async () => (await dialog.getByRole("note").allTextContents()).join("\n").replace(/\d+ days ago, /g, "");
  await ada.follows("Destinations");

  await ada.presses("Resume billing");
  await ada.sees("This ends a pause");
  assert.match(await notes(), /^This ends a pause. Paused by dana at 2026-11-30 18:00:00 UTC: do <b>NOT<\/b> resume$/m);
  assert.match(await notes(), /^The pause of all destinations stays. Paused by eve at .*: upgrade$/m);
  await ada.sees("The relay sends nothing until the pause of all destinations ends");
  await ada.inspects("resume");
  await ada.presses("Cancel");

  await ada.presses("Resume all destinations");
  await ada.sees("The pause of billing stays");
  await ada.sees("except where another pause stays");
  assert.match(await notes(), /^This ends a pause. Paused by eve /);
  assert.doesNotMatch(await notes(), /outbox resume/);
  await ada.confirms("Resume", "upgraded");
  await ada.sees(/This ended the pause by eve .*: upgrade/);

  // A colleague is quicker.
  await ada.presses("Pause orders");
  await ada.sees("With a max_age, they expire during a pause too");
  shop.sql(paused("orders", "bob", "restoring the ledger"));
  await ada.sees(/There is a pause already. Paused by bob/);
  await ada.confirms("Pause", "bad release");
  await ada.sees(/It was already paused by bob .*: restoring the ledger/);
  await ada.inspects("already-paused");
  assert.equal(
    shop.sql("SELECT name, paused_by FROM outbox.destination WHERE paused_at IS NOT NULL ORDER BY name"),
    "billing|dana\norders|bob",
  );
});

test("a retry leaves a pause alone that began after the page was loaded", async (t) => {
  const shop = outbox(t);
  shop.sql(`SELECT outbox.enqueue('orders', 't', '{}');
    INSERT INTO outbox.destination (name, failed_requests, last_error_code, breaker_opened_at, probe_at)
    VALUES ('orders', 5, 'NonExistentQueue', now(), now() + interval '1 hour')`);
  const ada = await visit(t, await shop.operatorUi().link(), 390);
  await ada.presses("Retry orders");
  shop.sql("UPDATE outbox.destination SET paused_at = now(), paused_by = 'bob', pause_reason = 'restoring the ledger'");
  await ada.confirms("Retry", "queue created");
  await ada.sees(/It is still paused by bob .*: restoring the ledger/);
  assert.equal(shop.sql("SELECT paused_by FROM outbox.destination WHERE paused_at IS NOT NULL"), "bob");
});

test("an open dialog does not end a pause that began after it was opened", async (t) => {
  const shop = outbox(t);
  shop.sql(paused("orders", "dana", "new queue"));
  const ada = await visit(t, await shop.operatorUi().link());
  await ada.follows("Destinations");
  await ada.presses("Resume orders");
  await ada.sees("This ends a pause");
  shop.sql("UPDATE outbox.destination SET paused_at = now(), paused_by = 'eve', pause_reason = 'do not resume'");
  await ada.sees(/A newer pause stays. Paused by eve/);
  await ada.inspects("newer-pause");
  await ada.confirms("Resume", "the queue is ready");
  await ada.sees(/Nothing changed.*It is still paused by eve/s);
  assert.equal(shop.sql("SELECT paused_by FROM outbox.destination WHERE paused_at IS NOT NULL"), "eve");
});

test("a redrive and a re-route name the new pause of the destination that gets the messages", async (t) => {
  const shop = outbox(t);
  shop.sql(`INSERT INTO outbox.message (destination, message_type, payload, dead_at, dead_reason, last_error_code)
    SELECT name, 't', '{}', now(), 'refused', 'no_route' FROM unnest(ARRAY['mail', 'orders']) AS name;
    ${paused("mail", "dana", "new provider")} UPDATE outbox.destination SET paused_at = now()`);
  const ada = await visit(t, await shop.operatorUi().link());
  const waits = (where) => where.getByText(/Messages wait until the pause of mail ends. Paused by dana/);
  const [dialog, bar] = [ada.page.getByRole("dialog"), ada.page.locator(".result")];
  await ada.follows("Dead letters");
  await ada.presses("Redrive all dead letters of mail with no_route");
  await waits(dialog).waitFor();
  await ada.confirms("Redrive", "routed");
  await waits(bar).waitFor();
  await ada.inspects("redrive-paused");
  await ada.presses("Dismiss");

  await ada.presses("Re-route all dead letters of orders with no_route");
  await ada.sees("this matches 1 message");
  assert.equal(await waits(dialog).count(), 0);
  await ada.types("New destination", "mail");
  await waits(dialog).waitFor();
  await ada.confirms("Re-route", "moved");
  await waits(bar).waitFor();
  shop.sql("UPDATE outbox.destination SET paused_at = NULL, paused_by = NULL, pause_reason = NULL");
  await waits(bar).waitFor({ state: "detached" });
});

test("the audit tells a retry from the end of a pause, and a long reason breaks no date", async (t) => {
  const shop = outbox(t);
  shop.sql(`${paused("billing", "dana", "new queue")}
    INSERT INTO outbox.destination (name, failed_requests, last_error_code, breaker_opened_at, probe_at)
    VALUES ('orders', 5, 'NonExistentQueue', now(), now() + interval '1 hour')`);
  const ada = await visit(t, await shop.operatorUi().link());
  await ada.presses("Retry orders");
  await ada.confirms("Retry", `https://tickets.example/${"a".repeat(300)}`);
  await ada.follows("Destinations");
  await ada.presses("Resume billing");
  await ada.confirms("Resume", "ready");
  await ada.follows("Audit");
  await ada.sees("closed the breaker of: orders");
  assert.deepEqual(await ada.page.locator("td .badge").allTextContents(), ["resume", "retry"]);
  const nLines = (cell) => {
    const range = document.createRange();
    range.selectNodeContents(cell);
    return range.getClientRects().length;
  };
  assert.equal(await ada.page.locator('td[data-label="When"]').first().evaluate(nLines), 1);
  await ada.inspects("audit-retry");
});

test("an open dialog does not release a group that another message has held since", async (t) => {
  const shop = outbox(t);
  const dies = (id) => `UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused', holds_group = true WHERE id = ${id}`;
  const holders = () => shop.sql("SELECT id FROM outbox.message WHERE holds_group");
  shop.sql(`SELECT outbox.enqueue('orders', 't', '{}', 'ada') FROM generate_series(1, 3); ${dies(1)}`);
  const ada = await visit(t, await shop.operatorUi().link());
  await ada.opens("#/message?id=1");
  await ada.presses("Resume group ada");
  shop.sql(`UPDATE outbox.message SET holds_group = false; ${dies(2)}`);
  await ada.confirms("Resume", "the order is void");
  await ada.sees("The hold that you meant to end had already ended");
  assert.equal(holders(), "2");

  await ada.opens("#/message?id=2");
  await ada.sees("t #2 to");
  await ada.presses("Resume group ada");
  await ada.confirms("Resume", "void too");
  await ada.sees("Resumed group ada");
  assert.equal(holders(), "");
});
