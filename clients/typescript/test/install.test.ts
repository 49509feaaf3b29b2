// Installs the package outside the checkout, as a user would, and delivers a message there.

import assert from "node:assert/strict";
import { cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, type TestContext, test } from "node:test";
import { createQueue } from "./support/aws.js";
import { createDatabase } from "./support/database.js";
import { inCheckout, run } from "./support/environment.js";

const work = mkdtempSync(join(tmpdir(), "outbox-install-"));
after(() => rmSync(work, { recursive: true }));

// tsc turns this into an ES module as app.mts, and into CommonJS as app.cts.
const APP = `
import { messageIdFor } from "outbox-relay-client";
import { installSql } from "outbox-relay-client/migrations";
import { createOutbox } from "outbox-relay-client/pg";
import { Relay } from "outbox-relay-client/testing";
import { Pool } from "pg";

const [databaseUrl, endpointUrl, queueUrl, payload] = process.argv.slice(2);

async function main(): Promise<void> {
  const pool = new Pool({ connectionString: databaseUrl });
  await pool.query(installSql());
  // The SDK is not installed, which may cost only the wake.
  const outbox = createOutbox(pool, { wakeQueueUrl: queueUrl, logger: { warn: console.log } });
  const message = { destination: "orders", messageType: "t", messageId: messageIdFor("t", payload), payload };
  await outbox.transaction((tx) => outbox.enqueue(tx, message));
  await new Relay({ databaseUrl, endpointUrl, destinations: { orders: queueUrl } }).drain();
  await pool.end();
}
main();
`;

// npm 12 refuses git URLs unless the project allows them.
const NPM = { 11: "npm@11.19.1", 12: "npm@12.2.3" };
const BUN = "bun@1.5.0";

function npx(cwd: string, ...args: string[]): Promise<string> {
  return run("npx", ["--yes", "--prefer-offline", ...args], { cwd });
}

function npm(version: string, cwd: string, ...args: string[]): Promise<string> {
  return npx(cwd, version, ...args, "--prefer-offline", "--no-audit", "--no-fund");
}

const OTHER_PACKAGES = ["pg@8.23.1", "@types/pg@8.23.1", "@types/node@26.6.13"];

function createProject(name: string): string {
  const project = join(work, name);
  mkdirSync(project);
  writeFileSync(join(project, "package.json"), "{}");
  return project;
}

async function assertDelivers(t: TestContext, cwd: string): Promise<void> {
  const queue = await createQueue(t);
  const database = await createDatabase({ isEmpty: true });
  t.after(() => database.drop());
  for (const file of ["app.mts", "app.cts"]) writeFileSync(join(cwd, file), APP);
  await run("tsc", ["--strict", "--module", "node16", "--types", "node", "app.mts", "app.cts"], { cwd });
  const bundling = ["mjs=app.mjs", "cjs=app.cjs", "--bundle", "--platform=node", "--outdir=bundled"];
  await run("esbuild", bundling, { cwd });
  for (const file of ["app.mjs", "app.cjs", "bundled/mjs.js", "bundled/cjs.js"]) {
    const args = [database.ownerUrl, new URL(queue.url).origin, queue.url, file];
    // The flag keeps CommonJS from loading the ES modules, as in Jest.
    const output = await run("node", ["--no-experimental-require-module", file, ...args], { cwd });
    assert.equal(output, "outbox: could not wake the relay: install @aws-sdk/client-sqs\n");
    assert.deepEqual(
      (await queue.receive()).map((message) => message.Body),
      [file],
    );
  }
}

const INSTALLS: Record<string, (cwd: string, packages: string[]) => Promise<unknown>> = {
  "npm 11": (cwd, packages) => npm(NPM[11], cwd, "install", ...packages),
  pnpm: (cwd, packages) => run("pnpm", ["add", "--prefer-offline", "--config.strict-dep-builds=true", ...packages], { cwd }),
  Bun: (cwd, packages) => npx(cwd, BUN, "add", ...packages),
};

/** Copies what a fresh clone has of the package. The files are the working tree's, so that changes count before they are committed. */
async function copyCheckout(name: string): Promise<string> {
  const list = ["ls-files", "--cached", "--others", "--exclude-standard", "Cargo.toml", "LICENSE", ".gitignore", "sql", "clients/typescript"];
  const files = (await run("git", list, { cwd: inCheckout("") })).trim().split("\n");
  for (const file of files.filter((listed) => existsSync(inCheckout(listed)))) cpSync(inCheckout(file), join(work, name, file));
  return join(work, name);
}

test("each install command of the manual fails if the build fails", async () => {
  const search = ["grep", "-h", "--only-matching", "[^`]*CLONE/clients/typescript/build[^`]*", "--", "*.md"];
  const commands = (await run("git", search, { cwd: inCheckout("") })).trim().split("\n");
  const cwd = createProject("failed-build");
  for (const command of new Set(commands.map((line) => line.trim()))) {
    // There is no folder CLONE, as after a typing mistake.
    await assert.rejects(run("bash", ["-c", command], { cwd }), /No such file or directory/, command);
    assert.equal(readFileSync(join(cwd, "package.json"), "utf8"), "{}");
  }
});

test("the packed file, built in a fresh clone with NODE_ENV=production", async (t) => {
  const build = join(await copyCheckout("clone"), "clients/typescript/build");
  const file = (await npx(work, "--package", NPM[11], "--", "env", "NODE_ENV=production", build, work)).trim();
  for (const [manager, install] of Object.entries(INSTALLS)) {
    await t.test(`installs with ${manager} and delivers`, async (t) => {
      const cwd = createProject(manager.replace(" ", "-"));
      cpSync(join(work, file), join(cwd, file));
      await install(cwd, [`./${file}`, ...OTHER_PACKAGES]);
      await assertDelivers(t, cwd);
    });
  }
});

test("a git URL installs and delivers, also from the lock file, and installs with pnpm", async (t) => {
  const repository = await copyCheckout("repository");
  const git = (...args: string[]) => run("git", ["-c", "user.name=test", "-c", "user.email=test@localhost", ...args], { cwd: repository });
  await git("init");
  await git("add", ".");
  await git("commit", "--message", "A copy");
  const url = `git+file://${repository}#${(await git("rev-parse", "HEAD")).trim()}::path:clients/typescript`;

  const cwd = createProject("from-git");
  await npm(NPM[11], cwd, "config", "set", "allow-git=root", "--location=project");
  await npm(NPM[11], cwd, "install", url, ...OTHER_PACKAGES);
  await npm(NPM[12], cwd, "ci");
  await assertDelivers(t, cwd);

  const withPnpm = { cwd: createProject("from-git-with-pnpm"), env: { npm_config_prefer_offline: "true", npm_config_audit: "false" } };
  const pnpmUrl = url.replace("::path", "&path");
  writeFileSync(join(withPnpm.cwd, "pnpm-workspace.yaml"), `allowBuilds: { "outbox-relay-client@${pnpmUrl}": true }`);
  await run("pnpm", ["add", pnpmUrl], withPnpm);
  assert.equal(await run("node", ["--print", 'typeof require("outbox-relay-client/pg").createOutbox'], withPnpm), "function\n");
});
