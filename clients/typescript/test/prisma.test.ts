// Prisma's timeout, extensions and error codes.

import assert from "node:assert/strict";
import { AsyncResource } from "node:async_hooks";
import { randomUUID } from "node:crypto";
import { after, beforeEach, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { PrismaPg } from "@prisma/adapter-pg";
import { NotInTransactionError, type Outbox } from "outbox-relay-client";
import { createOutbox } from "outbox-relay-client/prisma";
import { Prisma, type PrismaClient } from "./generated/client.js";
import { getPrismaClientClass } from "./generated/internal/class.js";
import { messageOf } from "./support/cases.js";
import { createDatabase } from "./support/database.js";
import { prismaClients } from "./support/prisma-clients.js";

const database = await createDatabase();
/** By default each client has a class of its own, which the package has not seen yet. */
const connect = (timeout: number, Client = getPrismaClientClass()) =>
  new Client({ adapter: new PrismaPg({ connectionString: database.ownerUrl }), transactionOptions: { maxWait: 600_000, timeout } });
const prisma = connect(3_600_000);
beforeEach(() => database.owner.query("DELETE FROM outbox.message; DELETE FROM line; DELETE FROM cart; INSERT INTO cart VALUES ('a')"));
after(() => prisma.$disconnect().then(database.drop));

const ADD_LINE = { where: { id: "a" }, data: { version: 1, lines: { create: [{ text: "a" }] } } };
const hasCode = (code: string) => (error: unknown) => error instanceof Prisma.PrismaClientKnownRequestError && error.code === code;

type Operation = { args: unknown; query(args: never): unknown };
const asTenant = async ({ args, query }: Operation) =>
  (await prisma.$transaction([prisma.$executeRaw`SELECT set_config('shop.tenant', 'north', true)`, query(args as never) as never]))[1];

async function assertStored(count: number): Promise<void> {
  const { rows } = await database.owner.query(
    "SELECT (SELECT count(*) FROM line)::int AS lines, count(*)::int AS messages FROM outbox.message",
  );
  assert.deepEqual(rows, [{ lines: count, messages: count }]);
}

async function assertExpires<Tx>(outbox: Outbox<Tx, never>, write: (tx: Tx) => Promise<unknown>): Promise<void> {
  const blocker = await database.owner.connect();
  await blocker.query("BEGIN; UPDATE cart SET version = 2");
  let work: Promise<unknown> | undefined;
  const expiring = outbox.transaction((tx) => {
    // Timers fire in order, so the lock outlasts the timeout.
    void sleep(300).then(() => blocker.query("COMMIT").finally(() => blocker.release()));
    work = write(tx).then(() => outbox.enqueue(tx, messageOf()));
    return work;
  });
  await assert.rejects(expiring, hasCode("P2028"));
  await Promise.allSettled([work]);
  await assertStored(0);
}

for (const [kind, dress] of Object.entries(prismaClients)) {
  test(`${kind} client: the timeout waits for a nested write, and rejects with Prisma's error`, async (t) => {
    const hasty = connect(100);
    t.after(() => hasty.$disconnect());
    await assertExpires(createOutbox(dress(hasty)), (tx) => tx.cart.update(ADD_LINE));
  });

  test(`${kind} client: a write is refused if an extension moves it into a transaction of its own`, async () => {
    const outbox = createOutbox(dress(prisma.$extends({ query: { $allModels: { $allOperations: asTenant } } }) as never));
    await assert.rejects(
      outbox.transaction((tx) => tx.cart.update(ADD_LINE)),
      /update would commit separately/,
    );
    assert.equal(await outbox.transaction((tx) => tx.cart.count()), 1);
    await assertStored(0);
  });
}

test("a wrapper's timeout counts, also for a write in an extension's method or with the fluent API", async (t) => {
  const withTimeout = <Client extends object>(client: Client, timeout: number) => {
    const $transaction = (work: never, options?: object) => (client as PrismaClient).$transaction(work, { timeout, ...options });
    return new Proxy(client, { get: (_, name) => (name === "$transaction" ? $transaction : Reflect.get(client, name)) });
  };
  async function addLine(this: unknown) {
    await (this as PrismaClient).cart.update(ADD_LINE);
  }
  await assertExpires(createOutbox(withTimeout(prisma.$extends({ client: { addLine } }), 100)), (tx) => tx.addLine());
  await assertExpires(createOutbox(withTimeout(prisma, 100)), (tx) => tx.cart.update(ADD_LINE).lines());

  const hasty = connect(10);
  t.after(() => hasty.$disconnect());
  const slow = (tx: Prisma.TransactionClient) => sleep(50).then(() => tx.cart.count());
  await createOutbox(withTimeout(hasty, 600_000)).transaction(async (tx) => {
    await assert.rejects(hasty.$transaction(slow), hasCode("P2028"));
    assert.equal(await slow(tx), 1);
  });
});

type Work = (tx: Prisma.TransactionClient) => Promise<unknown>;

/** A client whose `$transaction` runs code of its own around the work. */
function wrappedIn(around: (tx: Prisma.TransactionClient, work: Work) => Promise<unknown>, timeout: number): PrismaClient {
  return prisma.$extends({ client: { $transaction: (work: Work) => prisma.$transaction((tx) => around(tx, work), { timeout }) } }) as never;
}

for (const when of ["before", "after"]) {
  test(`the timeout waits for a wrapper's nested write ${when} the work`, async () => {
    const blocker = await database.owner.connect();
    await blocker.query("BEGIN; UPDATE cart SET version = 2");
    let audit: Promise<unknown> | undefined;
    let unlocked: Promise<unknown> | undefined;
    const audited = wrappedIn(async (tx, work) => {
      unlocked = sleep(700).then(() => blocker.query("COMMIT").finally(() => blocker.release()));
      if (when === "after") await work(tx);
      audit = tx.cart.update(ADD_LINE);
      await audit;
      if (when === "before") await work(tx);
    }, 500);
    const outbox = createOutbox(audited);
    const expiring = outbox.transaction((tx) => outbox.enqueue(tx, messageOf()));
    await assert.rejects(expiring, hasCode("P2028"));
    await Promise.allSettled([audit, unlocked]);
    await assertStored(0);
  });
}

test("the timeout waits for a nested write if a wrapper creates a client for each transaction", async (t) => {
  const Client = getPrismaClientClass();
  const $transaction = (work: Work) => {
    const client = connect(100, Client);
    t.after(() => client.$disconnect());
    return client.$transaction((tx) => work(tx));
  };
  await assertExpires(createOutbox({ $transaction } as PrismaClient), (tx) => tx.cart.update(ADD_LINE));
});

test("the timeout waits for a nested write if a wrapper's queue loses the async context", async () => {
  const $transaction = AsyncResource.bind((work: Work) => prisma.$transaction(work, { timeout: 100 }));
  await assertExpires(createOutbox({ $transaction } as PrismaClient), (tx) => tx.cart.update(ADD_LINE));
});

const errorHandlers: Record<string, (retry: () => Promise<unknown>) => unknown> = {
  replaces: () => Promise.reject(new Error("database error")),
  swallows: () => undefined,
  retries: (retry) => retry(),
};
for (const [kind, onError] of Object.entries(errorHandlers)) {
  test(`the first transactions run their work once behind a wrapper that hides its client and ${kind} errors`, async (t) => {
    const client = connect(600_000);
    t.after(() => client.$disconnect());
    const audited = (work: Work) =>
      client.$transaction((tx) => tx.$executeRaw`INSERT INTO line VALUES (${randomUUID()}, 'a')`.then(() => work(tx)));
    const $transaction = t.mock.fn((work: Work) => audited(work).catch(() => onError(() => audited(work))));
    const outbox = createOutbox({ $transaction } as unknown as PrismaClient);
    const work = t.mock.fn<Work>((tx) => outbox.enqueue(tx, messageOf()).then(() => "done"));
    assert.deepEqual(await Promise.all([outbox.transaction(work), outbox.transaction(work)]), ["done", "done"]);
    $transaction.mock.resetCalls();
    await outbox.transaction(work);
    assert.deepEqual([work.mock.callCount(), $transaction.mock.callCount()], [3, 1]);
    await assertStored(3);
  });
}

test("a wrapper that catches the timeout commits nothing", async () => {
  await assertExpires(createOutbox(wrappedIn((tx, work) => work(tx).catch(() => {}), 100)), (tx) => tx.cart.update(ADD_LINE));
});

for (const end of ["commit", "rollback", "timeout"]) {
  test(`after a ${end}, no batch commits a write of tx or of its savepoint`, async () => {
    const withTenant = prisma.$extends({ query: { $allModels: { $allOperations: asTenant } } }) as never;
    for (const client of [prisma, withTenant]) {
      const kept: Prisma.TransactionClient[] = [];
      const work: Work = async (tx) => {
        kept.push(tx);
        if ("$transaction" in tx) await tx.$transaction(async (savepoint) => kept.push(savepoint));
        if (end === "rollback") throw new Error("declined");
        if (end === "timeout") await sleep(200);
      };
      const ending = createOutbox(client).transaction(work, end === "timeout" ? { timeout: 100 } : {});
      await (end === "commit" ? ending : assert.rejects(ending, /declined|expired/));
      for (const tx of kept) {
        const write = tx.cart.update(ADD_LINE);
        if (client === prisma) await assert.rejects(prisma.$transaction([write, tx.cart.count()]), NotInTransactionError);
        else await assert.rejects(write, /would commit separately/);
      }
    }
    await assertStored(0);
  });
}

test("a late write has Prisma's error code", async () => {
  const [tx = assert.fail()] = await createOutbox(prisma).transaction(async (open) => [open]);
  await assert.rejects(tx.cart.update(ADD_LINE), { code: "P2028" });
  await assert.rejects(tx.$executeRaw`UPDATE cart SET version = 1`, { code: "P2028" });
});

test("a Prisma that lacks a private method is refused before the work", async (t) => {
  for (const name of ["_transactionWithCallback", "_executeRequest"]) {
    const client = connect(600_000);
    t.after(() => client.$disconnect());
    // Prisma itself still needs the method, so only the package's way to it is cut.
    const original = Reflect.get(client, "_originalClient");
    assert.equal(typeof original[name], "function");
    original._originalClient = Object.create(original, { [name]: { value: undefined } });
    const refused = createOutbox(client).transaction(async () => assert.fail("the work ran"));
    await assert.rejects(refused, /this version of Prisma lacks/);
  }
});

test("a batch of tx's writes rolls back with the transaction, and a batch of the client's doesn't", async () => {
  const failing = createOutbox(prisma).transaction(async (tx) => {
    // Before Prisma 7.5, `tx` has no `$transaction`.
    await ("$transaction" in tx ? tx : prisma).$transaction([tx.cart.update(ADD_LINE), tx.$executeRaw`INSERT INTO line VALUES ('b', 'a')`]);
    await prisma.$transaction([prisma.cart.create({ data: { id: "b", version: 0 } })]);
    throw new Error("declined");
  });
  await assert.rejects(failing, /declined/);
  await assertStored(0);
  assert.equal(await prisma.cart.count(), 2);
});

const failures: Record<string, (tx: Prisma.TransactionClient) => Prisma.PrismaPromise<unknown>> = {
  P2002: (tx) => tx.cart.create({ data: { id: "a", version: 0 } }),
  P2010: (tx) => tx.$executeRaw`SELECT 1 / 0`,
  P2025: (tx) => tx.cart.findUniqueOrThrow({ where: { id: "missing" } }),
};
for (const [code, fail] of Object.entries(failures)) {
  const batch = (tx: Prisma.TransactionClient) => [tx.cart.update(ADD_LINE), fail(tx), tx.$executeRaw`INSERT INTO line VALUES ('b', 'a')`];

  test(`a caught ${code} undoes the whole batch and nothing else, as in Prisma alone`, async (t) => {
    if (!(await prisma.$transaction(async (tx) => "$transaction" in tx))) return t.skip("tx.$transaction needs Prisma 7.5");
    const outbox = createOutbox(prisma);
    const work: Work = async (tx) => {
      await outbox.enqueue(tx, messageOf());
      await assert.rejects(tx.$transaction(batch(tx)), hasCode(code));
      await tx.$transaction(() => assert.rejects(tx.$transaction(batch(tx)), hasCode(code)));
      await tx.$executeRaw`INSERT INTO line VALUES (${randomUUID()}, 'a')`;
    };
    await prisma.$transaction(work);
    await assertStored(1);
    await outbox.transaction(work);
    await assertStored(2);
  });

  test(`a caught ${code} in the outer client's batch of tx's writes commits no part of it`, async () => {
    await createOutbox(prisma).transaction((tx) => assert.rejects(prisma.$transaction(batch(tx)), hasCode(code)));
    await assertStored(0);
  });

  test(`a caught ${code} in a batch spares the work that runs beside it, as in Prisma alone`, async () => {
    const outbox = createOutbox(prisma);
    const work: Work = (tx) => {
      const client = "$transaction" in tx ? tx : prisma;
      const addLine = () => tx.line.create({ data: { text: randomUUID(), cart: { connect: { id: "a" } } } });
      const enqueue = () => outbox.enqueue(tx, messageOf());
      return Promise.all([
        addLine().then(enqueue),
        assert.rejects(client.$transaction([addLine(), fail(tx)]), hasCode(code)),
        tx.cart.count().then(addLine).then(enqueue),
        client.$transaction([addLine()]).then(enqueue),
      ]);
    };
    await prisma.$transaction(work);
    await assertStored(3);
    await outbox.transaction(work);
    await assertStored(6);
  });
}

test("a request that waits for a batch survives the caught error of another", async () => {
  await createOutbox(prisma).transaction(async (tx) => {
    const batch = prisma.$transaction([tx.$executeRaw`SELECT pg_sleep(0.1)`]);
    await sleep(1);
    const missing = assert.rejects(tx.cart.delete({ where: { id: "missing" } }), hasCode("P2025"));
    await sleep(1);
    await Promise.all([batch, missing, tx.cart.update(ADD_LINE)]);
  });
  assert.equal(await prisma.line.count(), 1);
});

test("the timeout waits for a nested write in a batch", async (t) => {
  const hasty = connect(100);
  t.after(() => hasty.$disconnect());
  await assertExpires(createOutbox(hasty), (tx) => hasty.$transaction([tx.cart.update(ADD_LINE), tx.cart.count()]));
});

test("a batch's findUnique sees the writes before it, and not those after it", async () => {
  const versions = await createOutbox(prisma).transaction(async (tx) => {
    const read = () => tx.cart.findUniqueOrThrow({ where: { id: "a" } });
    const carts = await ("$transaction" in tx ? tx : prisma).$transaction([read(), tx.cart.update(ADD_LINE), read()]);
    return carts.map((cart) => cart.version);
  });
  assert.deepEqual(versions, [0, 1, 1]);
});

test("a lazy client stays unopened until its first transaction, and a union of clients keeps its types", async () => {
  createOutbox(new Proxy({} as PrismaClient, { get: () => assert.fail("the client was used") }));
  for (const client of [prisma, prisma.$extends({ client: { $replica: () => prisma } })]) {
    const outbox = createOutbox(client);
    assert.deepEqual(await outbox.transaction((tx) => tx.$queryRaw`SELECT id FROM cart`, { timeout: 600_000 }), [{ id: "a" }]);
    // @ts-expect-error There is no such model.
    assert.equal(await outbox.transaction(async (tx) => tx.basket), undefined);
  }
});

test("a failed branch doesn't roll back in the middle of a nested write", async () => {
  let writing: Promise<unknown> | undefined;
  const failing = createOutbox(prisma).transaction((tx) => {
    writing = tx.cart.update(ADD_LINE).then();
    return Promise.all([writing, new Promise(setImmediate).then(() => Promise.reject(new Error("declined")))]);
  });
  await assert.rejects(failing, /declined/);
  await writing;
  await assertStored(0);
});

test("a call is refused if an extension moves it into a transaction of its own", async () => {
  const withRawQueries = createOutbox(prisma.$extends({ query: { $allOperations: asTenant } }));
  await assert.rejects(
    withRawQueries.transaction((tx) => withRawQueries.enqueue(tx, messageOf())),
    /would commit separately/,
  );
  await assertStored(0);
});

test("a call is refused if an extension repeats it on the client", async () => {
  const outbox = createOutbox(prisma.$extends({ query: { $queryRawUnsafe: ({ args }) => prisma.$queryRawUnsafe(...args) } }));
  await assert.rejects(
    outbox.transaction((tx) => outbox.enqueue(tx, messageOf())),
    NotInTransactionError,
  );
  await assertStored(0);
});

test("arguments, $parent and a wrapper's $transaction work as in Prisma alone", async () => {
  class Price {
    toJSON() {
      return "9.99";
    }
  }
  const { details } = await createOutbox(prisma).transaction((tx) =>
    tx.cart.update({ where: { id: "a" }, data: { details: new Price() } }),
  );
  assert.equal(details, "9.99");

  const calls: string[] = [];
  function count(this: unknown): Promise<number> {
    calls.push("count");
    return (Prisma.getExtensionContext(this) as { $parent: PrismaClient }).$parent.cart.count();
  }
  const extended = prisma.$extends({ model: { cart: { count } } });
  assert.equal(await createOutbox(extended).transaction((tx) => tx.cart.count()), 1);

  const $transaction = (work: never) => prisma.$transaction(work).finally(() => calls.push("wrapper"));
  const wrapper = new Proxy(prisma, { get: (_, name) => (name === "$transaction" ? $transaction : Reflect.get(prisma, name)) });
  await createOutbox(wrapper).transaction(async () => {});
  assert.deepEqual(calls, ["count", "wrapper"]);
});

test("a conflict in a call has the code that retry loops expect", async () => {
  const outbox = createOutbox(prisma);
  const racing = async (tx: Prisma.TransactionClient) => {
    const message = messageOf({ messageId: randomUUID() });
    await tx.cart.count();
    await prisma.$transaction((other) => outbox.enqueue(other, message));
    await outbox.enqueue(tx, message);
  };
  await assert.rejects(outbox.transaction(racing, { isolationLevel: "Serializable" }), hasCode("P2034"));
  await assert.rejects(prisma.$transaction(racing, { isolationLevel: "Serializable" }), hasCode("P2034"));
});
