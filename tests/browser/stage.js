// Gives each test its own database, queues, programs and browser profile.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { buffer } from "node:stream/consumers";
import { after } from "node:test";
import { setTimeout } from "node:timers/promises";
import axe from "axe-core";
import { chromium } from "playwright-core";

const { CHROMIUM, PROGRAMS, DATABASE_URL, AWS_ENDPOINT_URL } = process.env;
const inherited = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith("OUTBOX_")));

// No other name resolves, so the pages can't depend on a network.
const hosts = "--host-resolver-rules=MAP hostile.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1";
const browser = await chromium.launch({ executablePath: CHROMIUM, args: [hosts, "--no-proxy-server", "--disable-gpu"] });
after(() => browser.close());

const psql = (url, input) => execFileSync("psql", [url, "-XqAt", "-v", "ON_ERROR_STOP=1"], { input, encoding: "utf8" }).trim();

export function outbox(t) {
  const name = `shop_${randomUUID().slice(0, 8)}`;
  const url = Object.assign(new URL(DATABASE_URL), { pathname: name }).href;
  psql(DATABASE_URL, `CREATE DATABASE ${name}`);
  t.after(() => psql(DATABASE_URL, `DROP DATABASE ${name} WITH (FORCE)`));
  const env = { ...inherited, OUTBOX_DATABASE_URL: url };
  execFileSync(`${PROGRAMS}/outbox`, ["migrate"], { env });
  return {
    env,
    sql: (text) => psql(url, text),
    ui: (...options) => start(t, "outbox", ["ui", "--port", "0", "--operator", "ada", ...options], { ...env, OUTBOX_LOG_LEVEL: "debug" }),
    /** A console whose login has only the role outbox_admin. */
    operatorUi() {
      psql(url, `CREATE ROLE ${name} LOGIN PASSWORD 'operator' IN ROLE outbox_admin; GRANT USAGE ON SCHEMA outbox TO ${name}`);
      t.after(() => psql(DATABASE_URL, `DROP ROLE ${name}`));
      const login = Object.assign(new URL(url), { username: name, password: "operator" }).href;
      return start(t, "outbox", ["ui", "--port", "0", "--operator", "ada"], { ...env, OUTBOX_DATABASE_URL: login });
    },
    /** Starts the admin function. Returns a function that starts a console with that name or alias in --via, and no database. */
    async adminFunction() {
      const AWS_ENDPOINT_URL = await lambda(t, "admin", env);
      return (name) => start(t, "outbox", ["ui", "--port", "0", "--operator", "ada", "--via", name], { ...inherited, AWS_ENDPOINT_URL });
    },
    relay: (destinations, ...options) =>
      start(t, "outbox", ["relay", ...options], { ...env, OUTBOX_DESTINATIONS: JSON.stringify(destinations) }),
  };
}

export function start(t, program, args, env = inherited) {
  const child = spawn(`${PROGRAMS}/${program}`, args, { env });
  const running = {
    output: "",
    ended: once(child, "close"),
    stop: () => child.kill() && running.ended,
    async link() {
      for (;;) {
        const link = running.output.match(/http\S+#token=\w+/)?.[0];
        if (link) return link;
        assert.equal(child.exitCode ?? child.signalCode, null, running.output);
        await setTimeout(20);
      }
    },
  };
  for (const stream of [child.stdout, child.stderr]) stream.on("data", (text) => (running.output += text));
  t.after(running.stop);
  return running;
}

/** Runs a function behind a mock of Lambda, which passes each Invoke on through the Runtime API. Returns the mock's address. */
async function lambda(t, program, env) {
  const [invocations, polls, running] = [[], [], new Map()];
  const server = createServer(async (request, response) => {
    const body = await buffer(request).catch(() => "");
    const name = request.url.match(/functions\/([^/]+)\/invocations/)?.[1];
    const [, id, result] = request.url.match(/invocation\/([^/]+)\/(response|error)/) ?? [];
    if (name) invocations.push({ name: decodeURIComponent(name), body, response });
    else if (request.url.endsWith("/invocation/next")) polls.push(response);
    else if (id) {
      const headers = result === "error" ? { "x-amz-function-error": "Unhandled" } : {};
      running.get(id).writeHead(200, headers).end(body);
      response.writeHead(202).end();
    } else response.writeHead(404).end();

    if (invocations.length === 0 || polls.length === 0) return;
    const [next, nextId] = [invocations.shift(), randomUUID()];
    running.set(nextId, next.response);
    const headers = {
      "lambda-runtime-aws-request-id": nextId,
      "lambda-runtime-deadline-ms": Date.now() + 120_000,
      "lambda-runtime-invoked-function-arn": `arn:aws:lambda:us-east-1:000000000000:function:${next.name}`,
    };
    polls.shift().writeHead(200, headers).end(next.body);
  }).listen(0, "127.0.0.1");
  server.keepAliveTimeout = 0;
  await once(server, "listening");
  const address = `127.0.0.1:${server.address().port}`;
  start(t, program, [], {
    ...env,
    AWS_LAMBDA_RUNTIME_API: address,
    AWS_LAMBDA_FUNCTION_NAME: program,
    AWS_LAMBDA_FUNCTION_VERSION: "$LATEST",
    AWS_LAMBDA_FUNCTION_MEMORY_SIZE: "256",
  });
  t.after(() => server.close().closeAllConnections());
  return `http://${address}`;
}

export async function queue(t) {
  const sqs = async (action, body) => {
    const headers = { "content-type": "application/x-amz-json-1.0", "x-amz-target": `AmazonSQS.${action}`, connection: "close" };
    const response = await fetch(AWS_ENDPOINT_URL, { method: "POST", headers, body: JSON.stringify(body) });
    assert.equal(response.status, 200);
    return response.json();
  };
  const { QueueUrl } = await sqs("CreateQueue", { QueueName: randomUUID() });
  t.after(() => sqs("DeleteQueue", { QueueUrl }));
  const attributes = () => sqs("GetQueueAttributes", { QueueUrl, AttributeNames: ["All"] });
  return { url: QueueUrl, size: async () => Number((await attributes()).Attributes.ApproximateNumberOfMessages) };
}

/** Opens the link in a new profile. */
export async function visit(t, link, width = 1280, height = 892) {
  const context = await browser.newContext({ viewport: { width, height }, permissions: ["clipboard-read", "clipboard-write"] });
  t.after(() => context.close());
  context.setDefaultTimeout(120_000);
  const page = await context.newPage();
  const errors = [];
  page.on("pageerror", (error) => errors.push(error.stack));
  page.on("console", (line) => /Content Security Policy|Trusted/.test(line.text()) && errors.push(line.text()));
  await page.goto(link);
  const user = {
    page,
    sees: (text) => page.getByText(text).first().waitFor(),
    follows: (name) => page.getByRole("link", { name, exact: true }).click(),
    opens: (address) => page.goto(new URL(address, link).href),
    presses: (name) => page.getByRole("button", { name, exact: true }).click(),
    types: (label, text) => page.getByLabel(label).fill(text),
    /** Fills the search's fields by their labels. It takes one click more if the bar doesn't have them all. */
    async filters(fields) {
      await page.getByLabel("What to search").waitFor();
      for (const [label, text] of Object.entries(fields)) {
        const input = page.getByLabel(label, { exact: true });
        if (!(await input.isVisible())) await user.presses("Filters");
        await input.fill(text);
      }
    },
    ticks: (name) => page.getByRole("checkbox", { name, exact: true }).click(),
    async copies(what) {
      await user.presses(`Copy ${what}`);
      await user.sees("Copied");
      return page.evaluate("navigator.clipboard.readText()");
    },
    async confirms(verb, reason) {
      await user.types("Reason", reason);
      await user.presses(verb);
      await page.getByRole("dialog").waitFor({ state: "detached" });
    },
    /** Renews a picture of the manual, if UPDATE is set. */
    pictures: (name, height) =>
      process.env.UPDATE &&
      page.screenshot({ path: `../../docs/pictures/${name}.png`, caret: "initial", clip: { x: 0, y: 0, width, height } }),
    /** Checks for script errors, sideways scrolling, and axe's rules in both colour schemes. Keeps a picture. */
    async inspects(name) {
      await page.getByText("Loading…").first().waitFor({ state: "detached" });
      if (!(await page.evaluate("Boolean(window.axe)"))) await page.evaluate(axe.source);
      await page.screenshot({ path: `${PROGRAMS}/../console/${name}-${width}.png`, fullPage: true, caret: "initial" });
      for (const [colorScheme, rules] of [
        ["dark", { runOnly: ["color-contrast"] }],
        ["light", {}],
      ]) {
        await page.emulateMedia({ colorScheme });
        const violations = await page.evaluate(async (rules) => (await window.axe.run(rules)).violations, rules);
        assert.deepEqual(
          violations.map(({ id, nodes }) => `${name}, ${colorScheme}, ${id}: ${nodes[0].html}`),
          [],
        );
      }
      assert.equal(await page.evaluate("document.documentElement.scrollWidth"), width, name);
      assert.deepEqual(errors, []);
    },
  };
  return user;
}
