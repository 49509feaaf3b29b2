// Prints the arguments for `npm install` that select the newest version of each library of the tests.

import { readFileSync } from "node:fs";

/** @type {{ devDependencies: Record<string, string> }} */
const { devDependencies: pinned } = JSON.parse(readFileSync(new URL("../test/package.json", import.meta.url), "utf8"));

/** @type {Record<string, string | undefined>} */
const EXCEPTIONS = {
  // The package supports these older major versions too.
  "@prisma/adapter-pg": "7",
  "@prisma/client": "7",
  prisma: "7",
  "postgres-3": "npm:postgres@3",
  // The tests rely on the behaviour of these versions.
  "kysely-0.28": pinned["kysely-0.28"],
  pnpm: pinned.pnpm,
};
/** The linter is not needed. npm installs the newest of nestjs-cls's packages that its adapter for TypeORM accepts. */
const LEFT_OUT = ["@biomejs/biome", "nestjs-cls", "@nestjs-cls/transactional"];

for (const name of Object.keys(pinned)) {
  if (!LEFT_OUT.includes(name)) console.log(`${name}@${EXCEPTIONS[name] ?? "latest"}`);
}
