import { Stack } from 'aws-cdk-lib';
import { CfnSecurityGroupIngress, type IVpc } from 'aws-cdk-lib/aws-ec2';
import type { CfnDBCluster, CfnDBInstance, Endpoint, IDatabaseCluster, IDatabaseInstance } from 'aws-cdk-lib/aws-rds';
import type { ISecret } from 'aws-cdk-lib/aws-secretsmanager';
import type { Construct, IDependable } from 'constructs';
import type { OutboxRelayProps } from './props';
import { refusal } from './validate';

/** The host that `fromLookup` gives before the CDK has looked the database up. */
const PLACEHOLDER_HOST = 'TESTADDRESS';

/** The props with a database that this app creates, imports or looks up. Each prop that you set wins over what the database says. */
export interface OutboxRelayDatabaseProps extends Omit<OutboxRelayProps, 'databaseHost'> {
  /**
   * Gives the host, port, resource id and network, and the secret for `migrateInDeploy`.
   * Its security group gets a rule that admits the functions, unless you set `securityGroupIds`.
   */
  readonly database: IDatabaseInstance | IDatabaseCluster;
  /** Host of a proxy in front of the database. Both must admit your `securityGroupIds`. For iam, set its `databaseResourceId` too. */
  readonly databaseHost?: string;
}

/** The classes have these two, but their interfaces and most imported databases don't. */
type Database = OutboxRelayDatabaseProps['database'] & { readonly vpc?: IVpc; readonly secret?: ISecret };

export function hasDatabase(props: OutboxRelayProps | OutboxRelayDatabaseProps): props is OutboxRelayDatabaseProps {
  return 'database' in props && props.database !== undefined;
}

/** Fills in the props that the database knows. */
export function withDatabase({ database, ...props }: OutboxRelayDatabaseProps): OutboxRelayProps {
  const engine = database.engine?.engineType;
  if (engine && !engine.includes('postgres')) {
    throw refusal('database.engine', engine, 'PostgreSQL', 'DatabaseInstanceEngine.POSTGRES');
  }
  const { hostname, port } = endpointOf(database);
  const secret = props.migrateInDeploy && !props.migrationSecretArn ? (database as Database).secret : undefined;
  return {
    ...props,
    ...network(database, props),
    databaseHost: props.databaseHost ?? hostname,
    databasePort: props.databasePort ?? port,
    databaseResourceId: props.databaseResourceId ?? (sendsTokens(props) ? resourceIdOf(database) : undefined),
    migrationDatabaseHost: props.migrationDatabaseHost ?? (props.databaseHost ? hostname : undefined),
    migrationSecretArn: props.migrationSecretArn || secret?.secretArn,
    secretKmsKeyArn: props.secretKmsKeyArn ?? secret?.encryptionKey?.keyArn,
  };
}

/** Admits the functions' security group to the database. Returns what must exist before a function connects. */
export function connect(scope: Construct, props: OutboxRelayDatabaseProps, groupId: string | undefined): IDependable[] {
  const database: Database = props.database;
  // Not checked at once, because a later grantConnect turns it on for an instance.
  if (sendsTokens(props)) scope.node.addValidation({ validate: () => iamErrors(database) });
  // A cluster's instances, and a VPC's routes and endpoints, are children that no prop refers to.
  const needed = database.vpc ? [database, database.vpc] : [database];
  if (!groupId) return needed;

  const [databaseGroup] = database.connections.securityGroups;
  if (!databaseGroup) {
    if (isPendingLookup(database)) return needed;
    throw refusal('database.securityGroups', [], 'at least one, which gets a rule for the functions', 'securityGroups: [group]');
  }
  const { port } = endpointOf(database);
  // The rule belongs to this construct, so that a database in another stack doesn't depend on this one.
  const rule = new CfnSecurityGroupIngress(scope, 'DatabaseIngress', {
    description: 'Functions of the outbox relay',
    groupId: databaseGroup.securityGroupId,
    sourceSecurityGroupId: groupId,
    ipProtocol: 'tcp',
    fromPort: port,
    toPort: port,
  });
  return [...needed, rule];
}

function network({ vpc }: Database, { subnetIds, vpcId }: Partial<OutboxRelayProps>): Partial<OutboxRelayProps> {
  if (subnetIds?.length === 0) return {};
  if (subnetIds) return { vpcId: vpcId ?? vpc?.vpcId };
  // The CDK prefers private subnets, then isolated ones. A function has no route out of a public one.
  const selected = vpc?.selectSubnets({ onePerAz: true });
  if (!vpc || !selected || selected.hasPublic) {
    const cause = vpc ? "the database's VPC has only public subnets" : "an imported database doesn't know its VPC";
    throw refusal('subnetIds', subnetIds, `a list, or [] for no VPC, because ${cause}`, "['subnet-0123456789abcdef0']");
  }
  return { subnetIds: selected.subnetIds, vpcId: vpcId ?? vpc.vpcId };
}

/** Whether the database itself gets IAM tokens. A proxy has its own id and its own switch. */
function sendsTokens({ databaseAuth, databaseHost }: Partial<OutboxRelayProps>): boolean {
  return databaseAuth !== 'secret' && !databaseHost;
}

function iamErrors(database: Database): string[] {
  const resource = database.node.defaultChild as CfnDBInstance | CfnDBCluster | undefined;
  if (!resource || Stack.of(database).resolve(resource.enableIamDatabaseAuthentication)) return [];
  return [
    `OutboxRelay: IAM authentication is off for ${database.node.path}. Set iamAuthentication: true there, ` +
      "which needs 300 to 1,000 MiB of spare memory on the database, or use databaseAuth: 'secret'",
  ];
}

/** The placeholder of `fromLookup` has no security group. */
function isPendingLookup(database: Database): boolean {
  return endpointOf(database).hostname === PLACEHOLDER_HOST;
}

export function vpcOf(database: Database): IVpc | undefined {
  return database.vpc;
}

function endpointOf(database: Database): Endpoint {
  return 'clusterEndpoint' in database ? database.clusterEndpoint : database.instanceEndpoint;
}

function resourceIdOf(database: Database): string | undefined {
  return 'clusterEndpoint' in database ? database.clusterResourceIdentifier : database.instanceResourceId;
}
