// Runs the code of the guides, straight from their pages. A block that starts with "// PATH" is a file, and an sh block has commands.

import assert from "node:assert/strict";
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { connect, createServer } from "node:net";
import { dirname, join } from "node:path";
import { pipeline } from "node:stream";
import { type TestContext, test } from "node:test";
import { fileURLToPath } from "node:url";
import { createQueue, endpoint, sqs } from "./support/aws.js";
import { createDatabase, type Database } from "./support/database.js";
import { inCheckout, run } from "./support/environment.js";
import { listen, withPort } from "./support/network.js";

/** The commands that can't run as written, and what runs in their place. install.test.ts covers the installs. */
const SUBSTITUTES: [RegExp, string][] = [
  [/ && npm install /, "true"],
  [/^npx prisma migrate deploy$/, "node ../../dist/support/apply.js prisma/migrations/*_outbox_*/migration.sql"],
];

const TSCONFIG = { compilerOptions: { strict: true, module: "nodenext", types: ["node"], skipLibCheck: true, noEmit: true } };

interface Project {
  /** The heading of the only section to follow. */
  section?: string;
  files?: Record<string, string>;
  /** Commands to run before the page's own, and after them. */
  before?: string[];
  after?: string[];
}

/** Makes a new folder, which finds the tests' packages above it. */
function createProject(name: string, files: Record<string, string>): string {
  const folder = fileURLToPath(new URL(`../guides/${name}`, import.meta.url));
  rmSync(folder, { recursive: true, force: true });
  for (const [path, code] of Object.entries({ "tsconfig.json": JSON.stringify(TSCONFIG), ...files })) {
    mkdirSync(dirname(join(folder, path)), { recursive: true });
    writeFileSync(join(folder, path), code);
  }
  return folder;
}

/** Returns the text below a heading, up to the next heading of that level. */
function readSection(path: string, level: string, heading: string): string {
  const parts = readFileSync(inCheckout(path), "utf8").split(`\n${level} `);
  return parts.find((part) => part.startsWith(`${heading}\n`)) ?? assert.fail(`${path} has no section ${heading}`);
}

function readPage(page: string, section: string | undefined): string {
  const path = `docs/libraries/${page}.md`;
  return section === undefined ? readFileSync(inCheckout(path), "utf8") : readSection(path, "##", section);
}

/** Returns the block of code that names this file. */
function fileIn(text: string, path: string): string {
  const blocks = [...text.matchAll(/^```ts\n(.*?)^```$/gms)].map(([, code = ""]) => code);
  return blocks.find((code) => code.startsWith(`// ${path}\n`)) ?? assert.fail(`no block names ${path}`);
}

/** Follows a page in a new project. `ownTables` stands for the service's earlier migrations. */
async function follow(t: TestContext, page: string, ownTables: string, { section, files: ownFiles, before = [], after = ["tsc"] }: Project) {
  const database = await createDatabase({ isEmpty: true });
  t.after(() => database.drop());
  await database.owner.query(ownTables);
  const wakes = await createQueue(t);

  const files = { ...ownFiles };
  const commands: string[] = [];
  for (const [, language, code = ""] of readPage(page, section).matchAll(/^```(\w+)\n(.*?)^```$/gms)) {
    if (language === "sh") commands.push(...code.trim().split("\n"));
    else files[/^\/\/ (\S+)\n/.exec(code)?.[1] ?? assert.fail(`this block names no file:\n${code}`)] = code;
  }
  const cwd = createProject(section?.replace(" ", "-") ?? page, files);

  // With NODE_TEST_CONTEXT set, the guide's own test run would skip its files.
  const script = commands.map((command) => SUBSTITUTES.find(([pattern]) => pattern.test(command))?.[1] ?? command);
  const output = await run("bash", ["-euc", ["unset NODE_TEST_CONTEXT", ...before, ...script, ...after].join("\n")], {
    cwd,
    env: { DATABASE_URL: database.ownerUrl, OUTBOX_WAKE_QUEUE_URL: wakes.url },
  });
  assert.match(output, /pass [1-9]/);
  return { files, wakes, cwd, database };
}

const ORDER_TABLE = 'CREATE TABLE "Order" (id serial PRIMARY KEY, customer text NOT NULL)';

/** Follows the page's section for one version of Prisma, in a copy of the sample. `end` is the code that closes the sample's client. */
async function followPrisma(t: TestContext, section: string, sample: string, paths: string[], end: string) {
  const read = (path: string) => readFileSync(inCheckout(`examples/guides/${sample}/${path}`), "utf8");
  const ownFiles = Object.fromEntries(paths.map((path) => [path, read(path)]));
  ownFiles["src/orders.test.ts"] = fileIn(readPage("prisma", "Prisma 8"), "src/orders.test.ts"); // Both versions share it.
  const project = await follow(t, "prisma", ORDER_TABLE, { section, files: ownFiles });
  const { files, wakes, cwd, database } = project;
  const lines = `${files["src/orders.ts"]}${files["src/orders.test.ts"]}`.split("\n").filter((line) => line && !line.startsWith("//"));
  assert(lines.length <= 15, `${lines.length} lines`);

  // The guide's test is forced to exit, which doesn't wait for the wake. A service ends normally.
  writeFileSync(join(cwd, "src/service.ts"), `import { placeOrder } from "./orders.js"; await placeOrder("a"); ${end}`);
  await run("tsx", ["src/service.ts"], { cwd, env: { DATABASE_URL: database.ownerUrl, OUTBOX_WAKE_QUEUE_URL: wakes.url } });
  assert.equal((await wakes.receive())[0]?.Body, "wake");
  return project;
}

/** Compiles and runs a README's only example as it stands, and returns the payloads of its messages. */
async function runExample(readme: string, cwd: string, database: Database): Promise<string[]> {
  const examples = [...readFileSync(inCheckout(readme), "utf8").matchAll(/^```ts\n(.*?)^```$/gms)].map(([, code]) => code ?? "");
  assert.equal(examples.length, 1);
  writeFileSync(join(cwd, "src/readme.ts"), examples.join(""));
  await database.owner.query("DELETE FROM outbox.message");
  await run("tsc", [], { cwd });
  await run("tsx", ["src/readme.ts"], { cwd, env: { DATABASE_URL: database.ownerUrl } });
  return (await database.owner.query("SELECT payload FROM outbox.message")).rows.map((row) => row.payload);
}

test("the guide for Prisma 7 works, in at most 15 lines of the service's own", async (t) => {
  const end = 'import { prisma } from "./db.js"; await prisma.$disconnect();';
  await followPrisma(t, "Prisma 7", "prisma", ["prisma/schema.prisma", "prisma.config.ts", "src/db.ts"], end);
});

test("the guide for Prisma 8 works, in at most 15 lines of the service's own", async (t) => {
  const end = 'import { db } from "./prisma/db.js"; await db.close();';
  const { cwd, database } = await followPrisma(t, "Prisma 8", "prisma8", ["src/prisma/contract.ts", "src/prisma/db.ts"], end);

  await t.test("the example of the package's README sends its order", async () => {
    await database.owner.query('TRUNCATE "Order" RESTART IDENTITY');
    const payloads = await runExample("clients/typescript/README.md", cwd, database);
    assert.deepEqual(payloads.map((payload) => JSON.parse(payload)), [{ id: 1, customer: "Ada" }]);
  });
});

/** Delivers a batch with a bad message twice, then its good message alone, and then an unknown and an ignored type. */
const INVOKE_CONSUMER = `
import { sqsRecord } from "outbox-relay-client/testing";
import { handler } from "./consumer.js";

const recordOf = (messageType, id = crypto.randomUUID()) => sqsRecord({ messageType, payload: { id } });
const [bad, good] = [recordOf("order.placed.v1", "not a UUID"), recordOf("order.placed.v1")];
const context = { getRemainingTimeInMillis: () => 600_000 };
const invoke = (...Records) => handler({ Records }, context).then(() => "returned", (error) => error.name);
console.log(await invoke(bad, good), await invoke(bad, good), await invoke(good));
console.log("types:", await invoke(recordOf("order.cancelled.v1")), await invoke(recordOf("cart.reminder")));
process.exit();
`;

/** Returns the URL of a proxy for the emulator, which never answers its first connection. */
async function ignoringFirstRequest(t: TestContext): Promise<string> {
  const { hostname, port } = new URL(endpoint);
  let connections = 0;
  const server = createServer((client) => {
    client.on("error", () => {});
    if (connections++ === 0) client.resume();
    else pipeline(client, connect(Number(port), hostname), client, () => {});
  });
  t.after(() => server.close());
  return withPort(endpoint, await listen(server));
}

test("the guide for TypeScript works with Drizzle, after an earlier migration", async (t) => {
  const config = 'export default { dialect: "postgresql", schema: "src/orders.ts", dbCredentials: { url: process.env.DATABASE_URL } };';
  const handler = fileIn(readSection("docs/deploying/wake-ups.md", "###", "TypeScript"), "src/handler.ts");
  const { cwd, database } = await follow(t, "typescript", "CREATE TABLE receipts (order_id uuid)", {
    files: { "drizzle.config.ts": config, "src/handler.ts": handler },
    before: ["drizzle-kit generate --name orders", "drizzle-kit migrate"],
  });

  await t.test("the handler on the page about wakes has sent its wake when it returns", async (t) => {
    const wakes = await createQueue(t);
    const call = 'handler({ id: crypto.randomUUID(), customer: "Zoë" }).then(() => process.exit());';
    writeFileSync(join(cwd, "src/place.ts"), `import { handler } from "./handler.js"; ${call}`);
    await run("tsx", ["src/place.ts"], { cwd, env: { DATABASE_URL: database.ownerUrl, OUTBOX_WAKE_QUEUE_URL: wakes.url } });
    assert.equal((await wakes.receive())[0]?.Body, "wake");
  });

  await t.test("its import skips a known order, and keeps the others with their messages", async () => {
    await database.owner.query("TRUNCATE orders; DELETE FROM outbox.message");
    const importing = `import { importOrders } from "./import.js";
      const [a, b] = ["a", "b"].map((customer) => ({ id: crypto.randomUUID(), customer }));
      importOrders([a, a, b]).then((skipped) => process.exit(skipped.join() === a.id ? 0 : 1));`;
    writeFileSync(join(cwd, "src/importing.ts"), importing);
    await run("tsx", ["src/importing.ts"], { cwd, env: { DATABASE_URL: database.ownerUrl } });
    assert.equal((await database.owner.query("SELECT FROM orders UNION ALL SELECT FROM outbox.message")).rowCount, 4);
  });

  await t.test("its Lambda function fails if one message fails, and handles the others once", async () => {
    await database.owner.query("TRUNCATE receipts");
    writeFileSync(join(cwd, "src/invoke.ts"), INVOKE_CONSUMER);
    const output = await run("tsx", ["src/invoke.ts"], { cwd, env: { DATABASE_URL: database.ownerUrl } });
    assert.match(output, /^BatchFailedError BatchFailedError returned$/m);
    assert.match(output, /^types: BatchFailedError returned$/m);
    assert.equal((await database.owner.query("TABLE receipts")).rowCount, 1);
  });

  await t.test("its worker outlives an unanswered request and a bad message, and exits at SIGTERM", async (t) => {
    await database.owner.query("TRUNCATE receipts");
    const queue = await createQueue(t);
    for (const id of ["not a UUID", crypto.randomUUID()]) {
      const [message_id, message_type] = [crypto.randomUUID(), "order.placed.v1"].map((StringValue) => ({ DataType: "String", StringValue }));
      await sqs.sendMessage({ QueueUrl: queue.url, MessageBody: JSON.stringify({ id }), MessageAttributes: { message_id, message_type } as never });
    }
    const stopping = `import { handlers } from "./consumer.js";
      const add = handlers["order.placed.v1"];
      handlers["order.placed.v1"] = async (tx, message) => (await add(tx, message)) && process.kill(process.pid, "SIGTERM");
      await import("./worker.js");`;
    writeFileSync(join(cwd, "src/stopping.ts"), stopping);
    const env = { DATABASE_URL: database.ownerUrl, ORDERS_QUEUE_URL: queue.url, AWS_ENDPOINT_URL: await ignoringFirstRequest(t) };
    await run("tsx", ["src/stopping.ts"], { cwd, env });

    assert.equal((await database.owner.query("TABLE receipts")).rowCount, 1);
    const { Attributes } = await sqs.getQueueAttributes({ QueueUrl: queue.url, AttributeNames: ["All"] });
    assert.equal(Number(Attributes?.ApproximateNumberOfMessages) + Number(Attributes?.ApproximateNumberOfMessagesNotVisible), 1);
  });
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
