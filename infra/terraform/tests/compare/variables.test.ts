// Checks that the variables accept and refuse what the template's parameters do.

import assert from 'node:assert/strict';
import * as fs from 'node:fs';
import { test } from 'node:test';
import { ACCEPTED, REFUSED, verdicts } from '../../../cdk/dist/test/support/options';
import type { Value } from '../../../cdk/dist/test/support/resolve';
import { translate } from '../../../cdk/dist/test/support/sam';
import { type Attributes, MODULE, snakeCase, Workspace } from './terraform';

/** Variables, and those that must be refused. */
type Trial = [variables: Attributes, ...refused: string[]];

const QUEUE = 'arn:aws:sqs:eu-west-1:123456789012:orders';
const SECRET = 'arn:aws:secretsmanager:eu-west-1:123456789012:secret:login';
const ZIPS = { relay: { path: 'r.zip' }, purge: { path: 'p.zip' }, admin: { path: 'a.zip' } };
const orders = (options: Attributes) => ({ destinations: { orders: { target: QUEUE, ...options } } });
const QUERY = 'SELECT slug AS name FROM tenant';
const DATABASE = { database_host: 'db', database_name: 'shop', relay_database_user: 'shop_relay', admin_database_user: 'shop_admin' };
const LEAST = { subnet_ids: ['subnet-1'], ...DATABASE, alarm_topic_arn: 'none', zips: ZIPS, ...orders({}) };

/** Samples for the numbers that the template checks with a pattern. */
const NUMBERS: Record<string, string[]> = {
  PurgeMemorySize: ['0', '127', '128', '128.5', '10240', '10241'],
  RetentionHours: ['-1', '0', '1.5', '87600', '87601'],
};

const RULES: Record<string, Trial[]> = {
  FunctionsNeedASecurityGroup: [[{}]], // The module looks the VPC up.
  IamNeedsTheResourceId: [[{}]], // The module only warns.
  IamNeedsTheLogins: [
    [{ relay_database_user: null }, 'relay_database_user'],
    [{ admin_database_user: '' }, 'admin_database_user'],
    [{ database_auth: 'secret', relay_secret_arn: SECRET, admin_secret_arn: SECRET, relay_database_user: null, admin_database_user: null }],
  ],
  AVpcNeedsSubnets: [
    [{ subnet_ids: [], vpc_id: 'vpc-1' }, 'vpc_id'],
    [{ subnet_ids: [], security_group_ids: ['sg-1'] }, 'security_group_ids'],
  ],
  DestinationsComeFromOnePlace: [
    [{ destinations: {} }, 'destinations_file'],
    [{ destinations_file: '/opt/destinations.json' }, 'destinations_file'],
  ],
  SecretNeedsTheSecrets: [
    [{ database_auth: 'secret', admin_secret_arn: SECRET }, 'relay_secret_arn'],
    [{ database_auth: 'secret', relay_secret_arn: SECRET }, 'admin_secret_arn'],
  ],
  MigratingNeedsTheOwner: [[{ migrate_in_deploy: true }, 'migrate_in_deploy']],
  WakesLeaveRoomForTheTimer: [[{ wake_up: true, reserved_concurrency: 2 }, 'reserved_concurrency']],
  SourcesNeitherLingerNorFanOut: [
    [{ sources: QUERY, linger: true }, 'sources'],
    [{ sources: QUERY, fanout_threshold: 5000 }, 'sources'],
  ],
  SourcesLeaveRoomForTheTimer: [
    [{ sources: QUERY, wake_up: true, reserved_concurrency: 10 }, 'sources'],
    [{ sources: QUERY, wake_up: true, reserved_concurrency: 11 }],
    [{ sources: QUERY, wake_up: true, source_concurrency: 1000 }],
  ],
  AlarmsKnowTheSchedule: [
    [{ wake_up: true, schedule: 'rate(15 minutes)' }, 'alarm_period_seconds'],
    [{ wake_up: true, schedule: 'rate(15 minutes)', database_pauses: true, alarm_period_seconds: 300 }, 'alarm_period_seconds'],
  ],
  APauseNeedsAnIdleRelay: [
    [{ database_pauses: true, wake_up: true }, 'database_pauses'],
    [{ database_pauses: true, schedule: 'rate(1 hour)' }, 'database_pauses'],
  ],
};

const { template } = translate([]);
const parameters = Object.entries(template.Parameters ?? {});

test('the module is valid, and a first plan needs only the required variables', () => {
  const workspace = new Workspace();
  workspace.copy('.');
  workspace.run('init');
  workspace.run('validate');
  assert.match(workspace.run('test'), /Success! [1-9]/);
});

test('a plan without the name of the database or an alarm topic is refused', () => {
  for (const name of ['database_name', 'alarm_topic_arn']) {
    const workspace = new Workspace();
    workspace.copy('variables.tf');
    workspace.write('terraform.tfvars.json', JSON.stringify({ ...LEAST, [name]: undefined }));
    assert.throws(() => workspace.run('plan', '-input=false'), new RegExp(`input variable "${name}" is not set`));
  }
  plan([[{ alarm_topic_arn: '' }, 'alarm_topic_arn']]);
});

test("each variable has its parameter's limits", () => {
  // To save time, trial N tries the Nth sample of every variable.
  const trials: Trial[] = [];
  for (const [parameter, limits] of parameters) {
    // These depend on other variables, so they have their own tests.
    if (['Sources', 'BackoffMaxMs', 'DatabaseSslMode'].includes(parameter)) continue;
    for (const [index, [value, isValid]] of samples(parameter, limits).entries()) {
      trials[index] ??= [{ relay_secret_arn: SECRET, admin_secret_arn: SECRET, backoff_max_ms: 86_400_000 }];
      const trial = trials[index];
      trial[0][snakeCase(parameter)] = value;
      if (!isValid) trial.push(snakeCase(parameter));
    }
  }
  plan(trials);
});

test("the longest backoff has its parameter's limits, and is at least the first", () => {
  const limits = samples('BackoffMaxMs', template.Parameters?.BackoffMaxMs ?? assert.fail()).map(([value, isValid]): Trial => {
    const variables = { backoff_base_ms: 1, backoff_max_ms: value };
    return isValid ? [variables] : [variables, 'backoff_max_ms'];
  });
  plan([...limits, [{ backoff_base_ms: 600_000 }, 'backoff_max_ms']]);
});

test('TLS may be off only where the relay accepts that', () => {
  plan([
    [{ database_ssl_mode: 'require' }, 'database_ssl_mode'],
    [{ database_ssl_mode: 'disable', database_auth: 'secret', relay_secret_arn: SECRET, admin_secret_arn: SECRET }],
    [{ database_ssl_mode: 'disable' }, 'database_ssl_mode'],
    [{ database_ssl_mode: 'disable', database_host: 'localhost' }],
    [{ database_ssl_mode: 'disable', database_host: 'localhost', database_ca_file: '/opt/ca.pem' }, 'database_ssl_mode'],
  ]);
});

test("the module covers the template's rules", () => {
  assert.deepEqual(Object.keys(RULES).sort(), Object.keys(template.Rules ?? {}).sort());
  plan(Object.values(RULES).flat());
});

test('mistakes in zips, destinations and the host are refused', () => {
  plan([
    [{ zips: { relay: ZIPS.relay } }, 'zips'],
    [{ zips: { ...ZIPS, admin: { s3_bucket: 'code' } } }, 'zips'],
    [{ zips: { ...ZIPS, admin: { path: 'a.zip', s3_bucket: 'code', s3_key: 'a.zip' } } }, 'zips'],
    [orders({ target: 'orders' }), 'destinations'],
    [orders({ target: `${QUEUE}*` }), 'destinations'],
    [orders({ target: 'arn:aws:events:eu-west-1:123456789012:event-busv2/shop' }), 'destinations'],
    [orders({ on_dead: 'stop' }), 'destinations'],
    [orders({ max_byte: 262144 }), 'destinations'],
    [orders({ max_bytes: 'many' }), 'destinations'],
    [orders({ max_bytes: '262144', fair: 'true' })],
    [{ destinations: { orders: QUEUE } }, 'destinations'],
    [orders({ envelope: 'xml' }), 'destinations'],
    [orders({ claim_check: 's3://bodies' }), 'claim_check_location'],
    [{ ...orders({ claim_check: 's3://bodies-2' }), claim_check_location: 's3://bodies' }, 'claim_check_location'],
    [{ database_host: 'db:5432' }, 'database_host'],
    [{ database_resource_id: 'db-A, db-B' }, 'database_resource_id'],
  ]);
});

test("a destination's options are checked as the relay checks them", () => {
  plan([[{ destinations: ACCEPTED }], ...REFUSED.map(({ destination }): Trial => [orders(destination), 'destinations'])]);
});

// A plan for each would take minutes, so one plan evaluates the variable's conditions on all of them.
test("generated destinations get the relay's verdict", () => {
  const source = fs.readFileSync(`${MODULE}/variables.tf`, 'utf8');
  const variable = /^variable "destinations" \{$.*?^\}$/ms.exec(source)?.[0] ?? '';
  const conditions = [...variable.matchAll(/^ {4}condition += (.*?)\n {4}error_message/gms)].map(([, condition]) => condition);
  const isAccepted = `alltrue([${conditions.join(',\n').replaceAll('var.destinations', 'destinations')}])`;

  const cases = verdicts();
  const workspace = new Workspace();
  workspace.write('variables.tf', 'variable "cases" {\ntype = any\n}');
  workspace.write('outputs.tf', `output "verdicts" {\nvalue = [for destinations in var.cases : ${isAccepted}]\n}`);
  workspace.write('terraform.tfvars.json', JSON.stringify({ cases: cases.map(({ name, destination }) => ({ [name]: destination })) }));
  workspace.run('apply', '-auto-approve');
  const found: boolean[] = JSON.parse(workspace.run('output', '-json')).verdicts.value;
  assert.deepEqual(cases.filter((it, index) => it.isAccepted !== found[index]), []);
});

test('sources are a list or a query without passwords, and only they allow {source} in a target', () => {
  plan([
    [{ sources: '[{"name": "a", "relay_user": "a", "relay_password": "s3cret"}]' }, 'sources'],
    [{ sources: "SELECT 'a' AS name,\n's3cret' AS OWNER_PASSWORD" }, 'sources'],
    [{ sources: '' }, 'sources'],
    [orders({ target: `${QUEUE}-{source}` }), 'sources'],
    [{ ...orders({ target: `${QUEUE}-{source}` }), sources: '[{"name": "a"}]' }],
  ]);
});

/** Values on both sides of each limit, and whether the template accepts them. */
function samples(parameter: string, limits: Attributes): [Value, boolean][] {
  const { MinValue, MaxValue, MinLength, MaxLength, AllowedValues, AllowedPattern } = limits;
  const found: [Value, boolean][] = [];
  if (typeof MinValue === 'number') found.push([MinValue, true], [MinValue - 1, false]);
  if (typeof MaxValue === 'number') found.push([MaxValue, true], [MaxValue + 1, false]);
  if (typeof MinLength === 'number') found.push(['a'.repeat(MinLength), true], ['a'.repeat(MinLength - 1), false]);
  if (typeof MaxLength === 'number') found.push(['a'.repeat(MaxLength), true], ['a'.repeat(MaxLength + 1), false]);
  if (Array.isArray(AllowedValues) && !AllowedValues.every((value) => /^(on|off|true|false)$/.test(String(value)))) {
    for (const value of [...AllowedValues, 999]) found.push([value, value !== 999]);
  }
  if (typeof AllowedPattern === 'string') {
    const numbers = NUMBERS[parameter] ?? ['0', '1', '1.5', '256', '257'];
    const values = /(Concurrency|MemorySize|Hours)$/.test(parameter) ? numbers : ['off', 'prx-1', 's3://abc/*', 's3://abc/'];
    for (const value of values) found.push([value, new RegExp(AllowedPattern).test(value)]);
  }
  return found;
}

/** Plans variables.tf alone, which is much faster than starting the provider. */
function plan(trials: Trial[]): void {
  const runs = trials.map(([variables, ...refused], index) => {
    const lines = Object.entries({ ...LEAST, ...variables }).map(([name, value]) => `${name} = ${JSON.stringify(value)}`);
    return `run "trial_${index}" {
      command = plan
      expect_failures = [${refused.map((name) => `var.${name}`).join(', ')}]
      variables {\n${lines.join('\n')}\n}
    }\n`;
  });
  const workspace = new Workspace();
  workspace.copy('variables.tf');
  workspace.write('trials.tftest.hcl', runs.join(''));
  assert.match(workspace.run('test'), new RegExp(`Success! ${trials.length} passed`));
}
