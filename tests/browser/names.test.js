// A name reaches a command exactly as it is, and never looks like another name.

import assert from "node:assert/strict";
import { test } from "node:test";
import { outbox, visit } from "./stage.js";

/** Each group, and how the pages write it. */
const GROUPS = [
  ["c 9", "c 9"],
  ["c 9 ", '"c 9 "'],
  [" c 9", '" c 9"'],
  ["c 9\n", String.raw`"c 9\n"`],
  ["c \r\n9", String.raw`"c \r\n9"`],
  ["c  9", String.raw`"c \u00209"`],
  ["c\u00a09", String.raw`"c\u00a09"`],
  ["c 9\u200b", String.raw`"c 9\u200b"`],
  ['"c 9 "', String.raw`"\"c 9 \""`],
  ["\u00e9", "\u00e9"],
  ["e\u0301", String.raw`"e\u0301"`],
  [" ", '" "'],
  ["*", "*"],
  ["0", "0"],
  ["1e3", "1e3"],
  ["null", "null"],
  ['["c 9"]', '["c 9"]'],
  ["a+b&type=%20#", "a+b&type=%20#"],
];

async function shopWithGroups(t) {
  const shop = outbox(t);
  const rows = GROUPS.map(([group]) => `('orders', 't', '{}', convert_from('\\x${Buffer.from(group).toString("hex")}', 'UTF8'), now())`);
  shop.sql(`INSERT INTO outbox.message (destination, message_type, payload, message_group, dispatched_at) VALUES ${rows}`);
  const ada = await visit(t, await shop.ui().link());
  await ada.follows("Search");
  await ada.sees(`${GROUPS.length} messages found`);
  return { shop, ada };
}

/** The text of the dry run that the form sends. */
async function dryRunOf(user) {
  const request = user.page.waitForRequest((it) => it.postDataJSON()?.dry_run);
  await user.presses("Dry run");
  const { message_group } = (await request).postDataJSON();
  await user.presses("Cancel");
  return message_group;
}

test("every group looks different, and its links search for it and replay it", async (t) => {
  const { ada } = await shopWithGroups(t);
  const shown = await ada.page.locator('[data-label="Group"]').allInnerTexts();
  assert.deepEqual(
    shown.toReversed(),
    GROUPS.map(([, written]) => written),
  );

  for (const [n, [group, written]] of GROUPS.entries()) {
    await ada.opens(`#/message?id=${n + 1}`);
    await ada.follows(written);
    await ada.sees("1 message found");
    await ada.follows("Replay elsewhere, or from the archive");
    await ada.page.getByLabel("Same ids").check();
    assert.equal(await dryRunOf(ada), group);
  }
});

test("an erasure takes the group that was linked or typed, and not its trimmed twin", async (t) => {
  const { shop, ada } = await shopWithGroups(t);
  for (const id of [2, 4]) {
    await ada.opens(`#/message?id=${id}`);
    await ada.follows(GROUPS[id - 1][1]);
    await ada.follows("Erase this group");
    await ada.sees(`Exactly ${GROUPS[id - 1][1]}`);
    await ada.presses("Dry run");
    await ada.page.getByRole("dialog", { name: GROUPS[id - 1][1] }).waitFor();
    await ada.confirms("Erase", "request 7");
  }
  assert.equal(shop.sql("SELECT id FROM outbox.message WHERE erased_at IS NOT NULL ORDER BY id"), "2\n4");

  // What is typed replaces the link's line break.
  for (const typed of ["c 9", " c 9"]) {
    await ada.types("Exact value", typed);
    assert.equal(await dryRunOf(ada), typed);
  }
  await ada.inspects("exact-name");

  await ada.follows("Search");
  await ada.filters({ Group: " c 9" });
  await ada.presses("Search");
  await ada.sees("1 message found");
  await ada.sees("t #3");
});

test("a destination's spaces are shown and kept, and the name * can't pause all", async (t) => {
  const shop = outbox(t);
  shop.sql(`INSERT INTO outbox.message (destination, message_type, payload, dead_at, dead_reason, last_error_code)
    SELECT name, 't', '{}', now(), 'refused', 'no_route' FROM unnest(ARRAY['orders', 'orders ', '*']) AS name`);
  const ada = await visit(t, await shop.ui().link());
  await ada.follows("Destinations");
  await ada.types("Name", "ORDERS ");
  await ada.presses("Filter");
  await ada.follows('"orders "');
  await ada.page.getByRole("heading", { name: '"orders "', level: 1 }).waitFor();

  await ada.follows("Dead letters");
  await ada.page.getByRole("textbox", { name: "Destination" }).fill("orders ");
  await ada.presses("Filter");
  await ada.sees("1 message, 1 cause");
  await ada.presses('Discard all dead letters of "orders " with no_route');
  await ada.confirms("Discard", "misspelt");
  assert.equal(shop.sql("SELECT id FROM outbox.message ORDER BY id"), "1\n3");
  await ada.follows("Audit");
  await ada.sees('destination: "orders "');

  await ada.opens("#/destination?name=*");
  await ada.sees("List messages");
  assert.equal(await ada.page.getByRole("button", { name: /^Pause/ }).count(), 0);
});
