import { Stack, Tags } from 'aws-cdk-lib';
import type { CfnInclude } from 'aws-cdk-lib/cloudformation-include';
import type { CfnSecurityGroup } from 'aws-cdk-lib/aws-ec2';
import { type CfnRole, Grant, type IGrantable } from 'aws-cdk-lib/aws-iam';
import { type CfnFunction, Function, type IFunction } from 'aws-cdk-lib/aws-lambda';
import { type CfnQueue, type IQueue, Queue } from 'aws-cdk-lib/aws-sqs';
import { Construct } from 'constructs';
import { type Architecture, asset, FUNCTIONS, type FunctionName } from './code';
import { connect, hasDatabase, type OutboxRelayDatabaseProps, vpcOf, withDatabase } from './database';
import { destinations } from './destinations';
import { include } from './include';
import { suppressIntendedFindings } from './nag';
import type { OutboxRelayProps } from './props';
import { partialSecrets } from './secrets';
import { settled } from './settle';
import { validate } from './validate';
import { values } from './values';
import { warnOfKeyAliases, warnOfMissingEndpoints } from './warnings';

/**
 * The relay, the purge and the admin function, with their timers, roles, log groups, alarms and dashboard: what
 * `infra/template.yaml` makes, because it is that template (`template.json`), with the props for its parameters.
 *
 * Two runs of the relay at once are harmless: a claim is a lease with a fence. That is why no concurrency is reserved
 * unless you ask for it.
 */
export class OutboxRelay extends Construct {
  /** Publishes due messages; its timer invokes it. */
  readonly relayFunction: IFunction;
  /** Deletes dispatched messages past their retention; its timer invokes it. */
  readonly purgeFunction: IFunction;
  /** Answers an operator's questions; `grantInvoke` it to those who may do all that an operator does. */
  readonly adminFunction: IFunction;
  /** The admin function's alias that only reads, for `outbox --via`. Undefined without `readOnlyAccess`. */
  readonly adminReadOnlyArn?: string;
  /** Runs that failed or could not be started. */
  readonly failureQueue: IQueue;
  /** Producers send a message to its `queueUrl` after they commit. Undefined without `wakeUp`. */
  readonly wakeQueue?: IQueue;
  /** Who sends, for the policy of a queue, a topic or a key in another account. */
  readonly relayRoleArn: string;
  /** The security group that was made in `vpcId`, which the database's must let in; undefined if groups were given or there is no VPC. */
  readonly securityGroupId?: string;

  /** @throws Error if a prop is not allowed; it names the prop, its value, what is allowed and an example. */
  constructor(scope: Construct, id: string, given: OutboxRelayProps | OutboxRelayDatabaseProps) {
    super(scope, id);
    const props = hasDatabase(given) ? withDatabase(given) : given;
    validate(props, Stack.of(this));
    const parameters = values(props, destinations(this, props));
    const resources = settled(parameters, partialSecrets(this, props));
    const template = include(this, resources, parameters);
    suppressIntendedFindings(template, resources, parameters);
    warnOfKeyAliases(this, parameters);
    for (const name of FUNCTIONS) this.addCode(template, name, props);
    for (const [key, value] of Object.entries(props.tags ?? {})) Tags.of(this).add(key, value);

    this.relayFunction = this.known(template, 'Relay');
    this.purgeFunction = this.known(template, 'Purge');
    this.adminFunction = this.known(template, 'Admin');
    const failures = template.getResource('FailureQueue') as CfnQueue;
    this.failureQueue = Queue.fromQueueArn(this, 'Failures', failures.attrArn);
    this.relayRoleArn = (template.getResource('RelayRole') as CfnRole).attrArn;
    if (props.readOnlyAccess) this.adminReadOnlyArn = template.getResource('AdminReadOnlyAlias').ref;
    if (props.wakeUp) {
      const { attrArn: queueArn, ref: queueUrl } = template.getResource('WakeQueue') as CfnQueue;
      this.wakeQueue = Queue.fromQueueAttributes(this, 'Wakes', { queueArn, queueUrl });
    }
    if (props.subnetIds?.length && !props.securityGroupIds?.length) {
      this.securityGroupId = (template.getResource('SecurityGroup') as CfnSecurityGroup).attrGroupId;
    }
    if (hasDatabase(given)) {
      // A group of the user's may have its rule already, and removing this construct must not revoke that.
      const needed = connect(this, given, this.securityGroupId);
      if (props.migrateInDeploy) template.getResource('Migration').node.addDependency(...needed);
      const vpc = vpcOf(given.database);
      if (vpc) warnOfMissingEndpoints(this, vpc, parameters);
    }
  }

  /**
   * Allows a producer to send to the wake queue, and nothing else.
   *
   * @throws Error without `wakeUp`.
   */
  grantWake(grantee: IGrantable): Grant {
    if (!this.wakeQueue) throw new Error('OutboxRelay: grantWake needs wakeUp: true');
    return Grant.addToPrincipal({ grantee, actions: ['sqs:SendMessage'], resourceArns: [this.wakeQueue.queueArn] });
  }

  /**
   * Allows an operator the commands that only read. That includes reading payloads.
   *
   * @throws Error without `readOnlyAccess`.
   */
  grantRead(grantee: IGrantable): Grant {
    if (!this.adminReadOnlyArn) throw new Error('OutboxRelay: grantRead needs readOnlyAccess: true');
    return Grant.addToPrincipal({ grantee, actions: ['lambda:InvokeFunction'], resourceArns: [this.adminReadOnlyArn] });
  }

  private addCode(template: CfnInclude, name: FunctionName, props: OutboxRelayProps): void {
    const title = name.charAt(0).toUpperCase() + name.slice(1);
    const fn = template.getResource(`${title}Function`) as CfnFunction;
    const architecture: Architecture = props.architecture ?? 'arm64';
    const code = asset(new Construct(this, `${title}Code`), name, props.code, architecture);
    fn.code = { s3Bucket: code.s3BucketName, s3Key: code.s3ObjectKey };
    // For sam local and cdk watch, which look for the code there.
    code.addResourceMetadata(fn, 'Code');
    if (name === 'admin' && props.migrateInDeploy) template.getResource('Migration').addPropertyOverride('Code', code.assetHash);
  }

  /** The function as the rest of an app knows functions. */
  private known(template: CfnInclude, title: string): IFunction {
    const { attrArn } = template.getResource(`${title}Function`) as CfnFunction;
    return Function.fromFunctionAttributes(this, title, { functionArn: attrArn, sameEnvironment: true });
  }
}
