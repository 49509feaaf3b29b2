// The prop `database`, with the CDK's own instances and clusters.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { App, Stack } from 'aws-cdk-lib';
import { Template as Assertions } from 'aws-cdk-lib/assertions';
import { SecurityGroup, SubnetType, Vpc } from 'aws-cdk-lib/aws-ec2';
import { Key } from 'aws-cdk-lib/aws-kms';
import * as rds from 'aws-cdk-lib/aws-rds';
import { OutboxRelay, type OutboxRelayDatabaseProps } from '../lib';
import { keep, LEAST, LOGINS } from './support/cases';
import { Resolver, type Template, type Value } from './support/resolve';

type Database = OutboxRelayDatabaseProps['database'];

const SECRET = 'arn:aws:secretsmanager:eu-west-1:123456789012:secret:login-AbCdEf';
const newStack = () => new Stack(new App(), 'shop');
const withoutHash = (id: string) => id.replace(/[0-9A-F]{8}$/, '');

function instance(props: Partial<rds.DatabaseInstanceProps> = {}, stack = newStack()): rds.DatabaseInstance {
  const vpc = props.vpc ?? new Vpc(stack, 'Vpc');
  const engine = rds.DatabaseInstanceEngine.POSTGRES;
  return new rds.DatabaseInstance(stack, 'Db', { engine, vpc, storageEncrypted: true, iamAuthentication: true, ...props });
}

function cluster(iamAuthentication?: boolean): rds.DatabaseCluster {
  const stack = newStack();
  const engine = rds.DatabaseClusterEngine.auroraPostgres({ version: rds.AuroraPostgresEngineVersion.of('17.5', '17') });
  const writer = rds.ClusterInstance.serverlessV2('Writer');
  return new rds.DatabaseCluster(stack, 'Db', { engine, vpc: new Vpc(stack, 'Vpc'), writer, iamAuthentication, storageEncrypted: true });
}

/** Synthesizes a relay for the database. That fails if resources or stacks depend on each other in a circle. */
function deployed(database: Database, props: Partial<OutboxRelayDatabaseProps> = {}, stack = Stack.of(database)) {
  const least = { code: LEAST.code, destinations: LEAST.destinations, databaseName: 'shop', ...LOGINS, alarmTopicArn: 'none' };
  new OutboxRelay(stack, 'Outbox', { ...least, database, ...props });
  const template = Assertions.fromStack(stack).toJSON() as Template;
  const resources = Object.fromEntries(Object.entries(template.Resources).map(([id, resource]) => [withoutHash(id), resource]));
  const of = (id: string) => new Resolver(template, {}, withoutHash).resolve(resources[`Outbox${id}`].Properties) as Record<string, Value>;
  return {
    template,
    resources,
    of,
    settings: () => (of('AdminFunction').Environment as { Variables: Record<string, string> }).Variables,
    awaited: () => (resources.OutboxMigration.DependsOn as string[]).map(withoutHash),
  };
}

test('an instance gives its address, id, subnets, secret and key, and admits the functions before the migration', () => {
  const stack = newStack();
  const credentials = rds.Credentials.fromGeneratedSecret('owner', { encryptionKey: new Key(stack, 'Key') });
  const { of, settings, awaited } = deployed(instance({ credentials }, stack), { migrateInDeploy: true });
  assert.equal(settings().OUTBOX_DATABASE_HOST, '<Db.Endpoint.Address>');
  assert.equal(settings().OUTBOX_DATABASE_PORT, '<Db.Endpoint.Port>');
  assert.equal(settings().OUTBOX_MIGRATION_SECRET_ARN, '<DbSecretAttachment.Ref>');
  assert.match(JSON.stringify(of('AdminRole')), /dbuser:<Db.DbiResourceId>\/shop_admin_login.*<Key.Arn>/);
  assert.match(JSON.stringify(of('RelayFunction').VpcConfig), /\["<VpcPrivateSubnet1Subnet.Ref>","<VpcPrivateSubnet2Subnet.Ref>"\]/);
  assert.match(JSON.stringify(of('SecurityGroup')), /"ToPort":"<Db.Endpoint.Port>"/);
  assert.deepEqual(of('DatabaseIngress'), {
    Description: 'Functions of the outbox relay',
    GroupId: '<DbSecurityGroup.GroupId>',
    SourceSecurityGroupId: '<OutboxSecurityGroup.GroupId>',
    IpProtocol: 'tcp',
    FromPort: '<Db.Endpoint.Port>',
    ToPort: '<Db.Endpoint.Port>',
  });
  for (const id of ['OutboxDatabaseIngress', 'VpcPrivateSubnet1DefaultRoute']) assert.ok(awaited().includes(id), id);
});

test("the migration waits for a cluster's writer", () => {
  const { of, awaited } = deployed(cluster(true), { migrateInDeploy: true });
  assert.match(JSON.stringify(of('RelayRole')), /dbuser:<Db.DBClusterResourceId>\//);
  assert.ok(awaited().includes('DbWriter'));
});

test("a database in another stack gets its rule from the relay's stack", () => {
  const database = instance();
  const { template, resources } = deployed(database, { migrateInDeploy: true }, new Stack(database.node.root, 'outbox'));
  assert.ok(resources.OutboxDatabaseIngress);
  assert.deepEqual(Stack.of(database).dependencies, []);
  keep('a database in another stack', template);
});

test('given props win, and only migrateInDeploy hands out the master secret', () => {
  const database = instance();
  const databaseResourceId = `${database.instanceResourceId},db-GREEN`;
  const { of, resources, settings } = deployed(database, { databaseResourceId, subnetIds: ['subnet-1'], securityGroupIds: ['sg-00000001'] });
  assert.match(JSON.stringify(of('RelayRole')), /dbuser:<Db.DbiResourceId>\/.*dbuser:db-GREEN\//);
  assert.match(JSON.stringify(of('RelayFunction').VpcConfig), /\["subnet-1"\]/);
  assert.equal(resources.OutboxDatabaseIngress, undefined);
  assert.equal(settings().OUTBOX_MIGRATION_SECRET_ARN, undefined);
});

test('a proxy needs its own id, and the migration goes past it', () => {
  assert.throws(() => deployed(instance(), { databaseHost: 'proxy' }), /databaseResourceId is/);
  const props = { databaseHost: 'proxy', databaseResourceId: 'prx-1', migrateInDeploy: true };
  assert.equal(deployed(instance({ iamAuthentication: false }), props).settings().OUTBOX_MIGRATION_HOST, '<Db.Endpoint.Address>');
});

test('a database without IAM authentication needs secrets, and is not changed', () => {
  const plain = () => instance({ iamAuthentication: undefined });
  for (const database of [plain(), cluster()]) assert.throws(() => deployed(database), /Set iamAuthentication: true/);
  const { resources } = deployed(plain(), { databaseAuth: 'secret', relaySecretArn: SECRET, adminSecretArn: SECRET });
  assert.equal(resources.Db.Properties.EnableIAMDatabaseAuthentication, undefined);
});

test('another engine, and a VPC with only public subnets, are refused', () => {
  assert.throws(() => deployed(instance({ engine: rds.DatabaseInstanceEngine.MYSQL })), /database.engine is "mysql"/);
  const stack = newStack();
  const vpcSubnets = { name: 'Public', subnetType: SubnetType.PUBLIC };
  const vpc = new Vpc(stack, 'Vpc', { subnetConfiguration: [vpcSubnets] });
  assert.throws(() => deployed(instance({ vpc, vpcSubnets }, stack)), /only public subnets/);
});

test('an imported database needs the props that it cannot give', () => {
  const imported = (groups = ['sg-000000db'], stack = newStack()) =>
    rds.DatabaseInstance.fromDatabaseInstanceAttributes(stack, 'Db', {
      instanceIdentifier: 'shop',
      instanceEndpointAddress: 'db.example.com',
      instanceResourceId: 'db-ABC',
      port: 6432,
      securityGroups: groups.map((id) => SecurityGroup.fromSecurityGroupId(stack, id, id)),
    });
  const network = { subnetIds: ['subnet-1'], vpcId: 'vpc-00000001' };
  assert.throws(() => deployed(imported()), /subnetIds is .*imported/);
  assert.throws(() => deployed(imported([]), network), /database.securityGroups is/);
  assert.throws(() => deployed(imported(), { ...network, migrateInDeploy: true }), /migrationSecretArn is/);
  assert.equal(deployed(imported(), network).of('DatabaseIngress').ToPort, '6432');
  assert.equal(deployed(imported(), { subnetIds: [] }).resources.OutboxDatabaseIngress, undefined);
});
