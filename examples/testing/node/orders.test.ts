import assert from 'node:assert/strict';
import { test } from 'node:test';
import { SQS } from '@aws-sdk/client-sqs';
import pg from 'pg';
import { Relay } from './relay.ts';

const { TEST_DATABASE_URL: databaseUrl, TEST_QUEUE_URL: queueUrl, AWS_ENDPOINT_URL: endpoint } = process.env;
assert(databaseUrl && queueUrl && endpoint, 'set TEST_DATABASE_URL, TEST_QUEUE_URL and AWS_ENDPOINT_URL');

test('only a committed order is published', async (t) => {
  const relay = new Relay(databaseUrl, endpoint, { orders: queueUrl });
  await relay.migrate();
  const db = new pg.Client(databaseUrl);
  await db.connect();
  t.after(() => db.end());
  await db.query(`BEGIN; SELECT outbox.enqueue('orders', 'order.placed', '{"order":1}'); ROLLBACK`);
  await db.query(`BEGIN; SELECT outbox.enqueue('orders', 'order.placed', '{"order":2}'); COMMIT`);

  await relay.drain();

  const sqs = new SQS({ endpoint, region: 'us-east-1', credentials: { accessKeyId: 'test', secretAccessKey: 'test' } });
  const { Messages } = await sqs.receiveMessage({ QueueUrl: queueUrl, MaxNumberOfMessages: 10 });
  assert.deepEqual(Messages?.map((message) => message.Body), ['{"order":2}']);
});
