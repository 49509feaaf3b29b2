// Writes migrations for Prisma Migrate. They have the same names as those of `outbox migrate --print-sql --layout prisma`.

import { existsSync, mkdirSync, readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { SCHEMA_VERSION, SCRIPTS } from "../generated/schema.js";
import { render } from "../schema-name.js";
import { upgradesAfter } from "./upgrades.js";

/** Writes the migrations that the folder lacks, and returns their paths. */
export function writePrismaMigrations(folder: string, schema: string, fromVersion = 0): string[] {
  const names = existsSync(folder) ? readdirSync(folder) : [];
  if (names.includes("schema.prisma")) {
    throw new Error(`${folder} holds schema.prisma: pass the folder of the migrations, usually ${join(folder, "migrations")}`);
  }
  const suffix = schema === "outbox" ? "" : `_for_schema_${schema.replace(/[^\p{L}\p{N}]/gu, "_")}`;
  const installed = Math.max(fromVersion, ...names.map((name) => versionIn(name, suffix)));
  const migrations = installed === 0 ? [{ version: SCHEMA_VERSION, name: "install", sql: SCRIPTS.install }] : upgradesAfter(installed);

  // Prisma applies the migrations in the order of their names, which start with the time in UTC.
  const now = Number(new Date().toISOString().replace(/\D/g, "").slice(0, 14));
  const first = Math.max(now, ...names.map((name) => (Number.parseInt(name, 10) || 0) + 1));
  return migrations.map(({ version, name, sql }, index) => {
    const directory = join(folder, `${first + index}_outbox_v${version}_${name}${suffix}`);
    const path = join(directory, "migration.sql");
    mkdirSync(directory, { recursive: true });
    writeFileSync(path, render(sql, schema));
    return path;
  });
}

/** The version in the name of a migration for this schema, or else 0. */
function versionIn(name: string, suffix: string): number {
  const [, version, itsSuffix = ""] = /_outbox_v(\d+)_.*?(_for_schema_.*)?$/.exec(name) ?? [];
  return version && itsSuffix === suffix ? Number(version) : 0;
}
