// Compares the module with infra/template.yaml. The CDK's tests check that CASES use every parameter and condition.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CASES, LEAST, PAUSING } from '../../../cdk/dist/test/support/cases';
import { Resolver, type Value } from '../../../cdk/dist/test/support/resolve';
import { parameters, translate } from '../../../cdk/dist/test/support/sam';
import { apply, type Schema } from './applied';
import { addressOf, counterparts, referenced } from './expected';
import { type Attributes, mapValues, snakeCase } from './terraform';

const TAGS = { team: 'shop' };
const TOPIC = 'arn:aws:sns:eu-west-1:123456789012:events';
const BUS = 'arn:aws:events:eu-west-1:123456789012:event-bus/shop';

const OUTPUTS: Record<string, string> = {
  SecurityGroup: 'security_group_id',
  RelayFunction: 'relay_function_name',
  PurgeFunction: 'purge_function_name',
  AdminFunction: 'admin_function_name',
  FailureQueue: 'failure_queue_url',
};

/** The attributes whose change makes the provider replace a resource. A mocked provider plans no replacements. */
const REPLACING: Record<string, string[]> = {
  aws_cloudwatch_log_group: ['name'],
  aws_iam_policy: ['name_prefix', 'path', 'description'],
  aws_iam_role: ['name_prefix', 'path'],
  aws_lambda_function: ['function_name', 'package_type'],
  aws_scheduler_schedule_group: ['name'],
  aws_security_group: ['name_prefix', 'description'],
  aws_sqs_queue: ['name', 'fifo_queue'],
};

const cases = Object.entries({
  ...CASES,
  'wakes with a custom schedule': { ...PAUSING, schedule: 'rate(15 minutes)', alarmPeriodSeconds: 1800, purgeAlarmHours: 72 },
  'an hourly timer with the former default period': { ...PAUSING, alarmPeriodSeconds: 300 },
  'destinations with every option': {
    ...LEAST,
    claimCheckLocation: 's3://bodies',
    topicArns: [TOPIC],
    eventBusArns: [BUS],
    destinations: {
      events: { target: TOPIC, type_attribute: 'eventType', subject_from: 'type', fair: true, ordered_groups: false },
      shop: { target: BUS, detail: 'payload', detail_type: 'order' },
      orders: {
        target: LEAST.queueArns?.[0],
        max_bytes: 262144,
        fair: true,
        on_dead: 'hold',
        batch_groups: false,
        max_age: '10m',
        envelope: 'cloudevents',
        source: '/shop',
        claim_check: 's3://bodies/orders',
        claim_check_above: 1000,
      },
    },
  },
}) as unknown as [string, Attributes][];

const [template] = translate([parameters(cases[0][1])]).translated;
const applied = apply(cases.map(([, props]) => variables(props)));

for (const [index, [name, props]] of cases.entries()) {
  test(`the module creates what the template creates: ${name}`, () => {
    const resolver = new Resolver(template, parameters(props));
    const holds = (condition?: Value) => !condition || resolver.holds(condition as string);
    const found = applied.resources(`module.case[${index}]`);
    const link = (_all: string, id: string, attribute: string) =>
      referenced(template.Resources[id].Type, attribute, found[addressOf(id)].values);
    const linked = (value?: Value): Value => JSON.parse(JSON.stringify(value).replace(/<(\w+)\.(\w+)>/g, link));

    const expected = Object.entries(template.Resources)
      .filter(([, { Condition }]) => holds(Condition))
      .flatMap(([id, { Type, Properties, DeletionPolicy = 'Delete' }]) => {
        assert.equal(DeletionPolicy, 'Delete', `the module would delete ${id}`);
        return counterparts(id, Type, resolver.resolve(Properties) as Attributes);
      });
    assert.deepEqual(Object.keys(found).sort(), expected.map(([address]) => address).sort());

    for (const [address, attributes] of expected) {
      const { values, schema } = found[address];
      const wanted = linked(schema.attributes?.tags ? { tags: TAGS, ...attributes } : attributes) as Attributes;
      assert.deepEqual({ [address]: plain(configured(values, schema, wanted)) }, { [address]: plain(wanted) });
    }
    for (const [id, output] of Object.entries(template.Outputs as Record<string, Attributes>)) {
      const wanted = holds(output.Condition) ? linked(resolver.resolve(output.Value)) : null;
      assert.equal(applied.outputs[index][OUTPUTS[id] ?? snakeCase(id)], wanted, `output ${id}`);
    }
  });
}

test('the migration comes after the admin function and its permissions, and before the relay and the purge', () => {
  const found = applied.resources(`module.case[${cases.findIndex(([, props]) => props.migrateInDeploy)}]`);
  const follows = (later: string, earlier: string) => assert.ok(found[later].awaited.includes(`module.case.${earlier}`), `${later}, ${earlier}`);
  const migration = 'aws_lambda_invocation.migration';
  for (const resource of ['aws_lambda_function.this', 'aws_iam_role_policy.this']) {
    follows(migration, `module.admin.${resource}`);
    for (const name of ['relay', 'purge']) follows(`module.${name}.${resource}`, migration);
  }
});

// Lambda deletes the shared network interfaces with the role of the function that created them.
test('the admin function comes before the relay and the purge, also without a migration', () => {
  const found = applied.resources(`module.case[${cases.findIndex(([, props]) => !props.migrateInDeploy)}]`);
  for (const name of ['relay', 'purge']) {
    assert.ok(found[`module.${name}.aws_lambda_function.this`].awaited.includes('module.case.module.admin.aws_lambda_function.this'), name);
  }
});

test('the relay may send to a queue, a topic and a bus that the same apply creates', () => {
  const found = applied.resources('module.complete');
  const policy = JSON.parse(found['module.outbox.module.relay.aws_iam_role_policy.this'].values.policy as string);
  const allowed = (sid: string) => policy.Statement.find(({ Sid }: Attributes) => Sid === sid).Resource;
  assert.deepEqual(allowed('SendToQueues'), [found['aws_sqs_queue.orders'].values.arn]);
  assert.deepEqual(allowed('PublishToTopics'), [found['aws_sns_topic.prices'].values.arn]);
  assert.deepEqual(allowed('SendToBuses'), [found['aws_cloudwatch_event_bus.audit'].values.arn]);
  assert.deepEqual(allowed('ReadSubscriptions'), allowed('PublishToTopics'));
});

test("the example's queue takes messages as large as the relay assumes", () => {
  assert.equal(applied.resources('module.complete')['aws_sqs_queue.orders'].values.max_message_size, 1024 * 1024);
});

test('an upgrade from the last release removes no resource, and replaces no queue, function or role', () => {
  const today = applied.resources('module.complete');
  const released = Object.entries(applied.resources('module.released'));
  assert.ok(released.length > 40);
  for (const [address, { values }] of released) {
    assert.ok(address in today, `${address} needs a moved block`);
    for (const name of REPLACING[/aws_\w+/.exec(address)?.[0] ?? ''] ?? []) {
      assert.equal(today[address].values[name], values[name], `${address}.${name}`);
    }
  }
});

test('roles and policies get generated names, so that two regions can share a prefix', () => {
  const found = Object.entries(applied.resources('module.complete')).filter(([address]) => /aws_iam_(role|policy)\./.test(address));
  assert.equal(found.length, 5);
  for (const [address, { values }] of found) assert.match(values.name_prefix as string, /^shop-/, address);
});

/** The same inputs for the module, without the ARNs that it must derive from the destinations. */
function variables({ code: _code, destinations: given = {}, ...props }: Attributes): Attributes {
  const destinations = mapValues(given as Attributes, (entry) => (typeof entry === 'string' ? { target: entry } : (entry as Attributes)));
  const isTarget = (arn: Value) => Object.values(destinations).some(({ target }) => String(target).replaceAll('{source}', '*') === arn);
  const withoutTargets = (value: Value) => (Array.isArray(value) ? value.filter((item) => !isTarget(item)) : value);
  const zip = (name: string) => ({ s3_bucket: 'code', s3_key: `${name}_function.zip`, s3_object_version: '7' });
  return {
    ...Object.fromEntries(Object.entries(props).map(([prop, value]) => [snakeCase(prop), withoutTargets(value)])),
    destinations,
    zips: { relay: zip('relay'), purge: zip('purge'), admin: zip('admin') },
    tags: TAGS,
  };
}

/** Drops the attributes that the provider can compute, unless the template sets them. */
function configured(values: Attributes, schema: Schema, wanted: Attributes = {}): Attributes {
  return mapValues(values, (value, key) => {
    const block = schema.block_types?.[key]?.block;
    if (block && Array.isArray(value)) return value.map((item) => configured(item as Attributes, block, wanted[key] as Attributes));
    return schema.attributes?.[key]?.computed && !(key in wanted) ? null : value;
  });
}

/** Removes differences without meaning: empty values, order, a list of one, and numbers or JSON as text. */
function plain(value: Value, key = ''): Value {
  if (value === null || value === '') return null;
  if (key === 'dashboard_body' || key === 'OUTBOX_DESTINATIONS') return JSON.parse(value as string);
  if (typeof value === 'string' && (key.endsWith('policy') || key === 'settings')) return plain(JSON.parse(value));
  if (typeof value !== 'object') return String(value);
  if (Array.isArray(value)) {
    const items = [...new Set(value.map((item) => JSON.stringify(plain(item))))].sort().map((item) => JSON.parse(item));
    return items.length > 1 ? items : (items[0] ?? null);
  }
  const entries = Object.entries(mapValues(value, plain)).filter(([, item]) => item !== null);
  return entries.length > 0 ? Object.fromEntries(entries.sort(([a], [b]) => a.localeCompare(b))) : null;
}
