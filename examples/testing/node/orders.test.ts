import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { test } from 'node:test';
import { SQS } from '@aws-sdk/client-sqs';
import { createOutbox } from 'outbox-relay-client/pg';
import { assertEnqueued, clear, Relay, withRollback } from 'outbox-relay-client/testing';
import pg from 'pg';

const { TEST_DATABASE_URL: databaseUrl, AWS_ENDPOINT_URL: endpoint } = process.env;
assert(databaseUrl && endpoint, 'set TEST_DATABASE_URL and AWS_ENDPOINT_URL');

test('only a committed order is published', async (t) => {
  const sqs = new SQS({ endpoint, region: 'us-east-1', credentials: { accessKeyId: 'test', secretAccessKey: 'test' } });
  const { QueueUrl: queueUrl } = await sqs.createQueue({ QueueName: `orders-${randomUUID()}` });
  assert(queueUrl);
  t.after(() => sqs.deleteQueue({ QueueUrl: queueUrl }));
  const relay = new Relay({ databaseUrl, endpointUrl: endpoint, destinations: { orders: queueUrl } });
  await relay.migrate();
  const pool = new pg.Pool({ connectionString: databaseUrl });
  t.after(() => pool.end());
  const outbox = createOutbox(pool);
  await clear(outbox); // Earlier tests may have left messages.
  const placed = (order: number) => ({ destination: 'orders', messageType: 'order.placed', payload: { order } });
  await withRollback(outbox, (tx) => outbox.enqueue(tx, placed(1)));
  await outbox.transaction((tx) => outbox.enqueue(tx, placed(2)));
  await assertEnqueued(outbox, placed(2));

  await relay.drain();

  const { Messages } = await sqs.receiveMessage({ QueueUrl: queueUrl, MaxNumberOfMessages: 10 });
  assert.deepEqual(Messages?.map((message) => message.Body), ['{"order":2}']);
});
