// The service around the files of docs/libraries/nestjs.md. guides.test.ts copies this folder beside them.

import "reflect-metadata";
import assert from "node:assert/strict";
import { AsyncResource } from "node:async_hooks";
import { type TestContext, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import type { DynamicModule, Type } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";
import { TypeOrmModule } from "@nestjs/typeorm";
import { ClsPluginTransactional, TransactionHost } from "@nestjs-cls/transactional";
import { TransactionalAdapterTypeOrm } from "@nestjs-cls/transactional-adapter-typeorm";
import { ClsModule } from "nestjs-cls";
import { Inbox, NotInTransactionError, Outbox } from "outbox-relay-client";
import { assertEnqueued, clear, enqueued, sqsRecord, withRollback } from "outbox-relay-client/testing";
import { DataSource, type EntityManager } from "typeorm";
import { addTransactionalDataSource, initializeTransactionalContext, Propagation, runInTransaction, StorageDriver } from "typeorm-transactional";
import { clsInboxProvider } from "./cls-inbox.provider.js";
import { OrdersService as ClsOrdersService } from "./cls-orders.service.js";
import { Outbox1798329600000 } from "./migrations/1798329600000-Outbox.js";
import { Order } from "./order.entity.js";
import { OrdersService } from "./orders.service.js";
import { outboxProvider } from "./outbox.provider.js";

const message = { destination: "orders", messageType: "t", payload: {} };
const ROLLED_BACK = { name: "NotInTransactionError", message: /that started this code was rolled back/ };
const WAITING = "SELECT FROM pg_stat_activity WHERE datname = current_database() AND cardinality(pg_blocking_pids(pid)) > 0";
const decline = () => Promise.reject(new Error("declined"));

async function start(t: TestContext, service: Type, module: DynamicModule) {
  const migrations = [Outbox1798329600000];
  const typeorm = TypeOrmModule.forRoot({
    type: "postgres",
    url: process.env.DATABASE_URL,
    entities: [Order],
    migrations,
    migrationsRun: true,
  });
  const root = { module: class App {}, imports: [typeorm, module], providers: [outboxProvider, service] };
  const app = await NestFactory.createApplicationContext(root, { logger: false, abortOnError: false });
  t.after(() => app.close());
  const db = app.get(DataSource);
  const outbox = app.get<Outbox<EntityManager>>(Outbox);
  const wake = t.mock.method(outbox, "wake");
  await clear(outbox);
  await db.manager.clear(Order);
  const counts = async () => ({
    orders: await db.manager.count(Order),
    messages: (await enqueued(outbox)).length,
    wakes: wake.mock.callCount(),
  });
  return { app, db, outbox, counts };
}

async function deliverThreeTimes(inbox: Inbox<EntityManager>, place: () => Promise<unknown>) {
  const record = sqsRecord(message);
  const ignoreAnError = (manager: EntityManager) => place().then(() => manager.query("SELECT 1 / 0").catch(() => {}));
  await assert.rejects(inbox.handle(record, ignoreAnError), /rolled back/);
  assert.deepEqual([await inbox.handle(record, place), await inbox.handle(record, place)], ["handled", "duplicate"]);
}

test("nestjs-cls commits the order and its message together, and then wakes", async (t) => {
  const plugin = new ClsPluginTransactional({ adapter: new TransactionalAdapterTypeOrm({ dataSourceToken: DataSource }) });
  const { app, outbox, counts } = await start(t, ClsOrdersService, ClsModule.forRoot({ plugins: [plugin] }));
  const host = app.get<TransactionHost<TransactionalAdapterTypeOrm>>(TransactionHost);
  const place = () => app.get(ClsOrdersService).place("Zoë");
  await place();
  await assert.rejects(
    host.withTransaction(() => place().then(decline)),
    /declined/,
  );
  await assert.rejects(outbox.enqueue(host.tx, message), NotInTransactionError);
  await assertEnqueued(app.get(Outbox), { messageType: "order.placed.v1", payload: { id: 1, customer: "Zoë" } });
  assert.deepEqual(await counts(), { orders: 1, messages: 1, wakes: 1 });

  await assert.rejects(new Inbox(outbox, "billing").handle(sqsRecord(message), place), /in another transaction/);
  await deliverThreeTimes(clsInboxProvider.useFactory(outbox, host), place);
  assert.deepEqual(await counts(), { orders: 2, messages: 2, wakes: 2 });
});

test("typeorm-transactional does too, and never commits separately from outbox.transaction", async (t) => {
  initializeTransactionalContext({ storageDriver: StorageDriver.ASYNC_LOCAL_STORAGE });
  const { app, db, outbox, counts } = await start(t, OrdersService, TypeOrmModule.forFeature([Order]));
  addTransactionalDataSource(db);
  const place = () => app.get(OrdersService).place("Zoë");
  await place();
  await assert.rejects(
    runInTransaction(() => place().then(decline)),
    /declined/,
  );
  await assert.rejects(
    outbox.transaction(() => place().then(decline)),
    /declined/,
  );
  await assert.rejects(
    runInTransaction(() => outbox.transaction(place)),
    /would commit separately/,
  );
  await assert.rejects(
    outbox.transaction(() => runInTransaction(() => outbox.transaction(place), { propagation: Propagation.REQUIRES_NEW })),
    /would commit separately/,
  );
  await assert.rejects(
    outbox.transaction(() => outbox.transaction(place).then(decline)),
    /declined/,
  );
  await assert.rejects(
    withRollback(outbox, () => outbox.enqueue(db.manager, message)),
    NotInTransactionError,
  );
  let slowBranch: Promise<unknown> = Promise.resolve();
  const failing: Promise<unknown> = outbox.transaction(() => {
    slowBranch = failing.catch(place);
    return decline();
  });
  await assert.rejects(
    failing.catch(() => slowBranch),
    NotInTransactionError,
  );
  await assertEnqueued(outbox, { payload: { customer: "Zoë" } });
  await outbox.transaction(place);
  assert.deepEqual(await counts(), { orders: 2, messages: 2, wakes: 2 });

  const inbox = new Inbox(outbox, "billing");
  await deliverThreeTimes(inbox, place);
  await assert.rejects(runInTransaction(() => inbox.handle(sqsRecord(message), place)), /outermost/);
  assert.deepEqual(await counts(), { orders: 3, messages: 3, wakes: 3 });

  await outbox.transaction(() => assert.rejects(outbox.transaction(() => place().then(decline)), /declined/).then(place));
  assert.deepEqual(await counts(), { orders: 4, messages: 4, wakes: 4 });

  await t.test("a handler can't leave its transaction", async () => {
    const handleWith = (propagation: Propagation, work: () => Promise<unknown>) =>
      inbox.handle(sqsRecord(message), () => runInTransaction(work, { propagation }).catch(() => {}));
    await assert.rejects(handleWith(Propagation.REQUIRES_NEW, place), /in another transaction/);
    await assert.rejects(handleWith(Propagation.NOT_SUPPORTED, () => outbox.transaction(place)), /inside another transaction or a handler/);
    assert.deepEqual(await counts(), { orders: 4, messages: 4, wakes: 4 });
  });

  await t.test("late work is refused after a rollback, unless it was bound outside", async () => {
    const placeNested = () => outbox.transaction(place);
    const bound = AsyncResource.bind(placeNested);
    let later = (work: () => Promise<unknown>) => work();
    const declined = outbox.transaction(() => {
      later = AsyncResource.bind(later);
      return decline();
    });
    await assert.rejects(declined, /declined/);
    await assert.rejects(later(placeNested), /was rolled back.*AsyncResource\.bind/);
    await assert.rejects(later(() => runInTransaction(() => outbox.savepoint(db.manager, place))), NotInTransactionError);
    await later(bound);
    assert.deepEqual(await counts(), { orders: 5, messages: 5, wakes: 5 });
  });

  await t.test("a savepoint in the decorator's transaction undoes a decorated method, and its timer works later", async () => {
    let timer = place;
    await runInTransaction(async () => {
      await assert.rejects(outbox.savepoint(db.manager, () => place().then(decline)), /declined/);
      await outbox.savepoint(db.manager, async () => (timer = AsyncResource.bind(place)));
    });
    await timer();
    assert.deepEqual(await counts(), { orders: 6, messages: 6, wakes: 7 }); // The undone message leaves its wake.
  });

  await t.test("in withRollback, a handler may call a decorated method, which commits", async () => {
    await withRollback(outbox, () => inbox.handle(sqsRecord(message), place));
    assert.equal((await counts()).orders, 7);
  });

  await t.test("a timer of a rolled-back transaction is refused for one minute from its first call, however late that is", async (t) => {
    let tick = () => outbox.transaction(place);
    const failing = outbox.transaction(() => {
      tick = AsyncResource.bind(tick); // A timer keeps its async context in the same way.
      return decline();
    });
    await assert.rejects(failing, /declined/);
    const now = performance.now.bind(performance);
    let passed = 3_600_000;
    t.mock.method(performance, "now", () => now() + passed);
    await assert.rejects(tick(), ROLLED_BACK);
    passed += 50_000;
    await assert.rejects(tick(), ROLLED_BACK);
    passed += 10_001;
    await tick();
    assert.equal((await counts()).orders, 8);
  });

  await t.test("work that starts during the COMMIT waits for it, and is refused if it fails", async () => {
    await db.query("CREATE TABLE seat (name text UNIQUE DEFERRABLE INITIALLY DEFERRED)");
    for (const end of ["ROLLBACK", "COMMIT"]) {
      // The key of a seat is checked at the commit, which waits for this rival.
      const rival = db.createQueryRunner();
      await rival.query(`BEGIN; INSERT INTO seat VALUES ('${end}')`);
      let followUp = () => outbox.transaction(place);
      const outer = Promise.allSettled([
        outbox.transaction((manager) => {
          followUp = AsyncResource.bind(followUp);
          return manager.query("INSERT INTO seat VALUES ($1)", [end]);
        }),
      ]);
      while ((await db.query(WAITING)).length === 0) await sleep(5);
      const late = Promise.allSettled([followUp()]);
      await rival.query(end).finally(() => rival.release());
      const expected = end === "ROLLBACK" ? "fulfilled" : "rejected";
      assert.deepEqual([(await outer)[0].status, (await late)[0].status], [expected, expected]);
    }
    assert.equal((await counts()).orders, 9);
  });
});
