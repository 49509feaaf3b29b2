import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CfnParameter, Fn, Stack } from 'aws-cdk-lib';
import { EventBus } from 'aws-cdk-lib/aws-events';
import { Topic } from 'aws-cdk-lib/aws-sns';
import { Queue } from 'aws-cdk-lib/aws-sqs';
import { destinations } from '../lib/destinations';
import type { DestinationSettings } from '../lib/props';
import { LEAST, stackOf } from './support/cases';
import { ACCEPTED, REFUSED, verdicts } from './support/options';

test('the options that the relay accepts reach it under its own names', () => {
  const stack = new Stack();
  const given = Object.fromEntries(Object.entries(ACCEPTED).map(([name, destination]) => [name, asProps(destination)]));
  const { json } = destinations(stack, { ...LEAST, destinations: given });
  assert.deepEqual(JSON.parse(stack.resolve(json)), ACCEPTED);
});

test('the options that the relay refuses are refused at synthesis', () => {
  for (const { option, destination } of REFUSED) {
    const props = { ...LEAST, destinations: { orders: asProps(destination) } };
    assert.throws(() => stackOf(props), new RegExp(`destinations.orders.${camelCase(option)} is `), JSON.stringify(destination));
  }
});

test("generated destinations get the relay's verdict", () => {
  const stack = new Stack();
  for (const { name, destination, isAccepted } of verdicts()) {
    const claimCheckLocation = /^s3:\/\/[^/]*/.exec(String(destination.claim_check))?.[0];
    const props = { ...LEAST, sources: 'TABLE tenant', claimCheckLocation, destinations: { [name]: asProps(destination) } };
    const check = () => JSON.parse(stack.resolve(destinations(stack, props).json));
    if (isAccepted) assert.deepEqual(check(), { [name]: destination });
    else assert.throws(check, /^Error: OutboxRelay: /, JSON.stringify({ [name]: destination }));
  }
});

test('an unknown option and a wrong type are refused, for those who write JavaScript', () => {
  const target = LEAST.queueArns?.[0];
  const check = (options: object) => () => stackOf({ ...LEAST, destinations: { orders: { target, ...options } as DestinationSettings } });
  assert.throws(check({ on_dead: 'hold' }), /unknown option on_dead; allowed: .*onDead/);
  for (const options of [{ fair: 'true' }, { maxBytes: 2048.5 }, { maxAge: 600 }, { binaryHeaders: '_datadog' }]) {
    assert.throws(check(options), new RegExp(`destinations.orders.${Object.keys(options)} is `));
  }
});

test('a rule about FIFO is applied only if the construct knows whether the target is', () => {
  const stack = new Stack();
  const check = (target: DestinationSettings['target']) => () =>
    destinations(stack, { ...LEAST, destinations: { orders: { target, batchGroups: false } } });
  const named = (name: string) => Queue.fromQueueArn(stack, name, stack.formatArn({ service: 'sqs', resource: name }));

  assert.throws(check(new Queue(stack, 'Standard')), /batchGroups is false, but the target is not FIFO/);
  assert.throws(check(named('orders')), /not FIFO/);
  assert.doesNotThrow(check(named('orders.fifo')));
  assert.doesNotThrow(check(new Queue(stack, 'Fifo', { fifo: true })));
  assert.doesNotThrow(check(Queue.fromQueueArn(stack, 'Exported', Fn.importValue('orders'))));
});

test('options are checked against a target whose ARN is a token', () => {
  const stack = new Stack();
  const [bus, topic] = [new EventBus(stack, 'Bus'), new Topic(stack, 'Topic')];
  const check = (orders: DestinationSettings) => () => destinations(stack, { ...LEAST, destinations: { orders } });
  const typeAttribute = new CfnParameter(stack, 'Name').valueAsString;
  const unordered = { fair: true, orderedGroups: false };

  assert.doesNotThrow(check({ target: bus, detail: 'payload' }));
  assert.doesNotThrow(check({ target: topic, subjectFrom: 'type', typeAttribute }));
  assert.doesNotThrow(check({ target: new Queue(stack, 'Standard'), ...unordered }));
  assert.throws(check({ target: bus, typeAttribute }), /only for a queue or topic/);
  assert.throws(check({ target: topic, detail: 'payload' }), /only for an event bus/);
  assert.throws(check({ target: new Queue(stack, 'Fifo', { fifo: true }), ...unordered }), /orderedGroups is false/);
});

function asProps(destination: object): DestinationSettings {
  return Object.fromEntries(Object.entries(destination).map(([name, value]) => [camelCase(name), value])) as DestinationSettings;
}

function camelCase(name: string): string {
  return name.replace(/_(.)/g, (_all, letter: string) => letter.toUpperCase());
}
