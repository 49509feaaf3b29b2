// Payloads are easy to read, and never altered.

import assert from "node:assert/strict";
import { test } from "node:test";
import { outbox, visit } from "./stage.js";

const EXACT = String.raw`{"id":9007199254740993,"total":1.10,"id":1E400, "2":"\u00e9 \"a\":{,}\\","1":[ ],"lines":[{"ok":true},null,{}]}`;
const FORMATTED = String.raw`{
  "id": 9007199254740993,
  "total": 1.10,
  "id": 1E400,
  "2": "\u00e9 \"a\":{,}\\",
  "1": [],
  "lines": [
    {
      "ok": true
    },
    null,
    {}
  ]
}`;
const DEEP = "[".repeat(100_000) + "]".repeat(100_000);
const LARGE = JSON.stringify({ text: '"\n'.repeat(200_000) });
const NOT_JSON = "\n {'a': 1}\t";

test("a payload is formatted without changing a value, and copied as it is", async (t) => {
  const shop = outbox(t);
  const values = [EXACT, NOT_JSON, DEEP, LARGE].map(
    (payload) => `('orders', 't', $$${payload}$$, '{"tenant": "acme", "n": 9007199254740993}')`,
  );
  shop.sql(`INSERT INTO outbox.message (destination, message_type, payload, headers) VALUES ${values}`);
  const link = await shop.ui().link();
  const ada = await visit(t, link);
  await ada.sees("Latest runs");
  const shown = () => ada.page.locator("pre").textContent();
  const open = async (id) => {
    await ada.page.goto(new URL(`#/message?id=${id}`, link).href);
    await ada.sees(`t #${id} to`);
    await ada.presses("Show payload");
  };

  await open(1);
  assert.equal(await shown(), FORMATTED);
  assert.equal(await ada.copies("the payload"), EXACT);
  await ada.sees(/^n9007199254740993tenantacme$/);
  await ada.inspects("payload");
  await ada.page.getByLabel("Formatted").uncheck();
  assert.equal(await shown(), EXACT);

  await open(2);
  assert.equal(await shown(), NOT_JSON);
  assert.equal(await ada.copies("the payload"), NOT_JSON);

  for (const [id, payload] of [
    [3, DEEP],
    [4, LARGE],
  ]) {
    await open(id);
    await ada.sees("Only the first 262,144 characters are shown");
    assert.ok(payload.startsWith((await shown()).replace(/\s/g, "")));
    assert.ok((await ada.copies("the payload")) === payload);
  }
});
