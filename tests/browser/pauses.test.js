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
  await ada.inspects("resume");
  await ada.presses("Cancel");

  await ada.presses("Resume all destinations");
  await ada.sees("The pause of billing stays");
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
