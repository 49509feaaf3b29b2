// Resources that the app imports or looks up.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { App, CfnParameter, Stack } from 'aws-cdk-lib';
import { Annotations, Match, Template as Assertions } from 'aws-cdk-lib/assertions';
import { GatewayVpcEndpointAwsService, InterfaceVpcEndpointAwsService, Vpc } from 'aws-cdk-lib/aws-ec2';
import { EventBus } from 'aws-cdk-lib/aws-events';
import { Alias } from 'aws-cdk-lib/aws-kms';
import * as rds from 'aws-cdk-lib/aws-rds';
import { Secret } from 'aws-cdk-lib/aws-secretsmanager';
import { Topic } from 'aws-cdk-lib/aws-sns';
import { Queue } from 'aws-cdk-lib/aws-sqs';
import { StringParameter } from 'aws-cdk-lib/aws-ssm';
import { OutboxRelay } from '../lib';
import { LEAST, LOGINS, MIGRATING } from './support/cases';
import { Resolver, type Template, type Value } from './support/resolve';

const ACCOUNT = 'eu-west-1:123456789012';
const SECRETS = `arn:aws:secretsmanager:${ACCOUNT}:secret`;
const BASE = { code: LEAST.code, destinations: LEAST.destinations, databaseName: 'shop', ...LOGINS, alarmTopicArn: 'none' };

// The CDK's own validation of templates is slow, and warns of the placeholders of its own look-ups.
process.env.CDK_VALIDATION = 'false';

function newStack(context: Record<string, unknown> = {}): Stack {
  const app = new App({ context: { '@aws-cdk/core:enablePartitionLiterals': true, ...context } });
  return new Stack(app, 'shop', { env: { account: '123456789012', region: 'eu-west-1' } });
}

/** Runs the app as the CDK's command does: with placeholders, and again with the answers to its look-ups. */
function lookedUp(define: (stack: Stack) => void, answer: (provider: string, key: string) => unknown): Stack {
  const first = newStack();
  define(first);
  const { missing = [] } = (first.node.root as App).synth().manifest;
  assert.notEqual(missing.length, 0);
  const second = newStack(Object.fromEntries(missing.map(({ provider, key }) => [key, answer(provider, key)])));
  define(second);
  return second;
}

function propertiesOf(stack: Stack, id: string): Record<string, Value> {
  const template = Assertions.fromStack(stack).toJSON() as Template;
  const [, resource] = Object.entries(template.Resources).find(([it]) => it.slice(0, -8) === `Outbox${id}`) ?? assert.fail(id);
  return new Resolver(template, { Name: 'shop/owner' }).resolve(resource.Properties) as Record<string, Value>;
}

function granted(stack: Stack, role: string, sid: string): Value | undefined {
  const [policy] = propertiesOf(stack, role).Policies as { PolicyDocument: { Statement: Record<string, Value>[] } }[];
  return policy.PolicyDocument.Statement.find(({ Sid }) => Sid === sid)?.Resource;
}

function settingsOf(stack: Stack, id: string): Record<string, string> {
  return (propertiesOf(stack, id).Environment as { Variables: Record<string, string> }).Variables;
}

function warningsOf(stack: Stack): string[] {
  return Annotations.fromStack(stack)
    .findWarning('/shop/Outbox', Match.anyValue())
    .map(({ entry }) => String(entry.data));
}

const FOUND_VPC = {
  vpcId: 'vpc-0123456789abcdef0',
  availabilityZones: [],
  subnetGroups: [
    { name: 'App', type: 'Private', subnets: [{ subnetId: 'subnet-0123456789abcdef0', availabilityZone: 'a', routeTableId: 'rtb-1' }] },
  ],
};
const FOUND_DATABASE = {
  'Endpoint.Address': 'db.example.com',
  'Endpoint.Port': '6432',
  DbiResourceId: 'db-FOUND',
  DBClusterResourceId: 'cluster-FOUND',
  VPCSecurityGroups: ['sg-000000db'],
  VpcSecurityGroupIds: ['sg-000000db'],
};
const LOOKUPS = {
  db: (stack: Stack) => rds.DatabaseInstance.fromLookup(stack, 'Db', { instanceIdentifier: 'shop' }),
  cluster: (stack: Stack) => rds.DatabaseCluster.fromLookup(stack, 'Db', { clusterIdentifier: 'shop' }),
};

for (const [kind, lookUp] of Object.entries(LOOKUPS)) {
  const define = (stack: Stack) => {
    const vpc = Vpc.fromLookup(stack, 'Vpc', { vpcName: 'shop' });
    new OutboxRelay(stack, 'Outbox', { ...BASE, database: lookUp(stack), vpcId: vpc.vpcId, subnetIds: vpc.selectSubnets().subnetIds });
  };

  test(`a looked-up ${kind} gives its address and id, and admits the functions`, () => {
    const stack = lookedUp(define, (provider) => (provider === 'vpc-provider' ? FOUND_VPC : [FOUND_DATABASE]));
    assert.equal(settingsOf(stack, 'RelayFunction').OUTBOX_DATABASE_HOST, 'db.example.com');
    assert.match(String(granted(stack, 'RelayRole', 'SignIn')), new RegExp(`dbuser:${kind}-FOUND/`));
    const { GroupId, ToPort } = propertiesOf(stack, 'DatabaseIngress');
    assert.deepEqual([GroupId, ToPort], ['sg-000000db', '6432']);
  });
}

test('looked-up parameters are checked once their values are known', () => {
  const define = (stack: Stack) => {
    const value = (name: string) => StringParameter.valueFromLookup(stack, name);
    const orders = { target: value('target'), claimCheck: value('bodies'), maxAge: value('age'), subjectFrom: 'type' as const };
    new OutboxRelay(stack, 'Outbox', { ...LEAST, databaseResourceId: value('id'), destinations: { orders } });
  };
  const found = { target: `arn:aws:sns:${ACCOUNT}:orders`, bodies: 's3://bodies', age: '10m', id: 'db-FOUND' };
  const answers = (values: Record<string, string>) => (_: string, key: string) => values[/parameterName=(\w+)/.exec(key)?.[1] ?? ''];

  assert.deepEqual(granted(lookedUp(define, answers(found)), 'RelayRole', 'PublishToTopics'), [found.target]);
  assert.throws(() => lookedUp(define, answers({ ...found, id: 'shop-db' })), /databaseResourceId is "shop-db"/);
  assert.throws(() => lookedUp(define, answers({ ...found, age: '600' })), /maxAge is "600"/);
});

test('imported queues, topics and buses are destinations', () => {
  const stack = newStack();
  const [queue, topic, key] = [`arn:aws:sqs:${ACCOUNT}:orders`, `arn:aws:sns:${ACCOUNT}:events`, `arn:aws:kms:${ACCOUNT}:key/1`];
  const destinations = {
    orders: Queue.fromQueueAttributes(stack, 'Queue', { queueArn: queue, keyArn: key }),
    events: Topic.fromTopicArn(stack, 'Topic', topic),
    shop: EventBus.fromEventBusName(stack, 'Bus', 'shop'),
  };
  new OutboxRelay(stack, 'Outbox', { ...LEAST, destinations, queueArns: undefined });
  const sids = ['SendToQueues', 'PublishToTopics', 'SendToBuses', 'EncryptForDestinations'];
  const resources = sids.map((sid) => granted(stack, 'RelayRole', sid));
  assert.deepEqual(resources, [[queue], [topic], [`arn:aws:events:${ACCOUNT}:event-bus/shop`], [key]]);
});

test('a secret without the ending of its ARN is granted with a pattern, and read by that ARN', () => {
  const stack = newStack();
  new OutboxRelay(stack, 'Outbox', {
    ...MIGRATING,
    databaseAuth: 'secret',
    migrationSecretArn: Secret.fromSecretNameV2(stack, 'Owner', new CfnParameter(stack, 'Name').valueAsString).secretArn,
    relaySecretArn: `${SECRETS}:shop/relay`,
    adminSecretArn: Secret.fromSecretCompleteArn(stack, 'Admin', `${SECRETS}:admin-AbCdEf`).secretArn,
  });
  assert.equal(granted(stack, 'AdminRole', 'ReadMigrationSecret'), `${SECRETS}:shop/owner-??????`);
  assert.equal(granted(stack, 'AdminRole', 'ReadRelaySecret'), `${SECRETS}:shop/relay-??????`);
  assert.equal(granted(stack, 'RelayRole', 'ReadSecret'), `${SECRETS}:shop/relay-??????`);
  assert.equal(granted(stack, 'PurgeRole', 'ReadSecret'), `${SECRETS}:admin-AbCdEf`);
  assert.equal(settingsOf(stack, 'RelayFunction').OUTBOX_DATABASE_SECRET_ARN, `${SECRETS}:shop/relay`);
});

test("an imported cluster's secret may be imported by a name, unless that looks like an ARN's ending", () => {
  const migrating = (name: string) => {
    const stack = newStack();
    const database = rds.DatabaseCluster.fromDatabaseClusterAttributes(stack, 'Db', {
      clusterIdentifier: 'shop',
      clusterResourceIdentifier: 'cluster-ABC',
      clusterEndpointAddress: 'db.example.com',
      port: 5432,
      secret: Secret.fromSecretNameV2(stack, 'Owner', name),
    });
    new OutboxRelay(stack, 'Outbox', { ...BASE, database, subnetIds: [], migrateInDeploy: true });
    return stack;
  };
  assert.equal(granted(migrating('shop-owner'), 'AdminRole', 'ReadMigrationSecret'), `${SECRETS}:shop-owner-??????`);
  assert.throws(() => migrating('shop-master'), /migrationSecretArn is .*allowed: the complete ARN/);
});

test("CloudFormation's dynamic references are passed on unchecked", () => {
  const stack = newStack();
  const [databaseHost, migrationSecretArn, orders] = ['host', 'secret', 'queue'].map((name) => `{{resolve:ssm:/shop/${name}}}`);
  new OutboxRelay(stack, 'Outbox', { ...MIGRATING, databaseHost, migrationSecretArn, destinations: { orders }, queueArns: [orders] });
  assert.equal(settingsOf(stack, 'RelayFunction').OUTBOX_DATABASE_HOST, databaseHost);
  assert.equal(granted(stack, 'AdminRole', 'ReadMigrationSecret'), migrationSecretArn);
});

test("a key's alias gets a warning, unless the key is AWS's own", () => {
  const warnings = (alias: string) => {
    const stack = newStack();
    const events = new Topic(stack, 'Events', { masterKey: Alias.fromAliasName(stack, 'Key', alias) });
    new OutboxRelay(stack, 'Outbox', { ...LEAST, destinations: { events } });
    return warningsOf(stack);
  };
  assert.match(warnings('alias/shop').join(), /alias\/shop is an alias/);
  assert.deepEqual(warnings('alias/aws/sns'), []);
});

test('isolated subnets get a warning that names the missing endpoints', () => {
  const warnings = (natGateways: number, addEndpoints: (vpc: Vpc) => void = () => {}) => {
    const stack = newStack();
    const vpc = new Vpc(stack, 'Vpc', { natGateways });
    const settings = { engine: rds.DatabaseInstanceEngine.POSTGRES, iamAuthentication: true, storageEncrypted: true };
    const database = new rds.DatabaseInstance(stack, 'Db', { ...settings, vpc, vpcSubnets: { subnets: vpc.selectSubnets().subnets } });
    new OutboxRelay(stack, 'Outbox', { ...BASE, database, migrateInDeploy: true, archiveLocation: 's3://archive' });
    addEndpoints(vpc);
    return warningsOf(stack);
  };
  const all = (vpc: Vpc) => {
    vpc.addInterfaceEndpoint('Sqs', { service: InterfaceVpcEndpointAwsService.SQS });
    vpc.addInterfaceEndpoint('Secrets', { service: InterfaceVpcEndpointAwsService.SECRETS_MANAGER });
    vpc.addGatewayEndpoint('S3', { service: GatewayVpcEndpointAwsService.S3 });
  };
  assert.match(warnings(0).join(), /no endpoint for sqs, secretsmanager, s3\./);
  assert.deepEqual([warnings(0, all), warnings(1)], [[], []]);
});
