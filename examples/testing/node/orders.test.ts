import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { test } from 'node:test';
import { SQS } from '@aws-sdk/client-sqs';
import pg from 'pg';
import { Relay } from './relay.ts';

const { TEST_DATABASE_URL: databaseUrl, AWS_ENDPOINT_URL: endpoint } = process.env;
assert(databaseUrl && endpoint, 'set TEST_DATABASE_URL and AWS_ENDPOINT_URL');

test('only a committed order is published', async (t) => {
  const sqs = new SQS({ endpoint, region: 'us-east-1', credentials: { accessKeyId: 'test', secretAccessKey: 'test' } });
  const { QueueUrl: queueUrl } = await sqs.createQueue({ QueueName: `orders-${randomUUID()}` });
  assert(queueUrl);
  t.after(() => sqs.deleteQueue({ QueueUrl: queueUrl }));
  const relay = new Relay(databaseUrl, endpoint, { orders: queueUrl });
  await relay.migrate();
  const db = new pg.Client(databaseUrl);
  await db.connect();
  t.after(() => db.end());
  await db.query(`BEGIN; SELECT outbox.enqueue('orders', 'order.placed', '{"order":1}'); ROLLBACK`);
  await db.query(`BEGIN; SELECT outbox.enqueue('orders', 'order.placed', '{"order":2}'); COMMIT`);

  await relay.drain();

  const { Messages } = await sqs.receiveMessage({ QueueUrl: queueUrl, MaxNumberOfMessages: 10 });
  assert.deepEqual(Messages?.map((message) => message.Body), ['{"order":2}']);
});
