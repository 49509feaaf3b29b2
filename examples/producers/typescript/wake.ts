// Wakes the relay after a commit. Copy this file, and set OUTBOX_WAKE_QUEUE_URL.

import { setTimeout as sleep } from 'node:timers/promises';
import { SendMessageCommand, SQSClient } from '@aws-sdk/client-sqs';

const queueUrl = process.env.OUTBOX_WAKE_QUEUE_URL;
let sqs: SQSClient | undefined;
let waiting = false;
let last = Promise.resolve();
let nextSend = 0;

/** Returns at once and never throws. Calls during a send share one more wake after it. */
export function wake(): void {
  if (!queueUrl || waiting) return;
  waiting = true;
  // After a failure, the relay's timer sends the message instead.
  last = last.then(send).catch((error: Error) => console.warn(`could not wake the relay: ${error.name}`));
}

/** Waits for pending wakes. Node does that at a normal exit. Call it before process.exit(), or before a Lambda handler returns. */
export async function flush(): Promise<void> {
  await last;
}

async function send(): Promise<void> {
  await sleep(Math.max(0, nextSend - performance.now()));
  nextSend = performance.now() + 50; // At most twenty wakes a second.
  waiting = false;
  sqs ??= new SQSClient({ maxAttempts: 2 });
  const command = new SendMessageCommand({ QueueUrl: queueUrl, MessageBody: 'wake' });
  await sqs.send(command, { abortSignal: AbortSignal.timeout(2000) });
}
