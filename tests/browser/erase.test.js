// Erasure: what it selects, what it reports, and how it is finished.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { randomUUID } from "node:crypto";
import { test } from "node:test";
import { gunzipSync } from "node:zlib";
import { outbox, visit } from "./stage.js";

const { AWS_ACCESS_KEY_ID, AWS_ENDPOINT_URL, PROGRAMS } = process.env;

/** Two messages for each of two customers, sent a month ago. */
const SENT = `
  INSERT INTO outbox.message (destination, message_type, payload, message_group, created_at, dispatched_at)
  SELECT 'orders', type, name, name, now() - interval '30 days', now() - interval '30 days'
  FROM unnest(ARRAY['lovelace', 'babbage']) AS name, unnest(ARRAY['placed', 'paid']) AS type ORDER BY name DESC, type DESC;`;

async function versionedBucket(t) {
  const name = `erase-${randomUUID()}`;
  async function s3(method, path, body) {
    // The mock checks no signature, but takes a request without one for a stranger's.
    const authorization = `AWS4-HMAC-SHA256 Credential=${AWS_ACCESS_KEY_ID}/20260101/us-east-1/s3/aws4_request, SignedHeaders=host, Signature=0`;
    const response = await fetch(`${AWS_ENDPOINT_URL}/${name}${path}`, { method, body, headers: { authorization, connection: "close" } });
    assert.ok(response.ok, `${method} ${path}: ${response.status}`);
    return Buffer.from(await response.arrayBuffer());
  }
  async function paths() {
    const entries = String(await s3("GET", "?versions")).match(/<Version>.*?<\/Version>/gs) ?? [];
    return entries.map((it) => `/${it.match(/<Key>(.*?)</)[1]}?versionId=${encodeURIComponent(it.match(/<VersionId>(.*?)</)[1])}`);
  }
  await s3("PUT", "");
  await s3("PUT", "?versioning", Buffer.from("<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"));
  t.after(async () => {
    for (const path of await paths()) await s3("DELETE", path);
    await s3("DELETE", "");
  });
  const texts = async () => Promise.all((await paths()).map(async (path) => String(gunzipSync(await s3("GET", path)))));
  return { url: `s3://${name}/shop`, texts };
}

async function erasePage(t, shop) {
  const ada = await visit(t, await shop.ui().link());
  await ada.follows("Erase");
  return ada;
}

test("an erasure in a versioned bucket is finished by naming the archive, and leaves no old version", async (t) => {
  const [shop, bucket] = [outbox(t), await versionedBucket(t)];
  shop.sql(SENT);
  execFileSync(`${PROGRAMS}/outbox`, ["purge"], { env: { ...shop.env, OUTBOX_ARCHIVE: bucket.url, OUTBOX_RETENTION_HOURS: "1" } });
  shop.sql("UPDATE outbox.place SET stamp = 'before a restart'");
  const ada = await erasePage(t, shop);
  await ada.types("Exact value", "lovelace");
  await ada.presses("Dry run");
  await ada.confirms("Erase", "request 1");
  await ada.sees(`add --archive ${bucket.url}`);
  assert.match((await bucket.texts()).join(), /lovelace/);

  await ada.page.getByLabel("Archive (--archive)", { exact: true }).fill(bucket.url);
  await ada.inspects("erase-unfinished");
  await ada.presses("Dry run");
  await ada.confirms("Erase", "request 1");
  await ada.sees("Erased 2 archived messages.");
  await ada.sees("Removed 2 archived messages");
  assert.equal(await ada.page.getByText("The erasure is not complete").count(), 0);
  const texts = await bucket.texts();
  assert.deepEqual([texts.length, /lovelace/.test(texts[0]), /babbage/.test(texts[0])], [1, false, true]);
});

test("a mistyped group is no success, and a mistyped destination is refused", async (t) => {
  const shop = outbox(t);
  shop.sql(SENT);
  const ada = await erasePage(t, shop);
  await ada.types("Exact value", "Lovelace");
  await ada.presses("Dry run");
  await ada.confirms("Erase", "request 2");
  await ada.sees("Nothing matched");
  assert.equal(await ada.page.locator(".result .good").count(), 0);

  await ada.types("Only this destination", "ordrs");
  await ada.presses("Dry run");
  await ada.sees(/has the destination "ordrs"/);
  assert.ok(await ada.page.getByRole("button", { name: "Erase", exact: true }).isDisabled());
});

test("the report of an erasure by type stays while its leftovers are opened, and leads back to it", async (t) => {
  const shop = outbox(t);
  shop.sql(`${SENT} SELECT outbox.enqueue('orders', 'placed', 'waits') FROM generate_series(1, 2)`);
  const ada = await erasePage(t, shop);
  await ada.page.getByLabel("Type", { exact: true }).fill("placed");
  await ada.types("Enqueued since", "40days");
  await ada.presses("Dry run");
  await ada.confirms("Erase", "bad release");
  await ada.sees("Erased 2 messages. The erasure is not complete.");
  for (const id of [5, 6]) {
    await ada.follows(`#${id}`);
    await ada.sees(`placed #${id} to orders`);
  }

  shop.sql("UPDATE outbox.message SET dispatched_at = now() WHERE id > 4");
  await ada.follows("Finish this erasure");
  assert.match(await ada.page.getByLabel("Enqueued since").inputValue(), /^\d{4}-/);
  await ada.presses("Dry run");
  await ada.confirms("Erase", "bad release");
  await ada.sees("Erased earlier: 2 messages");
  assert.equal(shop.sql("SELECT string_agg(DISTINCT message_type, ' ') FROM outbox.message WHERE payload <> ''"), "paid");
  assert.equal(shop.sql("SELECT count(*) FROM outbox.audit WHERE selection ? 'unfinished'"), "0");
});

test("a message's page erases only that message", async (t) => {
  const shop = outbox(t);
  shop.sql(SENT);
  const ada = await erasePage(t, shop);
  await ada.page.goto(new URL("#/message?id=2", ada.page.url()).href);
  await ada.follows("Erase this message");
  await ada.presses("Dry run");
  await ada.confirms("Erase", "a leaked card");
  await ada.sees("Erased 1 message.");
  assert.equal(shop.sql("SELECT id FROM outbox.message WHERE payload = ''"), "2");
});

test("a replay that reaches into the archive is refused without it, but one message is sent again without advice", async (t) => {
  const [shop, bucket] = [outbox(t), await versionedBucket(t)];
  shop.sql(`${SENT} INSERT INTO outbox.message (destination, message_type, payload, dispatched_at) VALUES ('orders', 't', '{}', now())`);
  execFileSync(`${PROGRAMS}/outbox`, ["purge"], { env: { ...shop.env, OUTBOX_ARCHIVE: bucket.url, OUTBOX_RETENTION_HOURS: "1" } });
  const ada = await visit(t, await shop.ui().link());
  const dialog = ada.page.getByRole("dialog");
  await ada.opens("#/message?id=5");
  await ada.presses("Send again");
  await ada.sees("this matches 1 message");
  assert.doesNotMatch(await dialog.textContent(), /archive/);

  await ada.opens("#/replays?destination=orders&sent_since=40d");
  await ada.page.getByLabel("Same ids").check();
  await ada.presses("Dry run");
  await dialog.getByRole("alert").getByText(bucket.url).waitFor();
  assert.ok(await dialog.getByRole("button", { name: "Replay" }).isDisabled());
  await ada.inspects("replay-refused");
  await ada.presses("Cancel");
  await ada.types("Archive (--archive)", bucket.url);
  await ada.presses("Dry run");
  await ada.sees("this matches 5 messages");
  await ada.confirms("Replay", "lost queue");
  await ada.sees("has queued 5 messages");
  await ada.opens("#/message?id=5");
  await ada.sees(/^A replay by/);
});
