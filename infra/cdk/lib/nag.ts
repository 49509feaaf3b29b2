// Suppresses the findings of cdk-nag's AWS Solutions rules that are intended, each on its resource and with its reason.

import { type CfnResource, Validations } from 'aws-cdk-lib';
import type { CfnInclude } from 'aws-cdk-lib/cloudformation-include';
import type { Settled, Values } from './settle';

interface Suppression {
  readonly id: string;
  readonly reason: string;
}

interface Statement {
  readonly Sid: string;
  readonly Effect: string;
  readonly Action: unknown;
  readonly Resource: unknown;
}

interface Policy {
  readonly PolicyDocument?: { readonly Statement: Statement[] };
  readonly Policies?: Policy[];
}

const BY_RESOURCE: Record<string, Suppression> = {
  FailureQueue: { id: 'AwsSolutions-SQS3', reason: 'This is the dead-letter queue of the timers and the functions.' },
  ProbeQueue: { id: 'AwsSolutions-SQS3', reason: 'It holds only the test messages of outbox verify, which expire after five minutes.' },
  MigrationFunction: { id: 'AwsSolutions-L1', reason: 'The inline code runs on the version of Python that its release was tested with.' },
};

const SOURCE_SECRETS = 'Each source has its own secret under sourceSecretPrefix.';

/** Why a policy's statement needs a wildcard, by its Sid. */
const WILDCARDS: Record<string, string> = {
  AttachToSubnets: "Lambda needs these actions on all resources to join a VPC. Another statement denies them to the functions' code.",
  SendTraces: 'X-Ray has no resource type for these actions.',
  FindBusReceivers: 'EventBridge has no resource type for these actions, which only read.',
  ReadBusReceivers: "The ARN of a rule or subscriber doesn't always name its bus. These actions only read.",
  StoreLargeBodies: 'Each large body is a new object under claimCheckLocation.',
  WriteArchive: 'Each archive file is a new object under archiveLocation.',
  ReadSourceSecrets: SOURCE_SECRETS,
  ReadSourceRelaySecrets: SOURCE_SECRETS,
  ReadOwnerSecrets: SOURCE_SECRETS,
};

const SOURCE_TARGETS = "The wildcard stands for each source's name in a target.";

/** These wildcards come from the props. Without sources, only the user knows their reason. */
const WILDCARDS_OF_SOURCES: Record<string, string> = {
  SendToQueues: SOURCE_TARGETS,
  PublishToTopics: SOURCE_TARGETS,
  SendToBuses: SOURCE_TARGETS,
  ReadSubscriptions: SOURCE_TARGETS,
  SignInToSources: 'Each source has its own database login.',
};

export function suppressIntendedFindings(included: CfnInclude, template: Settled, values: Values): void {
  for (const [id, { Properties }] of Object.entries(template.Resources)) {
    const suppression = BY_RESOURCE[id] ?? ofWildcards(Properties as Policy, values);
    if (suppression) suppress(included.getResource(id), suppression);
  }
}

function suppress(resource: CfnResource, suppression: Suppression): void {
  Validations.of(resource).acknowledge(suppression); // For version 3 of cdk-nag.
  resource.addMetadata('cdk_nag', { rules_to_suppress: [suppression] }); // For version 2.
}

/** Suppresses nothing unless every wildcard has a reason, so that cdk-nag still reports one that the user added. */
function ofWildcards(policy: Policy, values: Values): Suppression | undefined {
  const reasons: string[] = [];
  for (const { Sid, Effect, Action, Resource } of statementsOf(policy)) {
    const granted = JSON.stringify([Action, Resource], (_key, value) => values[value?.Ref] ?? value);
    if (Effect !== 'Allow' || !granted.includes('*')) continue;
    const isForSources = values.Sources !== '' && !granted.includes('"*"');
    const reason = WILDCARDS[Sid] ?? (isForSources ? WILDCARDS_OF_SOURCES[Sid] : undefined);
    if (!reason) return undefined;
    reasons.push(`${Sid}: ${reason}`);
  }
  return reasons.length > 0 ? { id: 'AwsSolutions-IAM5', reason: reasons.join(' ') } : undefined;
}

function statementsOf({ PolicyDocument, Policies = [] }: Policy): Statement[] {
  return [...(PolicyDocument?.Statement ?? []), ...Policies.flatMap(statementsOf)];
}
