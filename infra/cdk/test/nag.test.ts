// The AWS Solutions rules of cdk-nag, in both of its major versions.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { App, CfnResource, Stack } from 'aws-cdk-lib';
import { Vpc } from 'aws-cdk-lib/aws-ec2';
import { DatabaseInstance, DatabaseInstanceEngine } from 'aws-cdk-lib/aws-rds';
import { AwsSolutionsChecks } from 'cdk-nag';
import { AwsSolutionsChecks as Version2 } from 'cdk-nag-2';
import { OutboxRelay } from '../lib';
import { CASES, LEAST, LOGINS, stackOf, TENANTS } from './support/cases';

/** What each version reports about the construct's resources, as errors or warnings. */
function findings(outbox: OutboxRelay): { version2: string[]; version3: string[] } {
  const { violations } = new AwsSolutionsChecks().validateScope(outbox);
  const version3 = violations.flatMap((it) => it.violatingResources.map(({ constructPath }) => `${constructPath} ${it.ruleName}`));

  const checks = new Version2({ reports: false });
  const version2 = outbox.node.findAll().flatMap((construct) => {
    checks.visit(construct);
    const { metadata, path } = construct.node;
    return metadata.filter(({ type }) => /^aws:cdk:(error|warning)$/.test(type)).map(({ data }) => `${path} ${data}`);
  });
  return { version2, version3 };
}

const NONE = { version2: [], version3: [] };

test('cdk-nag finds nothing, whatever features are on', () => {
  for (const [name, props] of Object.entries(CASES)) assert.deepEqual(findings(stackOf(props).outbox), NONE, name);
});

test('cdk-nag finds nothing with a database of the app, whose port is a token', () => {
  const stack = new Stack(new App(), 'shop');
  const vpc = new Vpc(stack, 'Vpc');
  const database = new DatabaseInstance(stack, 'Db', { engine: DatabaseInstanceEngine.POSTGRES, vpc, iamAuthentication: true });
  const props = { code: LEAST.code, destinations: LEAST.destinations, databaseName: 'shop', alarmTopicArn: 'none', database, migrateInDeploy: true };
  assert.deepEqual(findings(new OutboxRelay(stack, 'Outbox', { ...props, ...LOGINS })), NONE);
});

test("the user's own wildcards are still reported", () => {
  const besideOurs = { ...LEAST, claimCheckLocation: 's3://bodies', queueArns: ['arn:aws:sqs:eu-west-1:123456789012:*'] };
  for (const props of [besideOurs, { ...TENANTS, queueArns: ['*'] }]) {
    const { version2, version3 } = findings(stackOf(props).outbox);
    for (const found of [version2, version3]) assert.match(found.join(), /RelayRole AwsSolutions-IAM5\[Resource::/);
  }
});

test('only the resources with an intended finding have a suppression', () => {
  const resources = stackOf(LEAST).outbox.node.findAll().filter(CfnResource.isCfnResource);
  const suppressed = resources.filter((resource) => resource.getMetadata('cdk_nag')).map(({ node }) => node.id);
  assert.deepEqual(suppressed.sort(), ['FailureQueue', 'FunctionPolicy', 'ProbeQueue']);
});
