import { randomUUID } from "node:crypto";
import type { TestContext } from "node:test";
import { type Message, SQS } from "@aws-sdk/client-sqs";
import { variable } from "./environment.js";

export const endpoint = variable("AWS_ENDPOINT_URL");
export const sqs = new SQS({ endpoint });

/** A queue in the emulator, which is deleted after the test. */
export async function createQueue(t: TestContext) {
  const name = `client-ts-${randomUUID()}`;
  const url = `${endpoint}/000000000000/${name}`;
  await sqs.createQueue({ QueueName: name });
  t.after(() => sqs.deleteQueue({ QueueUrl: url }));
  const receive = async (seconds = 0): Promise<Message[]> => {
    const request = { QueueUrl: url, MaxNumberOfMessages: 10, MessageAttributeNames: ["All"], WaitTimeSeconds: seconds };
    return (await sqs.receiveMessage(request)).Messages ?? [];
  };
  return { url, arn: `arn:aws:sqs:us-east-1:000000000000:${name}`, receive };
}
