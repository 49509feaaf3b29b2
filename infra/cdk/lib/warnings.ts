// Setups that deploy and then probably fail. They aren't refused, because the fix may be outside the app.

import { Annotations, Aspects, Resource, Stack } from 'aws-cdk-lib';
import { CfnVPCEndpoint, type IVpc } from 'aws-cdk-lib/aws-ec2';
import type { Construct } from 'constructs';
import type { Values } from './settle';

/** IAM matches a key's own ARN, never an alias. AWS's own keys need no permission. */
export function warnOfKeyAliases(scope: Construct, values: Values): void {
  const arns = Object.entries(values).flatMap(([name, value]) => (name.includes('KmsKeyArn') ? value : []));
  for (const arn of arns.filter((it) => /:alias\/(?!aws\/)/.test(it))) {
    const message = `${arn} is an alias, and a permission for an alias has no effect. Give the key itself, such as from Key.fromLookup`;
    Annotations.of(scope).addWarningV2('outbox-relay:keyAlias', message);
  }
}

/** Only for a VPC of this app, because the endpoints of an imported one are unknown. */
export function warnOfMissingEndpoints(scope: Construct, vpc: IVpc, values: Values): void {
  const isIsolated = vpc.isolatedSubnets.some(({ subnetId }) => values.SubnetIds.includes(subnetId));
  if (!isIsolated || !Resource.isOwnedResource(vpc)) return;
  // An aspect runs at synthesis, so it also sees the endpoints that are added after this construct.
  Aspects.of(scope).add({
    visit(node) {
      if (node !== scope) return;
      const present = endpointServices(vpc);
      const missing = neededServices(values).filter((service) => !present.includes(service));
      if (missing.length === 0) return;
      const message =
        `The functions' subnets are isolated, and this app gives their VPC no endpoint for ${missing.join(', ')}. ` +
        'Add those endpoints, or set subnetIds to subnets with NAT';
      Annotations.of(scope).addWarningV2('outbox-relay:missingEndpoints', message);
    },
  });
}

function neededServices(values: Values): string[] {
  const has = (name: string) => [values[name]].flat().some(Boolean);
  const isNeeded = {
    sqs: has('QueueArns') || values.WakeUp === 'true',
    sns: has('TopicArns'),
    events: has('EventBusArns'),
    secretsmanager: values.DatabaseAuth === 'secret' || has('MigrationSecretArn'),
    s3: has('ClaimCheckLocation') || (has('ArchiveLocation') && values.ArchiveLocation !== 'off'),
    lambda: values.FanoutThreshold !== '0',
  };
  return Object.entries(isNeeded).flatMap(([service, needed]) => (needed ? [service] : []));
}

/** The last part of each endpoint's service name, such as `sqs`. */
function endpointServices(vpc: IVpc): string[] {
  const endpoints = vpc.node.root.node.findAll().filter((it): it is CfnVPCEndpoint => it instanceof CfnVPCEndpoint);
  return endpoints
    .filter(({ vpcId }) => vpcId === vpc.vpcId)
    .flatMap((endpoint) => /\.(\w+)\W*$/.exec(JSON.stringify(Stack.of(endpoint).resolve(endpoint.serviceName)))?.[1] ?? []);
}
