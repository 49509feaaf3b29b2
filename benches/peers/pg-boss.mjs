// pg-boss: jobs are fetched and completed in batches.
// Settings: pgboss.io, work() with a large batch and the shortest interval. useListenNotify stays off, because NOTIFY
// makes producers commit one at a time.
import pg from "pg";
import { PgBoss } from "pg-boss";
import { databaseUrl, purgeSeconds, sendAll, whenStarted, workload } from "./common.mjs";

const hasGroups = workload === "groups";
const boss = new PgBoss({
  connectionString: databaseUrl,
  schedule: false,
  supervise: true,
  superviseIntervalSeconds: purgeSeconds,
  maintenanceIntervalSeconds: purgeSeconds,
});
boss.on("error", (error) => console.error(error));
await boss.start();
await boss.createQueue("send", { policy: hasGroups ? "key_strict_fifo" : "standard", deleteAfterSeconds: 1 });

// pg-boss has no SQL function for producers. So this records the statement of its send(), and wraps it in one.
let statement;
const recorder = {
  async executeSql(sql) {
    statement = sql;
    return { rows: [] };
  },
};
await boss.send("send", {}, { singletonKey: "any", db: recorder });
const client = new pg.Client(databaseUrl);
await client.connect();
await client.query(`
  CREATE FUNCTION insert_jobs(jobs text) RETURNS SETOF uuid LANGUAGE plpgsql AS $$
  BEGIN
      RETURN QUERY ${statement};
  END $$;
  CREATE FUNCTION bench_enqueue(body text, group_name text) RETURNS void LANGUAGE plpgsql AS $$
  BEGIN
      PERFORM insert_jobs(json_build_array(json_build_object(
          'data', json_build_object('body', body, 'group', group_name), 'singletonKey', group_name))::text);
  END $$`);
await client.end();

whenStarted("pg-boss", async () => {
  for (let worker = 0; worker < 4; worker++) {
    const options = { batchSize: 500, burstWhenBatchFull: true, pollingIntervalSeconds: 0.5 };
    const id = await boss.work("send", options, async (jobs) => {
      await sendAll(jobs.map(({ id, data: { body, group } }) => ({ id, body, group })));
      // Else a worker waits for its interval after a short batch, although more jobs have come meanwhile.
      boss.notifyWorker(id);
    });
  }
});
