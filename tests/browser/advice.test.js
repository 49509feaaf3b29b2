// Advice that was written for a terminal, as the pages show it.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";
import { outbox, visit } from "./stage.js";

const GROUPS = ["a`b`. it's: outbox  discard --all `<i>", "tab\t`x\\'`: outbox status"];

test("a message's page shows its problem, and a copied command is exact whatever the group's name has", async (t) => {
  const shop = outbox(t);
  for (const [n, group] of GROUPS.entries()) {
    shop.sql(`
      INSERT INTO outbox.message (destination, message_type, payload, message_group, created_at)
      SELECT 'd${n}', 't', '{}', $g$${group}$g$, now() - interval '1 hour' FROM generate_series(1, 32)`);
  }
  shop.sql(`UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused', holds_group = true WHERE id IN (1, 33)`);
  const link = await shop.ui().link();
  const ada = await visit(t, link);
  await ada.sees("Latest runs");

  for (const id of [1, 33]) {
    await ada.page.goto(new URL(`#/message?id=${id}`, link).href);
    await ada.sees(`t #${id} to`);
    const problem = ada.page.getByRole("list", { name: "Problems" });
    await problem.getByText("31 waiting").waitFor();
    const [resume, ...others] = await problem.locator("code").allTextContents();
    assert.deepEqual(others, []);
    await problem.getByRole("button").last().click();
    await ada.sees("Copied");
    assert.equal(await ada.page.evaluate("navigator.clipboard.readText()"), resume);
    await ada.inspects("held-group");
    execFileSync("bash", ["-c", resume], { env: { ...shop.env, PATH: `${process.env.PROGRAMS}:${process.env.PATH}` } });
  }
  assert.equal(shop.sql("SELECT count(*), count(*) FILTER (WHERE holds_group) FROM outbox.message"), "64|0");
});

test("a failing message says since when, and backticks in its advice become code", async (t) => {
  const shop = outbox(t);
  shop.sql(`
    INSERT INTO outbox.message (destination, message_type, payload, created_at, first_failed_at, available_at, claimed_by, last_error_code)
    VALUES ('orders', 't', '{}', now() - interval '5 hours', now() - interval '3 hours', now() + interval '1 hour', 'relay', 'InternalError')`);
  const link = await shop.ui().link();
  const ada = await visit(t, link, 390);
  const command = "outbox list --group 'a`b'\\''. `'";
  const problem = {
    code: "retrying",
    severity: "warning",
    title: "Failing",
    text: "group `x`",
    message_id: 1,
    next: `set \`on_dead\`, and run \`${command}\` once`,
  };
  await ada.page.route("**/command", async (route) => {
    if (route.request().postDataJSON().command !== "status") return route.fallback();
    await route.fulfill({ json: { ...(await (await route.fetch()).json()), healthy: false, problems: [problem] } });
  });
  await ada.sees("group `x`");
  await ada.follows("Open message");
  for (const text of [/Failing since.* UTC \(3 h ago\)/, "its failures used up no attempt"]) await ada.sees(text);
  assert.deepEqual(await ada.page.locator(".advice code").allTextContents(), ["on_dead", command]);
  assert.equal(await ada.copies("the command"), command);
  await ada.inspects("failing");
  await ada.page.unrouteAll({ behavior: "ignoreErrors" });
});

test("a message's page gives its advice once, in one form of times and counts, and a copy moves no button", async (t) => {
  const shop = outbox(t);
  shop.sql(`
    INSERT INTO outbox.message (destination, message_type, payload, created_at)
    SELECT CASE n WHEN 1 THEN 'emails' WHEN 2 THEN 'orders' ELSE 'search' END, 't', '{}', now() - interval '1 hour'
    FROM generate_series(1, 1502) AS n;
    UPDATE outbox.message SET dead_at = now(), dead_reason = 'defect', last_error_code = 'too_large' WHERE id <> 2;
    UPDATE outbox.message SET first_failed_at = created_at, available_at = now() + interval '1 hour', last_error_code = 'AccessDenied' WHERE id = 2`);
  const link = await shop.ui().link();
  const ada = await visit(t, link, 390);
  const { page } = ada;
  await ada.sees(/^1,500 dead$/);

  for (const id of [1, 2]) {
    await page.goto(new URL(`#/message?id=${id}`, link).href);
    await ada.sees(`t #${id} to`);
    const cure = page.locator('dt:text-is("What to do") + dd');
    const text = await page.getByRole("main").innerText();
    assert.equal(text.split((await cure.innerText()).slice(1, 40)).length, 2, text);
    assert.doesNotMatch(text, /outbox show|\dT\d\d:/);
    assert.ok((await cure.boundingBox()).width > 300);
  }
  await ada.sees(/Its next attempt, at [\d-]+ [\d:.]+ UTC/);
  await ada.inspects("advice-once");

  const problem = { code: "other", severity: "warning", title: "Two commands", text: "", next: "run `outbox ui` or `outbox tail`" };
  await page.route("**/command", async (route) => {
    if (route.request().postDataJSON().command !== "status") return route.fallback();
    await route.fulfill({ json: { ...(await (await route.fetch()).json()), problems: [problem] } });
  });
  await ada.follows("Overview");
  await ada.sees("Two commands");
  const [first, second] = await page.getByRole("button", { name: "Copy the command" }).all();
  const before = await second.boundingBox();
  await first.click();
  await ada.sees("Copied");
  assert.deepEqual(await second.boundingBox(), before);
  await ada.inspects("copied");
  await second.click();
  await second.locator("..").getByText("Copied").waitFor();
  assert.equal(await page.evaluate("navigator.clipboard.readText()"), "outbox tail");
  await page.unrouteAll({ behavior: "ignoreErrors" });
});
