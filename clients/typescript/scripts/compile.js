// Builds dist, as ES modules and as CommonJS. npm runs this before it packs, and when it installs from git.
// The SQL files become modules first, so that they survive bundlers.

import { execSync } from "node:child_process";
import { copyFileSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";

// Migrations up to this version need the steps that `outbox migrate` puts around them.
const OLDEST_VERSION = 15;

/** @param {string} path */
const read = (path) => readFileSync(path, "utf8");

/**
 * @param {string} name
 * @param {object} constants
 */
function writeModule(name, constants) {
  const lines = Object.entries(constants).map(([constant, value]) => `export const ${constant} = ${JSON.stringify(value)};\n`);
  mkdirSync("src/generated", { recursive: true });
  writeFileSync(`src/generated/${name}.ts`, lines.join(""));
}

const statements = readdirSync("src/sql").map((file) => {
  const sql = read(`src/sql/${file}`).replace(/^--.*/gm, "");
  return [file.replace(".sql", ""), sql.replace(/\s+/g, " ").trim()];
});
writeModule("statements", { STATEMENTS: Object.fromEntries(statements) });

const upgrades = readdirSync("../../sql/migrations")
  .map((file) => ({
    version: Number.parseInt(file.slice(1), 10),
    name: file.replace(/^V\d+__|\.sql$/g, ""),
    sql: read(`../../sql/migrations/${file}`),
  }))
  .filter(({ version }) => version > OLDEST_VERSION)
  .sort((a, b) => a.version - b.version);
writeModule("schema", {
  OLDEST_VERSION,
  SCHEMA_VERSION: upgrades.at(-1)?.version,
  SCRIPTS: { install: read("../../sql/schema.sql"), roles: read("../../sql/schema/roles.sql"), upgrades },
});

copyFileSync("../../LICENSE", "LICENSE");
rmSync("dist", { recursive: true, force: true });
// The script `check` checks the types. Doing that here would make every install from git download all the database libraries.
execSync("tsc --noCheck", { stdio: "inherit" });
execSync("tsc --noCheck --module commonjs --outDir dist/cjs", { stdio: "inherit" });
// tsc turns `await import` into a `require` in a callback. That is outside the `try`, so bundlers would insist on optional packages.
const DEFERRED_REQUIRE = /await Promise\.resolve\(\)\.then\(\(\) => __importStar\((require\("[^"]+"\))\)\)/g;
for (const file of ["dist/cjs/optional.js", "dist/cjs/adapters/typeorm-transactional.js"]) {
  writeFileSync(file, read(file).replace(DEFERRED_REQUIRE, "$1"));
}
writeFileSync("dist/cjs/package.json", '{ "type": "commonjs" }\n');
