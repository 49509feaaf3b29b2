import * as fs from 'node:fs';
import * as os from 'node:os';
import * as path from 'node:path';
import { App, Stack } from 'aws-cdk-lib';
import { OutboxRelay, type OutboxRelayProps } from '../../lib';
import type { Template } from './resolve';
import { PACKAGE } from './sam';
import { samplesBesides } from './samples';

const ACCOUNT = 'eu-west-1:123456789012';
const QUEUE = `arn:aws:sqs:${ACCOUNT}:orders`;
const TOPIC = `arn:aws:sns:${ACCOUNT}:events`;
const BUS = `arn:aws:events:${ACCOUNT}:event-bus/shop`;
const CUSTOM_BUS = `arn:aws:events:${ACCOUNT}:event-busv2/shop/abcdefghij0123456789abcde`;
const KEYS = ['secrets', 'orders', 'events', 'archive', 'logs', 'bodies'];
const key = (name: string) => `arn:aws:kms:${ACCOUNT}:key/00000000-0000-0000-0000-00000000000${KEYS.indexOf(name)}`;
const secret = (name: string) => `arn:aws:secretsmanager:${ACCOUNT}:secret:${name}-AbCdEf`;

/** Zips that no one reads: the synthesis takes their hash alone. */
export const ZIPS = fakeZips();

function fakeZips(): string {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), 'outbox-zips-'));
  process.on('exit', () => fs.rmSync(folder, { recursive: true }));
  for (const name of ['relay', 'purge', 'admin']) fs.writeFileSync(path.join(folder, `${name}.zip`), name);
  return folder;
}

export const LOGINS = { relayDatabaseUser: 'shop_relay_login', adminDatabaseUser: 'shop_admin_login' };

/** The least that has to be given, with IAM. */
export const LEAST: OutboxRelayProps = {
  code: { zips: ZIPS },
  subnetIds: ['subnet-0123456789abcdef0', 'subnet-0123456789abcdef1'],
  securityGroupIds: ['sg-0123456789abcdef0'],
  databaseHost: 'shop.cluster-abc.eu-west-1.rds.amazonaws.com',
  databaseName: 'shop',
  databaseResourceId: 'cluster-ABCDEFGHIJ',
  ...LOGINS,
  destinations: { orders: QUEUE },
  queueArns: [QUEUE],
  alarmTopicArn: 'none',
};

const { databaseResourceId: _id, relayDatabaseUser: _relay, adminDatabaseUser: _admin, ...WITHOUT_IAM } = LEAST;

/** Wakes, an hourly timer and a database that pauses, without a VPC. */
export const PAUSING: OutboxRelayProps = {
  ...LEAST,
  subnetIds: undefined,
  securityGroupIds: undefined,
  databaseTrust: 'public',
  databasePauses: true,
  wakeUp: true,
  schedule: 'rate(1 hour)',
};

/** Sources from a query, with wakes and a queue for each. The query has what templates and shells would expand. */
export const TENANTS: OutboxRelayProps = {
  ...LEAST,
  wakeUp: true,
  sources: `SELECT slug AS name, "Schema" AS schema\nFROM tenant WHERE note !~ '\\d, $1 \${Schema} %{x}'`,
  destinations: { orders: `${QUEUE}-{source}.fifo` },
  queueArns: [`${QUEUE}-*.fifo`],
};

export const MIGRATING: OutboxRelayProps = { ...LEAST, migrateInDeploy: true, migrationSecretArn: secret('owner') };

const FEATURES: Record<string, OutboxRelayProps> = {
  'iam, the least': LEAST,
  'debug logs': { ...LEAST, logLevel: 'debug' },
  'secret': { ...WITHOUT_IAM, databaseAuth: 'secret', relaySecretArn: secret('relay'), adminSecretArn: secret('admin') },
  'secret with a key of its own': {
    ...WITHOUT_IAM,
    databaseAuth: 'secret',
    relaySecretArn: secret('relay'),
    adminSecretArn: secret('admin'),
    secretKmsKeyArn: key('secrets'),
  },
  'iam, with secrets that are not used': {
    ...LEAST,
    relaySecretArn: secret('relay'),
    adminSecretArn: secret('admin'),
    secretKmsKeyArn: key('secrets'),
  },
  'migrations with iam, a key and a proxy': {
    ...LEAST,
    migrationSecretArn: secret('rds!db-owner'),
    migrationDatabaseHost: 'shop.abc.eu-west-1.rds.amazonaws.com',
    producerDatabaseUsers: ['shop', 'billing'],
    secretKmsKeyArn: key('secrets'),
  },
  'migrations with secrets': {
    ...WITHOUT_IAM,
    databaseAuth: 'secret',
    relaySecretArn: secret('relay'),
    adminSecretArn: secret('admin'),
    migrationSecretArn: secret('owner'),
  },
  'migration in the deploy, with four resource ids': {
    ...MIGRATING,
    databaseResourceId: 'cluster-BLUE,cluster-GREEN,db-RESTORED,prx-0123',
    producerDatabaseUsers: ['shop'],
    consumerDatabaseUsers: ['mail', 'billing'],
  },
  'migration in the deploy, with password logins for sources': {
    ...MIGRATING,
    ...TENANTS,
    databaseAuth: 'secret',
    relaySecretArn: secret('relay'),
    adminSecretArn: secret('admin'),
    sourceSecretPrefix: 'tenants',
    migrationDatabaseHost: 'pooler.example.com',
    migrationSessionPooler: true,
  },
  'linger': { ...LEAST, linger: true, memorySize: 512, reservedConcurrency: 2 },
  'linger, one relay at a time, with lean metrics': { ...LEAST, linger: true, reservedConcurrency: 1, metrics: 'lean' },
  'wakes and a bus': { ...LEAST, wakeUp: true, reservedConcurrency: 3, destinations: { shop: BUS }, eventBusArns: [BUS] },
  'a custom event bus': { ...LEAST, destinations: { shop: CUSTOM_BUS }, eventBusArns: [CUSTOM_BUS], checkReceivers: true },
  'operators who only read': { ...LEAST, readOnlyAccess: true },
  'a database that pauses': PAUSING,
  'sources from a query': TENANTS,
  'sources with their own logins, and an hourly timer': {
    ...TENANTS,
    schedule: 'rate(1 hour)',
    sources: JSON.stringify([{ name: 'acme', host: 'db2.example.com', relay_secret_arn: secret('tenants/relay/acme') }]),
    sourceSecretPrefix: 'tenants',
    sourceRelayUserArns: [`arn:aws:rds-db:${ACCOUNT}:dbuser:db-B/relay_*`, `arn:aws:rds-db:${ACCOUNT}:dbuser:db-C/relay_*`],
    sourceAdminUserArns: [`arn:aws:rds-db:${ACCOUNT}:dbuser:db-B/admin_*`],
    sourceConcurrency: 50,
    sourceConnections: 4,
    reservedConcurrency: 51,
    migrationSecretArn: secret('owner'),
    secretKmsKeyArn: key('secrets'),
  },
  'topics alone': { ...LEAST, destinations: { events: TOPIC }, queueArns: undefined, topicArns: [TOPIC] },
  'queues, topics and their keys': {
    ...LEAST,
    destinations: { orders: QUEUE, events: TOPIC },
    topicArns: [TOPIC],
    checkReceivers: true,
    destinationKmsKeyArns: [key('orders'), key('events')],
  },
  'a bus with a key': {
    ...LEAST,
    destinations: { shop: BUS },
    eventBusArns: [BUS],
    checkReceivers: true,
    destinationKmsKeyArns: [key('events')],
  },
  'a place for large bodies': { ...LEAST, claimCheckLocation: 's3://my-bucket/outbox' },
  'a place for large bodies with a key, in the root of its bucket': {
    ...LEAST,
    claimCheckLocation: 's3://my-bucket',
    claimCheckKmsKeyArn: key('bodies'),
  },
  'a key without a place for large bodies': { ...LEAST, claimCheckKmsKeyArn: key('bodies') },
  'archive': { ...LEAST, archiveLocation: 's3://my-archive/outbox' },
  'archive with a key, in the root of its bucket': {
    ...LEAST,
    archiveLocation: 's3://my-archive',
    archiveKmsKeyArn: key('archive'),
  },
  'an archive with a small purge, six-hourly in a database that pauses': {
    ...PAUSING,
    archiveLocation: 's3://my-archive',
    purgeMemorySize: 128,
    purgeSchedule: 'rate(6 hours)',
  },
  'an archive that is off, with its former key': { ...LEAST, archiveLocation: 'off', archiveKmsKeyArn: key('archive') },
  'a key without an archive': { ...LEAST, archiveKmsKeyArn: key('archive') },
  'boundary and alarm topic': {
    ...LEAST,
    permissionsBoundaryArn: 'arn:aws:iam::123456789012:policy/boundary',
    alarmTopicArn: `arn:aws:sns:${ACCOUNT}:alarms`,
  },
  'a security group of its own, and IPv6': {
    ...LEAST,
    securityGroupIds: undefined,
    vpcId: 'vpc-0123456789abcdef0',
    ipv6DualStack: true,
  },
  'layers with authorities and destinations': {
    ...LEAST,
    destinations: undefined,
    destinationsFile: '/opt/destinations.json',
    checkReceivers: true,
    databaseCaFile: '/opt/ca.pem',
    layers: [`arn:aws:lambda:${ACCOUNT}:layer:files:1`],
  },
  'an emulator without TLS': { ...LEAST, databaseHost: 'localhost', databaseSslMode: 'disable' },
};

/** Values other than the default. `samplesBesides` picks them for the remaining ranges and choices. */
const CHANGED: OutboxRelayProps = {
  ...LEAST,
  databasePort: 6432,
  databaseResourceId: 'db-BLUE,db-GREEN',
  schema: 'Messages',
  relayDatabaseUser: 'relay',
  adminDatabaseUser: 'operator',
  schedule: 'rate(5 minutes)',
  purgeSchedule: 'cron(0 3 * * ? *)',
  retentionHours: 0,
  architecture: 'x86_64',
  logRetentionDays: 365,
  metricsNamespace: 'Shop/Outbox',
  oldestDueLimitSeconds: 900,
  alarmPeriodSeconds: 900,
  purgeMemorySize: 256,
  logKmsKeyArn: key('logs'),
  deadMessagesLimit: 3,
  heldGroupsLimit: 2,
  purgeAlarmHours: 48,
  namePrefix: 'shop-outbox',
  rolePath: '/apps/',
  codeSigningConfigArn: `arn:aws:lambda:${ACCOUNT}:code-signing-config:csc-0123456789abcdef0`,
  concurrency: 32,
};

/** Sets of props that together meet each condition of the template both ways. */
export const CASES: Record<string, OutboxRelayProps> = {
  ...FEATURES,
  'no default left': { ...CHANGED, ...samplesBesides([CHANGED, ...Object.values(FEATURES)]) },
};

/** A stack of the name that the resolver knows, with the construct. */
export function stackOf(props: OutboxRelayProps, app = new App()): { stack: Stack; outbox: OutboxRelay } {
  const stack = new Stack(app, 'outbox');
  return { stack, outbox: new OutboxRelay(stack, 'Outbox', props) };
}

export function synthesized(props: OutboxRelayProps): Template {
  const { stack } = stackOf(props);
  const app = stack.node.root as App;
  return app.synth().getStackByName('outbox').template as Template;
}

/** For cfn-lint, which make check-infra ONLY=cdk runs on them. */
export function keep(name: string, template: Template): void {
  const folder = path.join(PACKAGE, 'dist/synthesized');
  fs.mkdirSync(folder, { recursive: true });
  fs.writeFileSync(path.join(folder, `${name.replace(/[^a-z]+/g, '-')}.json`), JSON.stringify(template, null, 1));
}
