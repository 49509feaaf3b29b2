// Runs the code of the guides, straight from their pages. A block that starts with "// PATH" is a file, and an sh block has commands.

import assert from "node:assert/strict";
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { type TestContext, test } from "node:test";
import { createQueue } from "./support/aws.js";
import { createDatabase } from "./support/database.js";
import { inCheckout, run } from "./support/environment.js";

/** The commands that can't run as written, and what runs in their place. install.test.ts covers the installs. */
const SUBSTITUTES: [RegExp, string][] = [
  [/^npm (config|install) /, "true"],
  [/^npx prisma migrate deploy$/, "node ../../dist/support/apply.js prisma/migrations/*_outbox_*/migration.sql"],
];

const TSCONFIG = { compilerOptions: { strict: true, module: "nodenext", types: ["node"], skipLibCheck: true, noEmit: true } };

interface Project {
  files?: Record<string, string>;
  /** Commands to run before the page's own, and after them. */
  before?: string[];
  after?: string[];
}

/** Follows a page in a new folder, which finds the tests' packages above it. `ownTables` stands for the service's earlier migrations. */
async function follow(t: TestContext, page: string, ownTables: string, { files: ownFiles, before = [], after = ["tsc"] }: Project = {}) {
  const database = await createDatabase({ isEmpty: true });
  t.after(() => database.drop());
  await database.owner.query(ownTables);
  const wakes = await createQueue(t);

  const cwd = inCheckout(`clients/typescript/test/guides/${page}`);
  rmSync(cwd, { recursive: true, force: true });
  const blocks = [...readFileSync(inCheckout(`docs/libraries/${page}.md`), "utf8").matchAll(/^```(\w+)\n(.*?)^```$/gms)];
  const files: Record<string, string> = { "tsconfig.json": JSON.stringify(TSCONFIG), ...ownFiles };
  const commands: string[] = [];
  for (const [, language, code = ""] of blocks) {
    if (language === "sh") commands.push(...code.trim().split("\n"));
    else files[/^\/\/ (\S+)\n/.exec(code)?.[1] ?? assert.fail(`this block names no file:\n${code}`)] = code;
  }
  for (const [path, code] of Object.entries(files)) {
    mkdirSync(dirname(join(cwd, path)), { recursive: true });
    writeFileSync(join(cwd, path), code);
  }

  // With NODE_TEST_CONTEXT set, the guide's own test run would skip its files.
  const script = commands.map((command) => SUBSTITUTES.find(([pattern]) => pattern.test(command))?.[1] ?? command);
  const output = await run("bash", ["-euc", ["unset NODE_TEST_CONTEXT", ...before, ...script, ...after].join("\n")], {
    cwd,
    env: { DATABASE_URL: database.ownerUrl, OUTBOX_WAKE_QUEUE_URL: wakes.url },
  });
  assert.match(output, /pass [1-9]/);
  return { files, wakes, cwd, database };
}

test("the guide for Prisma works, in at most 15 lines of the service's own", async (t) => {
  const sample = ["prisma/schema.prisma", "prisma.config.ts", "src/db.ts"];
  const table = 'CREATE TABLE "Order" (id serial PRIMARY KEY, customer text NOT NULL)';
  const { files, wakes, cwd, database } = await follow(t, "prisma", table, {
    files: Object.fromEntries(sample.map((path) => [path, readFileSync(inCheckout(`examples/guides/prisma/${path}`), "utf8")])),
  });
  const lines = `${files["src/orders.ts"]}${files["src/orders.test.ts"]}`.split("\n").filter((line) => line && !line.startsWith("//"));
  assert(lines.length <= 15, `${lines.length} lines`);

  // The guide's test is forced to exit, which doesn't wait for the wake. A service ends normally.
  const service =
    'import { prisma } from "./db.js"; import { placeOrder } from "./orders.js"; await placeOrder("a"); await prisma.$disconnect();';
  writeFileSync(join(cwd, "src/service.ts"), service);
  await run("tsx", ["src/service.ts"], { cwd, env: { DATABASE_URL: database.ownerUrl, OUTBOX_WAKE_QUEUE_URL: wakes.url } });
  assert.equal((await wakes.receive())[0]?.Body, "wake");

  for (const readme of ["README.md", "clients/typescript/README.md"]) {
    await t.test(`the example of ${readme} sends its order`, async () => {
      const examples = [...readFileSync(inCheckout(readme), "utf8").matchAll(/^```ts\n(.*?)^```$/gms)].map(([, code]) => code ?? "");
      assert.equal(examples.length, 1);
      const setUp = 'import { prisma } from "./db.js"; const customer = "Ada";';
      const outbox = examples[0]?.includes("createOutbox") ? "" : 'import { outbox } from "./orders.js";';
      writeFileSync(join(cwd, "src/readme.ts"), `${setUp}${outbox}\n${examples[0]}await prisma.$disconnect();`);
      await database.owner.query('DELETE FROM outbox.message; TRUNCATE "Order" RESTART IDENTITY');
      await run("tsx", ["src/readme.ts"], { cwd, env: { DATABASE_URL: database.ownerUrl } });
      assert.deepEqual((await database.owner.query("SELECT payload FROM outbox.message")).rows, [{ payload: '{"id":1,"customer":"Ada"}' }]);
    });
  }
});

test("the guide for TypeScript works with Drizzle, after an earlier migration", async (t) => {
  const config = 'export default { dialect: "postgresql", schema: "src/orders.ts", dbCredentials: { url: process.env.DATABASE_URL } };';
  const { wakes } = await follow(t, "typescript", "CREATE TABLE receipts (order_id uuid)", {
    files: { "drizzle.config.ts": config },
    before: ["drizzle-kit generate --name orders", "drizzle-kit migrate"],
  });
  assert.equal((await wakes.receive())[0]?.Body, "wake");
});

test("the guide for NestJS works with both @Transactional packages", async (t) => {
  const folder = inCheckout("clients/typescript/test/nestjs");
  const files = Object.fromEntries(readdirSync(folder).map((name) => [`src/${name}`, readFileSync(join(folder, name), "utf8")]));
  const { wakes } = await follow(t, "nestjs", "CREATE TABLE orders (id serial PRIMARY KEY, customer text NOT NULL)", {
    files: { ...files, "package.json": '{ "type": "commonjs" }' },
    after: ["tsc --noEmit false --experimentalDecorators --emitDecoratorMetadata", "node --test src/app.test.js"],
  });
  assert.equal((await wakes.receive())[0]?.Body, "wake");
});
