// graphile-worker: a job for each message, deleted when its handler is through.
// Settings: its page on performance, worker.graphile.org/docs/performance.
import pg from "pg";
import { Logger, makeWorkerUtils, run } from "graphile-worker";
import { databaseUrl, send, whenStarted } from "./common.mjs";

const logger = new Logger(() => () => {});
const utils = await makeWorkerUtils({ connectionString: databaseUrl, logger });
await utils.migrate();
await utils.release();

const client = new pg.Client(databaseUrl);
await client.connect();
await client.query(`
  CREATE FUNCTION bench_enqueue(body text, group_name text) RETURNS void LANGUAGE plpgsql AS $$
  BEGIN
      PERFORM graphile_worker.add_job('send', json_build_object('body', body, 'group', group_name), queue_name => group_name);
  END $$`);
await client.end();

// A job waits for its request, so 64 full requests need 640 jobs. The local queue should be larger than that number.
const [concurrentJobs, size] = [640, 641];
const worker = {
  connectionString: databaseUrl,
  concurrentJobs,
  maxPoolSize: 10,
  pollInterval: 200,
  localQueue: { size },
  completeJobBatchDelay: 0,
  failJobBatchDelay: 0,
};
whenStarted("graphile-worker", () =>
  run({ logger, preset: { worker }, taskList: { send: ({ body, group }, { job }) => send({ id: job.id, body, group }) } }),
);
