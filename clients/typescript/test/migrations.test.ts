// The schema's SQL, compared with what the program `outbox` prints and accepts.

import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import createKnex from "knex";
import { installSql, SCHEMA_VERSION, upgradeSql } from "outbox-relay-client/migrations";
import { DataSource } from "typeorm";
import { cases, messageOf } from "./support/cases.js";
import { createDatabase } from "./support/database.js";
import { inCheckout, run } from "./support/environment.js";
import { libraries } from "./support/libraries.js";

const cli = (...args: string[]) => run("outbox-relay-client", args);
const printed = (args: string[], schema = "outbox") =>
  run("outbox", ["migrate", "--print-sql", ...args], { env: { OUTBOX_SCHEMA: schema } });

async function emptyDatabase(t: TestContext) {
  const database = await createDatabase({ isEmpty: true });
  t.after(() => database.drop());
  const assertUpToDate = () => run("outbox", ["migrate", "--check"], { env: { OUTBOX_DATABASE_URL: database.ownerUrl } });
  return { ...database, assertUpToDate };
}

test("the command prints the same SQL as the program outbox", async () => {
  for (const args of [[], ["--roles"], ["--from", `${SCHEMA_VERSION - 1}`]]) {
    for (const schema of ["outbox", 'My-"Schema $&']) assert.equal(await cli(...args, "--schema", schema), await printed(args, schema));
  }
});

test("a schema's name is rendered as in the shared cases", async () => {
  // The function is private, so the package's exports don't list it.
  const { render } = await import(new URL("schema-name.js", import.meta.resolve("outbox-relay-client")).href);
  for (const { schema, sql, rendered } of cases.schemas) assert.equal(render(sql, schema), rendered);
  for (const schema of ["", "x".repeat(64), "it's", "a\nb"]) assert.throws(() => installSql({ schema }), /is not allowed/);
});

test("the command refuses what it can't do", async () => {
  await assert.rejects(cli("--from", "8"), /use outbox migrate/);
  await assert.rejects(cli("--from", "999"), /upgrades from schema versions 15 to/);
  await assert.rejects(cli("--from", "x"), /--from takes/);
  await assert.rejects(cli("--roles", "--from", "15"), /can't be combined/);
});

test("the upgrades bring version 15 up to date", async (t) => {
  const database = await emptyDatabase(t);
  const files = readdirSync(inCheckout("sql/migrations"));
  for (let version = 1; version <= 15; version++) {
    await database.owner.query(
      readFileSync(inCheckout(`sql/migrations/${files.find((file) => file.startsWith(`V${version}__`))}`), "utf8"),
    );
  }
  await assert.rejects(database.assertUpToDate());
  for (const sql of upgradeSql(15)) await database.owner.query(sql);
  await database.assertUpToDate();
});

test("knex and TypeORM run the install as the guide says", async (t) => {
  const [first, second] = [await emptyDatabase(t), await emptyDatabase(t)];
  const knex = createKnex({ client: "pg", connection: first.ownerUrl });
  await knex.raw(installSql().replaceAll("?", "\\?")).finally(() => knex.destroy());
  const source = await new DataSource({ type: "postgres", url: second.ownerUrl }).initialize();
  await source.query(installSql()).finally(() => source.destroy());
  for (const database of [first, second]) await database.assertUpToDate();
});

test("every library enqueues into a schema with an odd name", async (t) => {
  const database = await emptyDatabase(t);
  const schema = 'My-"Schema $1 ?';
  await database.owner.query(installSql({ schema }));
  for (const [name, connect] of Object.entries(libraries)) {
    const library = await connect(database.ownerUrl, false);
    const outbox = library.createOutbox({ schema });
    await outbox.transaction((tx) => outbox.enqueue(tx, messageOf({ payload: name }))).finally(library.close);
  }
  const { rows } = await database.owner.query('SELECT payload FROM "My-""Schema $1 ?".message ORDER BY id');
  assert.deepEqual(
    rows.map((row) => row.payload),
    Object.keys(libraries),
  );
});

test("every library names the cure for a renamed schema", async (t) => {
  const database = await emptyDatabase(t);
  await database.owner.query(installSql());
  for (const step of ["ALTER SCHEMA outbox RENAME TO renamed", installSql()]) {
    await database.owner.query(step);
    for (const connect of Object.values(libraries)) {
      const library = await connect(database.ownerUrl, false);
      const outbox = library.createOutbox({ schema: "renamed" });
      const enqueued = outbox.transaction((tx) => outbox.enqueue(tx, messageOf())).finally(library.close);
      await assert.rejects(enqueued, { name: "SetupError", message: /renamed or copied.*outbox migrate/ });
    }
  }
});

test("--prisma writes only what the folder lacks, after its other migrations", async (t) => {
  const folder = mkdtempSync(join(tmpdir(), "outbox-migrations-"));
  t.after(() => rmSync(folder, { recursive: true }));
  mkdirSync(join(folder, `20990101000000_outbox_v${SCHEMA_VERSION - 1}_install`));
  assert.match(await cli("--prisma", folder), new RegExp(`^wrote .*/20990101000001_outbox_v${SCHEMA_VERSION}_\\w+/migration.sql\n$`));
  assert.match(await cli("--prisma", folder, "--schema", "other"), /20990101000002_outbox_v\d+_install_for_schema_other/);
  assert.equal(await cli("--prisma", folder), "up to date\n");
  assert.equal(await printed(["--into", folder, "--layout", "prisma"], "other"), "up to date\n");
});

test("--prisma refuses the folder of schema.prisma, and reports a folder that it creates", async (t) => {
  const folder = mkdtempSync(join(tmpdir(), "outbox-migrations-"));
  t.after(() => rmSync(folder, { recursive: true }));
  writeFileSync(join(folder, "schema.prisma"), "");
  await assert.rejects(cli("--prisma", folder), /holds schema.prisma: .*\/migrations/);
  assert.deepEqual(readdirSync(folder), ["schema.prisma"]);
  assert.match(await cli("--prisma", join(folder, "migration")), /^created the folder .*\/migration: .*\nwrote /);
});

test("--drizzle fills only the newest migration, and only an empty one for the outbox", async (t) => {
  const folder = mkdtempSync(join(tmpdir(), "outbox-migrations-"));
  t.after(() => rmSync(folder, { recursive: true }));
  // The layout of drizzle-kit 1.0. The guide's test covers the older one.
  const generate = (name: string) => {
    mkdirSync(join(folder, name));
    writeFileSync(join(folder, name, "migration.sql"), "-- A custom migration\r\n");
  };
  await assert.rejects(cli("--drizzle", folder), /has no migrations/);
  generate("20990101000000_outbox");
  generate("20990102000000_users");
  await assert.rejects(cli("--drizzle", folder), /_users.* is not an empty one for the outbox/);
  generate("20990103000000_outbox");
  assert.match(await cli("--drizzle", folder), /^wrote .*20990103000000_outbox/);
  await assert.rejects(cli("--drizzle", folder, "--from", "15"), /is not an empty one/);
  assert.equal(readFileSync(join(folder, "20990103000000_outbox/migration.sql"), "utf8"), installSql());
});
