// Fills the empty migration that `drizzle-kit generate --custom` has made. Only drizzle-kit can name it and record it.

import { existsSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";

const ADVICE = "first run drizzle-kit generate --custom --name outbox";

/** Returns the migration's path. */
export function fillDrizzleMigration(folder: string, sql: string): string {
  const name = newestMigration(folder);
  if (name === undefined) throw new Error(`${folder} has no migrations of Drizzle: pass the folder "out" of its config, and ${ADVICE}`);
  const path = join(folder, name);
  const contents = readFileSync(path, "utf8");
  const isEmpty = contents.replace(/--.*/g, "").trim() === "";
  if (contents !== sql && !(isEmpty && name.includes("outbox"))) {
    throw new Error(`the newest migration, ${path}, is not an empty one for the outbox: ${ADVICE}`);
  }
  writeFileSync(path, sql);
  return path;
}

/** Before version 1.0, drizzle-kit lists the migrations in a journal. Since then, each has a folder whose name starts with the time. */
function newestMigration(folder: string): string | undefined {
  const journal = join(folder, "meta", "_journal.json");
  if (existsSync(journal)) {
    const { entries = [] }: { entries?: { tag: string }[] } = JSON.parse(readFileSync(journal, "utf8").trim());
    return entries.map(({ tag }) => `${tag}.sql`).at(-1);
  }
  const names = existsSync(folder) ? readdirSync(folder).sort() : [];
  return names.map((name) => join(name, "migration.sql")).findLast((name) => existsSync(join(folder, name)));
}
