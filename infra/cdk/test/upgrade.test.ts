// What happens to a stack of the last release when it is updated to today's template.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { test } from 'node:test';
import * as included from '../template.json';
import { CASES, LEAST, PAUSING, synthesized } from './support/cases';
import { git, lastRelease } from './support/released';
import { Resolver, type Template, type Value } from './support/resolve';
import { PACKAGE, parameters, translate } from './support/sam';

const today = included as unknown as Template;
const types = [...new Set(Object.values(today.Resources).map(({ Type }) => Type))];
const printed = execFileSync(process.env.SAM_PYTHON as string, [`${PACKAGE}/test/support/schemas.py`, ...types]);
const replacing = JSON.parse(printed.toString()) as Record<string, string[]>;
const released = JSON.parse(git('show', `${lastRelease()}:infra/cdk/template.json`).toString()) as Template;

const FORMER_LOGINS = { RelayDatabaseUser: 'outbox_relay_login', AdminDatabaseUser: 'outbox_admin_login' };

test('an update of a stack of the last release replaces or deletes nothing', () => {
  assert.ok(replacing['AWS::SQS::Queue']?.includes('QueueName'));
  for (const [name, props] of Object.entries(CASES)) {
    const given = Object.entries(parameters(props as never)).filter(([parameter]) => released.Parameters?.[parameter]);
    const kept: Record<string, string> = { ...defaults(released), ...Object.fromEntries(given) };
    // An upgrade keeps the option, or turns it on.
    for (const MigrateInDeploy of [kept.MigrateInDeploy, 'true']) {
      const after = identities(today, { ...kept, MigrateInDeploy });
      for (const [id, before] of Object.entries(identities(released, kept))) assert.deepEqual(after[id], before, `${id} of "${name}"`);
    }
  }
});

// SAM keeps the value of each parameter that a deploy doesn't name. A new default therefore never reaches an older stack.
test('no default has changed since the last release', () => {
  // These two have lost their defaults, and the next test covers them.
  const now: Record<string, string> = { ...defaults(today), ...FORMER_LOGINS };
  for (const [name, before] of Object.entries(defaults(released))) {
    assert.equal(now[name], before, `an upgraded stack keeps ${name}=${before}: make the template handle both values`);
  }
});

test('a stack keeps the former default logins, and a new one with iam must name its own', () => {
  const broken = (given: Record<string, string>) =>
    new Resolver(translate([]).template, { ...parameters(LEAST as never), ...given }).brokenRules().length;
  const { RelayDatabaseUser, AdminDatabaseUser } = defaults(today);
  assert.deepEqual([broken(FORMER_LOGINS), broken({ RelayDatabaseUser }), broken({ AdminDatabaseUser })], [0, 1, 1]);
});

test("a rollback to the last release's template replaces nothing", () => {
  for (const [name, props] of Object.entries(CASES)) {
    const kept = { ...defaults(today), ...parameters(props as never) };
    const after = identities(released, kept);
    const before = identities(today, kept);
    for (const id of Object.keys(after)) assert.deepEqual(after[id], before[id], `${id} of "${name}"`);
  }
});

test('a stack keeps its retention of 168 hours, and a new one passes none', () => {
  const hours = (given: Record<string, string>) => {
    const environment = property('PurgeFunction', 'Environment', LEAST, given);
    return (environment as { Variables: Record<string, string> }).Variables.OUTBOX_RETENTION_HOURS;
  };
  assert.match('168', new RegExp(included.Parameters.RetentionHours.AllowedPattern));
  assert.deepEqual([hours({ RetentionHours: '168' }), hours({})], ['168', '']);
});

test('a stack must name an alarm topic or none', () => {
  const isAccepted = (value: string) => new RegExp(included.Parameters.AlarmTopicArn.AllowedPattern).test(value);
  assert.equal(defaults(today).AlarmTopicArn, undefined);
  assert.deepEqual(['', 'none', 'arn:aws:sns:eu-west-1:123456789012:alarms'].map(isAccepted), [false, true, true]);
});

test('a stack that kept the alarm period of 300 seconds gets the same hourly setup as a new one', () => {
  const resources = (given: Record<string, string>) => {
    const resolver = new Resolver(today, { ...parameters(PAUSING as never), ...given });
    return Object.values(today.Resources)
      .filter(({ Condition }) => !Condition || resolver.holds(Condition))
      .map(({ Properties }) => resolver.resolve(Properties));
  };
  assert.deepEqual(resources({ AlarmPeriodSeconds: '300' }), resources({}));
});

// The template can't tell a kept 16 from one that the user chose to protect a consumer.
test('a stack that kept the concurrency of 16 keeps that limit, and a new one lets the relay choose', () => {
  const setting = (given: Record<string, string>) => {
    const resolver = new Resolver(today, { ...parameters(LEAST as never), ...given });
    const environment = resolver.resolve(today.Resources.RelayFunction.Properties.Environment);
    return (environment as { Variables: Record<string, string> }).Variables.OUTBOX_CONCURRENCY;
  };
  assert.match('16', new RegExp(included.Parameters.Concurrency.AllowedPattern));
  assert.deepEqual([setting({ Concurrency: '16' }), setting({})], ['16', '']);
});

test("the purge's default memory follows the archive, and a stored number stays", () => {
  const mb = (given: Record<string, string>) => Number(property('PurgeFunction', 'MemorySize', LEAST, given));
  const archive = { ArchiveLocation: 's3://archive' };
  assert.deepEqual([mb({}), mb({ ArchiveLocation: 'off' }), mb(archive)], [128, 128, 1769]);
  assert.deepEqual([mb({ PurgeMemorySize: '1769' }), mb({ ...archive, PurgeMemorySize: '128' })], [1769, 128]);

  const pattern = new RegExp(included.Parameters.PurgeMemorySize.AllowedPattern);
  for (let size = 0; size < 20_000; size++) assert.equal(pattern.test(String(size)), size === 0 || (size >= 128 && size <= 10_240));
});

test('with a database that pauses, the alarm waits 48 hours for a purge on any schedule', () => {
  for (const PurgeSchedule of ['rate(1 hour)', 'rate(6 hours)']) {
    assert.equal(Number(property('PurgeNotRunningAlarm', 'EvaluationPeriods', PAUSING, { PurgeSchedule })), 48);
  }
});

test('an alarm period of 300 seconds still goes with wakes and a fast schedule', () => {
  const props = { ...LEAST, wakeUp: true, schedule: 'rate(2 minutes)', alarmPeriodSeconds: 300 };
  assert.deepEqual(new Resolver(translate([]).template, parameters(props as never)).brokenRules(), []);
  assert.ok(synthesized(props));
});

// The CDK derives a logical id from the construct's path, and another id replaces the resource.
test('the construct keeps its logical ids', () => {
  const ids = Object.keys(synthesized(PAUSING).Resources);
  const kept = ['OutboxRelayFunction06AC0060', 'OutboxRelayRole339AB7F7', 'OutboxFailureQueue99537A53', 'OutboxWakeQueueF74598C6'];
  for (const id of kept) assert.ok(ids.includes(id), id);
});

function property(resource: string, name: string, props: object, given: Record<string, string>): Value | undefined {
  return new Resolver(today, { ...parameters(props as never), ...given }).resolve(today.Resources[resource].Properties[name]);
}

function defaults(template: Template): Record<string, string> {
  const optional = Object.entries(template.Parameters ?? {}).filter(([, { Default }]) => Default !== undefined);
  return Object.fromEntries(optional.map(([name, { Default }]) => [name, String(Default)]));
}

/** For each resource of the stack, its type and the properties whose change would replace it. */
function identities(template: Template, given: Record<string, string>): Record<string, Value> {
  const resolver = new Resolver(template, given);
  const made = Object.entries(template.Resources).filter(([, { Condition }]) => !Condition || resolver.holds(Condition));
  return Object.fromEntries(
    made.map(([id, { Type, Properties }]) => {
      const values = (replacing[Type] ?? []).map((name) => [name, name in Properties ? resolver.resolve(Properties[name]) : undefined]);
      return [id, { Type, ...Object.fromEntries(values) }];
    }),
  );
}
