// The console with many outboxes.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";
import { outbox, start, visit } from "./stage.js";

function tenants(t) {
  const shop = outbox(t);
  const env = { ...shop.env, OUTBOX_SOURCES: "SELECT * FROM public.tenant" };
  shop.sql("CREATE TABLE tenant (name text, schema text, database text); INSERT INTO tenant VALUES ('acme', 'acme'), ('globex', 'globex')");
  execFileSync(`${process.env.PROGRAMS}/outbox`, ["migrate"], { env });
  shop.sql(`INSERT INTO globex.message (destination, message_type, payload, dead_at, dead_reason, last_error_code)
            VALUES ('orders', 't', '{}', now(), 'refused', 'timeout')`);
  return { ...shop, env, ui: (...options) => start(t, "outbox", ["ui", "--port", "0", ...options], env) };
}

for (const width of [1280, 390]) {
  test(`the worst source is listed first, and its pages and dialogs name it, at ${width} pixels`, async (t) => {
    const shop = tenants(t);
    shop.sql("INSERT INTO tenant VALUES ('new', 'new'), ('newer', 'newer')");
    shop.sql("INSERT INTO acme.destination (name, paused_at, paused_by, pause_reason) VALUES ('*', now(), 'ada', 'unpaid')");
    const ada = await visit(t, await shop.ui().link(), width);
    await ada.sees(/Checked \d+ s ago/);
    assert.deepEqual([...new Set(await ada.page.locator("td a").allTextContents())], ["new", "newer", "globex", "acme"]);
    await ada.page.getByRole("row", { name: /2 sources.*newer.*failed/ }).waitFor();
    await ada.page.getByRole("row", { name: /acme.*paused/ }).waitFor();
    await ada.sees("outbox --source new migrate");
    await ada.inspects("sources");

    await ada.follows("globex");
    await ada.follows("Dead letters");
    await ada.sees("1 message, 1 cause");
    await ada.page.getByRole("region", { name: "Source", exact: true }).getByText("globex").waitFor();
    await ada.inspects("source");
    await ada.page
      .getByRole("button", { name: /^Discard/ })
      .first()
      .click();
    await ada.page.getByRole("dialog", { name: /in the source globex/ }).waitFor();
    await ada.inspects("source-dialog");
    await ada.confirms("Discard", "void");
    assert.equal(shop.sql("SELECT count(*) FROM globex.message"), "0");
    assert.equal(shop.sql("SELECT count(*) FROM outbox.audit"), "0");
    await ada.follows("All sources");
    await ada.sees("4 sources:");
  });
}

test("thousands of sources are grouped and searched from memory, and an empty list is a problem", async (t) => {
  const shop = tenants(t);
  shop.sql("INSERT INTO tenant SELECT 'gone-' || n, 's' || n, 'no_such_database' FROM generate_series(1, 3000) AS n");
  const ada = await visit(t, await shop.ui().link());
  await ada.sees(/Checked \d+ s ago/);
  await ada.sees("and 2,980 more");
  shop.sql("ALTER SCHEMA globex RENAME TO gone");
  await ada.types("Find a source", "GLOB");
  await ada.sees("1 message");
  await ada.presses("Check again");
  await ada.sees("outbox --source globex migrate");

  await ada.types("Find a source", "gone-3000");
  await ada.follows("gone-3000");
  await ada.page.getByRole("banner").getByText("/no_such_database").waitFor();
  shop.sql("DELETE FROM tenant");
  await ada.follows("All sources");
  await ada.presses("Check again");
  await ada.page.getByRole("alert").getByText("The list of sources is empty").waitFor();
});

test("the list shows a repair at once, and calls no source healthy that it could not check", async (t) => {
  const shop = tenants(t);
  const ada = await visit(t, await shop.ui().link());
  await ada.sees("1 healthy, 1 with problems");
  await ada.follows("globex");
  await ada.sees("1 problem");
  shop.sql("UPDATE globex.message SET dead_at = NULL, dead_reason = NULL, dispatched_at = now()");
  await ada.sees("All is well");
  await ada.follows("All sources");
  assert.match(await ada.page.locator("p", { hasText: "2 sources:" }).textContent(), /2 healthy/);

  shop.sql("ALTER TABLE tenant RENAME TO gone");
  await ada.presses("Check again");
  for (const text of ["0 healthy, 0 with problems, 0 failed, 2 not checked", "The check failed"]) await ada.sees(text);
  assert.equal(await ada.page.getByText("healthy", { exact: true }).count(), 0);
});

test("a reader's login is offered no change in a source", async (t) => {
  const shop = tenants(t);
  const url = new URL(shop.env.OUTBOX_DATABASE_URL);
  const name = url.pathname.slice(1);
  shop.sql(`CREATE ROLE ${name} LOGIN PASSWORD 'reader';
    GRANT USAGE ON SCHEMA globex TO ${name};
    GRANT SELECT ON ALL TABLES IN SCHEMA globex, public TO ${name};
    GRANT EXECUTE ON FUNCTION globex.bounds, globex.group_heads, globex.read_bookmark, globex.unpack_bounds,
        globex.widen_bounds, globex.unfinished_ids, globex.next_ids, globex.oldest_transaction TO ${name}`);
  t.after(() => execFileSync("psql", [process.env.DATABASE_URL, "-Xqc", `DROP ROLE ${name}`]));
  const env = { ...shop.env, OUTBOX_DATABASE_URL: Object.assign(url, { username: name, password: "reader" }).href };
  const reader = await visit(t, await start(t, "outbox", ["ui", "--port", "0"], env).link());
  await reader.follows("globex");
  await reader.follows("Dead letters");
  await reader.sees("1 message, 1 cause");
  assert.deepEqual(await reader.page.getByRole("button", { name: /^(Redrive|Re-route|Discard)/ }).allTextContents(), []);
  await reader.page.getByRole("banner").getByText("read-only").waitFor();
});

test("a console that was started for one source serves no other", async (t) => {
  const link = await tenants(t).ui("--source", "acme").link();
  const ada = await visit(t, link);
  await ada.sees("Source acme");
  await ada.page.goto(`${new URL(link).origin}/?source=globex`);
  await ada.sees("started with --source acme");
});

test("Back from a source keeps the search in the list of sources", async (t) => {
  const ada = await visit(t, await tenants(t).ui().link());
  await ada.types("Find a source", "glob");
  await ada.follows("globex");
  await ada.sees("All sources");
  await ada.page.goBack();
  await ada.sees("1 message");
  assert.equal(await ada.page.getByLabel("Find a source").inputValue(), "glob");
});
