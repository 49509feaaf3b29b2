import assert from 'node:assert/strict';
import * as fs from 'node:fs';
import * as path from 'node:path';
import { test } from 'node:test';
import { App, Aws, CfnParameter, Stack } from 'aws-cdk-lib';
import { EventBus } from 'aws-cdk-lib/aws-events';
import { Role, ServicePrincipal } from 'aws-cdk-lib/aws-iam';
import { Key } from 'aws-cdk-lib/aws-kms';
import { Topic } from 'aws-cdk-lib/aws-sns';
import { Queue, QueueEncryption } from 'aws-cdk-lib/aws-sqs';
import { OutboxRelay, type OutboxRelayProps } from '../lib';
import { exampleOf, PARAMETERS, wordsOfBoolean } from '../lib/parameters';
import { LEAST, MIGRATING, PAUSING, stackOf, synthesized, TENANTS, ZIPS } from './support/cases';
import type { Template, Value } from './support/resolve';

/** What is wrong with each, in place of the same prop of `LEAST`, and the prop that is named if another one is. */
const REFUSED: [prop: string, value: unknown, named?: string][] = [
  ['databaseHost', ''],
  ['databaseHost', undefined],
  ['databaseHost', 'db.example.com:5432'],
  ['databaseHost', 'postgres://db.example.com/shop'],
  ['backoffMaxMs', 999],
  ['backoffBaseMs', 300_001, 'backoffMaxMs'],
  ['databasePort', 0],
  ['databasePort', 65_536],
  ['databasePort', 54.32],
  ['schema', 'x'.repeat(64)],
  ['databaseAuth', 'password'],
  ['databaseResourceId', 'shop'],
  ['databaseResourceId', 'db-A, db-B'],
  ['databaseResourceId', 'db-A,db-B,db-C,db-D,db-E'],
  ['databaseResourceId', `db-${Aws.ACCOUNT_ID},db-B,db-C,db-D,db-E`],
  ['databaseResourceId', undefined],
  ['relayDatabaseUser', undefined],
  ['adminDatabaseUser', ''],
  ['subnetIds', []],
  ['securityGroupIds', []],
  ['destinations', {}],
  ['destinationsFile', '/opt/destinations.json', 'destinations'],
  ['vpcId', 'my-vpc'],
  ['destinations', TENANTS.destinations, 'destinations.orders'],
  ['sourceSecretPrefix', 'tenants/*'],
  ['dashboard', 'off'],
  ['relayEnabled', 'false'],
  ['namePrefix', '-x'],
  ['purgeAlarmHours', 1],
  ['scheduleState', 'OFF'],
  ['linger', 'on'],
  ['retentionHours', -1],
  ['retentionHours', 87_601],
  ['alarmTopicArn', undefined],
  ['alarmTopicArn', ''],
  ['alarmTopicArn', 'alarms'],
  ['claimCheckLocation', 's3://my-bucket/*'],
  ['archiveLocation', 's3://my-archive/'],
  ['architecture', 'x86-64'],
  ['memorySize', 64],
  ['concurrency', 257],
  ['reservedConcurrency', 0],
  ['logLevel', 'warning'],
  ['logRetentionDays', 31],
  ['metricsNamespace', 'off'],
  ['oldestDueLimitSeconds', 0],
  ['alarmPeriodSeconds', 90],
];

for (const [prop, value, named = prop] of REFUSED) {
  test(`${prop} ${JSON.stringify(value)} is refused with the prop, the value, what is allowed and an example`, () => {
    assert.throws(() => stackOf({ ...LEAST, [prop]: value } as OutboxRelayProps), (error: Error) => {
      const isNamed = error.message.startsWith(`OutboxRelay: ${named} is `);
      return isNamed && /; allowed: .+; for example: .+/.test(error.message);
    });
  });
}

test('an example of an error is one that is allowed', () => {
  const ofAnotherType = ['destinations', 'subnetIds', 'securityGroupIds', 'queueArns', 'topicArns', 'eventBusArns', 'destinationKmsKeyArns', 'layers', 'producerDatabaseUsers'];
  for (const [name, parameter] of Object.entries(PARAMETERS)) {
    const prop = name.charAt(0).toLowerCase() + name.slice(1);
    if (ofAnotherType.includes(prop) || prop.endsWith('UserArns') || prop === 'destinationsFile') continue;
    const isNumber = typeof parameter.Default === 'number' || ['concurrency', 'reservedConcurrency', 'retentionHours'].includes(prop);
    const example = exampleOf(prop);
    const value = isNumber ? Number(example) : wordsOfBoolean(parameter) ? example === 'true' : example;
    assert.doesNotThrow(() => stackOf({ ...LEAST, [prop]: value, relaySecretArn: 'a', adminSecretArn: 'b' }), prop);
  }
});

test('a password in sources is refused and not shown', () => {
  for (const sources of ['[{"name": "a",\n"admin_password": "s3cret"}]', "SELECT 's3cret' AS RELAY_PASSWORD"]) {
    const isDiscreet = ({ message }: Error) => message.startsWith('OutboxRelay: sources is ') && !message.includes('s3cret');
    assert.throws(() => stackOf({ ...LEAST, sources }), isDiscreet);
  }
});

test('{source} in a target becomes a wildcard in the grant', () => {
  assert.deepEqual(synthesized({ ...TENANTS, queueArns: undefined }), synthesized(TENANTS));
});

test('secret needs both secrets', () => {
  const secret = { ...LEAST, databaseAuth: 'secret', relaySecretArn: 'arn:relay' } as const;
  assert.throws(() => stackOf(secret), /OutboxRelay: adminSecretArn is "".*what databaseAuth secret needs/);
});

test('a secret or a TLS mode that would stop the relay is refused', () => {
  const arn = 'arn:aws:secretsmanager:eu-west-1:123456789012:secret:login-AbCdEf';
  const secret = { ...LEAST, databaseAuth: 'secret', relaySecretArn: arn, adminSecretArn: arn } as const;
  assert.throws(() => stackOf({ ...secret, relaySecretArn: 'shop/relay' }), /relaySecretArn is "\(not shown\)"/);
  assert.throws(() => stackOf({ ...LEAST, databaseSslMode: 'disable' }), /which databaseAuth iam needs/);
  assert.throws(() => stackOf({ ...secret, databaseSslMode: 'disable', databaseCaFile: '/opt/ca.pem' }), /which databaseCaFile needs/);
  assert.doesNotThrow(() => stackOf({ ...secret, databaseSslMode: 'disable' }));
});

test('a value that only CloudFormation knows is left to it', () => {
  const stack = new Stack(new App(), 'outbox');
  const host = new CfnParameter(stack, 'Host').valueAsString;
  const subnetIds = new CfnParameter(stack, 'Subnets', { type: 'List<AWS::EC2::Subnet::Id>' }).valueAsList;
  assert.doesNotThrow(() => new OutboxRelay(stack, 'Outbox', { ...LEAST, databaseHost: host, subnetIds }));
});

test('queues and topics of the app are destinations, with their keys, and their settings go along', () => {
  const app = new App();
  const stack = new Stack(app, 'outbox');
  const key = new Key(stack, 'Key');
  const orders = new Queue(stack, 'Orders', { encryption: QueueEncryption.KMS, encryptionMasterKey: key });
  const events = new Topic(stack, 'Events');
  const destinations = { orders: { target: orders, maxBytes: 262_144, fair: true, onDead: 'hold' as const, batchGroups: false }, events };
  new OutboxRelay(stack, 'Outbox', { ...LEAST, destinations, queueArns: undefined });
  const template = app.synth().getStackByName('outbox').template as Template;

  const arn = (construct: Queue | Key, attribute = 'Arn') => {
    return { 'Fn::GetAtt': [stack.getLogicalId(construct.node.defaultChild as never), attribute] };
  };
  const topic = { Ref: stack.getLogicalId(events.node.defaultChild as never) };
  const statements = statementsOf(template, 'Relay');
  assert.deepEqual(statements.SendToQueues?.Resource, [arn(orders)]);
  assert.deepEqual(statements.PublishToTopics?.Resource, [topic]);
  assert.deepEqual(statements.EncryptForDestinations?.Resource, [arn(key)]);
  const written = variablesOf(template, 'Relay').OUTBOX_DESTINATIONS as { 'Fn::Join': [string, Value[]] };
  const json = written['Fn::Join'][1].map((part) => (typeof part === 'string' ? part : 'ARN')).join('');
  const settings = { target: 'ARN', max_bytes: 262_144, fair: true, on_dead: 'hold', batch_groups: false };
  assert.deepEqual(JSON.parse(json), { orders: settings, events: 'ARN' });
});

test('maxAge is passed on if it is a duration', () => {
  const target = 'arn:aws:sqs:eu-west-1:123456789012:orders';
  const withMaxAge = (maxAge: string) => synthesized({ ...LEAST, destinations: { orders: { target, maxAge } } });
  const json = variablesOf(withMaxAge('10m'), 'Relay').OUTBOX_DESTINATIONS as string;
  assert.deepEqual(JSON.parse(json), { orders: { target, max_age: '10m' } });
  assert.throws(() => withMaxAge('600'), /destinations\.orders\.maxAge/);
});

test('a destination given by its ARN may be sent to', () => {
  const queue = 'arn:aws:sqs:eu-west-1:123456789012:orders.fifo';
  const topic = 'arn:aws:sns:eu-west-1:123456789012:events';
  const template = synthesized({ ...LEAST, destinations: { orders: queue, events: topic }, queueArns: undefined });
  const statements = statementsOf(template, 'Relay');
  assert.deepEqual([statements.SendToQueues?.Resource, statements.PublishToTopics?.Resource], [[queue], [topic]]);
});

test('where the destinations put large bodies the relay may write, and nowhere else', () => {
  const queue = 'arn:aws:sqs:eu-west-1:123456789012:orders';
  const place = 's3://my-bucket/outbox';
  const of = (claimCheck: string, more: Partial<OutboxRelayProps> = {}) => {
    const orders = { target: queue, claimCheck, claimCheckAbove: 262_144 };
    return { ...LEAST, destinations: { orders, mail: { target: queue, claimCheck: place } }, ...more };
  };
  const template = synthesized(of(place));
  const written = JSON.stringify(statementsOf(template, 'Relay').StoreLargeBodies?.Resource);
  assert.match(written, /my-bucket\/outbox/);
  const json = JSON.parse(variablesOf(template, 'Relay').OUTBOX_DESTINATIONS as string);
  assert.deepEqual(json.orders, { target: queue, claim_check: place, claim_check_above: 262_144 });
  assert.equal(statementsOf(synthesized(LEAST), 'Relay').StoreLargeBodies, undefined);

  for (const refused of ['', 's3://my-bucket/outbox/', 's3://my-bucket/mail', 's3://my-bucket/outbox-2']) {
    const error = /OutboxRelay: destinations\.(orders|mail)\.claimCheck is "[^;]*; allowed: .+; for example: s3:/;
    assert.throws(() => stackOf(of(refused)), error, refused);
  }
  assert.doesNotThrow(() => stackOf(of('s3://my-bucket/mail', { claimCheckLocation: 's3://my-bucket' })));
});

test('a URL without the ARN of its queue is refused', () => {
  const destinations = { orders: 'https://sqs.eu-west-1.amazonaws.com/123456789012/orders' };
  const props = { ...LEAST, destinations };
  assert.throws(() => stackOf({ ...props, queueArns: undefined }), /OutboxRelay: destinations.orders is "https:/);
  assert.doesNotThrow(() => stackOf(props));
  const other = { orders: LEAST.destinations?.orders as string, other: 'https://sqs.eu-west-1.amazonaws.com/123456789012/other' };
  for (const both of [other, { other: other.other, orders: other.orders }]) {
    assert.throws(() => stackOf({ ...LEAST, destinations: both }), /OutboxRelay: destinations.other is "https:/);
  }
});

test('zips are found by architecture, by name, in the folders of cargo-lambda, and where they are said to be', () => {
  const folder = fs.mkdtempSync(path.join(ZIPS, 'layout-'));
  const write = (file: string) => {
    fs.mkdirSync(path.dirname(path.join(folder, file)), { recursive: true });
    fs.writeFileSync(path.join(folder, file), file);
  };
  write('relay-arm64.zip');
  write('relay-x86-64.zip');
  write('purge.zip');
  write('admin/bootstrap.zip');
  const key = (props: Partial<OutboxRelayProps>, name: string) => {
    const template = synthesized({ ...LEAST, ...props });
    return JSON.stringify(functionOf(template, name).Code);
  };
  const found = { code: { zips: folder } };
  const named = (relay: string) => {
    const zips = { relay, purge: path.join(folder, 'purge.zip'), admin: path.join(folder, 'admin/bootstrap.zip') };
    return { code: { zips } };
  };
  for (const [architecture, file] of [['arm64', 'relay-arm64.zip'], ['x86_64', 'relay-x86-64.zip']] as const) {
    assert.equal(key({ ...found, architecture }, 'Relay'), key(named(path.join(folder, file)), 'Relay'), file);
  }
  assert.throws(() => key(named('missing.zip'), 'Relay'), /OutboxRelay: code.zips \(relay, arm64\) is "missing.zip"/);
  fs.rmSync(path.join(folder, 'admin'), { recursive: true });
  assert.throws(() => key(found, 'Admin'), /OutboxRelay: code.zips \(admin, arm64\) is .*admin-arm64.zip.*make package/);
});

test('two outboxes in one app do not share a name', () => {
  const app = new App();
  const names = ['one', 'two'].map((id) => {
    const stack = new Stack(app, id);
    new OutboxRelay(stack, 'Outbox', LEAST);
    return id;
  });
  const assembly = app.synth();
  for (const id of names) {
    const template = assembly.getStackByName(id).template as Template;
    assert.deepEqual(functionOf(template, 'Relay').FunctionName, { 'Fn::Join': ['', [{ Ref: 'AWS::StackName' }, '-relay']] });
  }
});

test('tags reach whatever can be tagged', () => {
  const template = synthesized({ ...LEAST, tags: { team: 'shop' } });
  const tagged = Object.values(template.Resources).filter(({ Properties }) => Properties.Tags);
  const kinds = new Set(tagged.map(({ Type, Properties }) => {
    assert.deepEqual(Properties.Tags, [{ Key: 'team', Value: 'shop' }], Type);
    return Type;
  }));
  for (const kind of ['Lambda::Function', 'Logs::LogGroup', 'IAM::Role', 'SQS::Queue', 'CloudWatch::Alarm']) {
    assert.ok(kinds.has(`AWS::${kind}`), kind);
  }
});

test('who may invoke the admin function is granted as for any function', () => {
  const { stack, outbox } = stackOf(LEAST);
  const operator = new Role(stack, 'Operator', { assumedBy: new ServicePrincipal('ec2.amazonaws.com') });
  outbox.adminFunction.grantInvoke(operator);
  const template = (stack.node.root as App).synth().getStackByName('outbox').template as Template;
  const policy = Object.entries(template.Resources).find(([id]) => id.startsWith('OperatorDefaultPolicy'));
  assert.match(JSON.stringify(policy), /"lambda:InvokeFunction".*OutboxAdminFunction/);
});

test('a reader may invoke only the alias, which must be switched on', () => {
  const { stack, outbox } = stackOf({ ...LEAST, readOnlyAccess: true });
  const reader = new Role(stack, 'Reader', { assumedBy: new ServicePrincipal('ec2.amazonaws.com') });
  outbox.grantRead(reader);
  const template = (stack.node.root as App).synth().getStackByName('outbox').template as Template;
  const resources = Object.entries(template.Resources);
  const [alias] = resources.find(([, { Type }]) => Type === 'AWS::Lambda::Alias') ?? [];
  const [, policy] = resources.find(([id]) => id.startsWith('ReaderDefaultPolicy')) ?? [];
  assert.deepEqual(policy?.Properties.PolicyDocument, {
    Statement: [{ Action: 'lambda:InvokeFunction', Effect: 'Allow', Resource: { Ref: alias } }],
    Version: '2012-10-17',
  });
  assert.throws(() => stackOf(LEAST).outbox.grantRead(reader), /grantRead needs readOnlyAccess/);
});

test('a bus is a destination, as a construct or by its ARN', () => {
  const app = new App();
  const stack = new Stack(app, 'outbox');
  const shop = new EventBus(stack, 'Shop');
  const audit = 'arn:aws:events:eu-west-1:123456789012:event-bus/audit';
  const custom = 'arn:aws:events:eu-west-1:123456789012:event-busv2/orders/abcdefghij0123456789abcde';
  new OutboxRelay(stack, 'Outbox', { ...LEAST, destinations: { shop, audit: { target: audit, detailType: 'Audit' }, custom } });
  const template = app.synth().getStackByName('outbox').template as Template;
  assert.match(JSON.stringify(variablesOf(template, 'Relay').OUTBOX_DESTINATIONS), /detail_type\W+Audit/);
  const statements = statementsOf(template, 'Relay');
  assert.deepEqual(statements.SendToBuses?.Resource, [stack.resolve(shop.eventBusArn), audit, custom]);
  assert.equal(statements.PublishToTopics, undefined);
});

test('a producer, the relay and the admin function get rights on the wake queue only', () => {
  const { stack, outbox } = stackOf(PAUSING);
  const producer = new Role(stack, 'Producer', { assumedBy: new ServicePrincipal('ec2.amazonaws.com') });
  outbox.grantWake(producer);
  const template = (stack.node.root as App).synth().getStackByName('outbox').template as Template;
  const url = stack.resolve(outbox.wakeQueue?.queueUrl) as { Ref: string };
  assert.match(url.Ref, /^OutboxWakeQueue/);
  const send = { Action: 'sqs:SendMessage', Effect: 'Allow', Resource: { 'Fn::GetAtt': [url.Ref, 'Arn'] } };
  assert.deepEqual(propertiesOf(template, 'ProducerDefaultPolicy').PolicyDocument, { Statement: [send], Version: '2012-10-17' });
  const arn = new RegExp(`^\\{"Fn::GetAtt":\\W+${url.Ref}\\W+Arn\\W+$`);
  assert.match(JSON.stringify(statementsOf(template, 'Relay').UseWakeQueue?.Resource), arn);
  assert.match(JSON.stringify(statementsOf(template, 'Admin').WakeRelay?.Resource), arn);
  for (const name of ['Relay', 'Admin']) assert.deepEqual(variablesOf(template, name).OUTBOX_WAKE_QUEUE_URL, url);
  assert.throws(() => stackOf(LEAST).outbox.grantWake(producer), /grantWake needs wakeUp/);
});

test('by default the stack has nothing for wakes, pauses or buses', () => {
  assert.doesNotMatch(JSON.stringify(synthesized(LEAST)), /wake|_IDLE_|_INTERVAL_|_TRUST|events:/i);
});

test('without subnets there is no VPC, security group or EC2 permission', () => {
  assert.doesNotMatch(JSON.stringify(synthesized(PAUSING)), /VpcConfig|SecurityGroup|ec2:/);
});

test('new code of the admin function migrates again', () => {
  const migration = (admin: string) => {
    const zips = { relay: `${ZIPS}/relay.zip`, purge: `${ZIPS}/purge.zip`, admin: `${ZIPS}/${admin}` };
    return Object.values(synthesized({ ...MIGRATING, code: { zips } }).Resources).find(({ Type }) => Type === 'Custom::OutboxMigration');
  };
  const first = migration('admin.zip');
  assert.deepEqual(migration('admin.zip'), first);
  assert.notDeepEqual(migration('purge.zip'), first);
});

test('an hourly timer and a database that pauses change defaults, but no other value', () => {
  const timing = (props: OutboxRelayProps) => {
    const template = synthesized(props);
    for (const name of ['Relay', 'Purge', 'Admin']) assert.equal(variablesOf(template, name).OUTBOX_DATABASE_IDLE_SECONDS, '60');
    const variables = variablesOf(template, 'Relay');
    const alarms = ['BacklogAge', 'HeldGroups', 'LongPause', 'WakeFailures'];
    const periods = alarms.map((name) => propertiesOf(template, `Outbox${name}Alarm`).Period);
    return {
      intervals: [...new Set([variables.OUTBOX_RUN_INTERVAL_SECONDS, ...periods].map(Number))],
      connect: Number(variables.OUTBOX_DATABASE_CONNECT_TIMEOUT_SECONDS),
      purge: propertiesOf(template, 'OutboxPurgeFunctionTimer').ScheduleExpression,
      purgeAlarm: Number(propertiesOf(template, 'OutboxPurgeNotRunningAlarm').EvaluationPeriods),
    };
  };
  assert.deepEqual(timing(PAUSING), { intervals: [3600], connect: 40, purge: 'rate(1 day)', purgeAlarm: 48 });
  const own = { ...PAUSING, alarmPeriodSeconds: 7200, databaseConnectTimeoutSeconds: 10, purgeSchedule: 'rate(3 hours)' };
  assert.deepEqual(timing(own), { intervals: [7200], connect: 10, purge: 'rate(3 hours)', purgeAlarm: 48 });
  assert.equal(timing({ ...own, purgeAlarmHours: 12 }).purgeAlarm, 12);
});

function propertiesOf(template: Template, prefix: string): Record<string, Value> {
  const found = Object.entries(template.Resources).find(([id]) => id.startsWith(prefix));
  assert.ok(found, prefix);
  return found[1].Properties;
}

function functionOf(template: Template, name: string): Record<string, Value> {
  const found = Object.entries(template.Resources).find(([id, { Type }]) => {
    return Type === 'AWS::Lambda::Function' && id.startsWith(`Outbox${name}Function`);
  });
  return found?.[1].Properties as Record<string, Value>;
}

function variablesOf(template: Template, name: string): Record<string, Value> {
  return (functionOf(template, name).Environment as { Variables: Record<string, Value> }).Variables;
}

/** The statements of a function's own policy, by their Sid. */
function statementsOf(template: Template, name: string): Record<string, Record<string, Value>> {
  const [, role] = Object.entries(template.Resources).find(([id]) => id.startsWith(`Outbox${name}Role`)) ?? [];
  const [policy] = role?.Properties.Policies as { PolicyDocument: { Statement: Record<string, Value>[] } }[];
  return Object.fromEntries(policy?.PolicyDocument.Statement.map((statement) => [statement.Sid, statement]) ?? []);
}
