// Secrets that are imported by name. Their ARN lacks the six random characters that a policy must match.

import type { ISecret } from 'aws-cdk-lib/aws-secretsmanager';
import type { Construct } from 'constructs';
import { exampleOf, parameterOf } from './parameters';
import type { OutboxRelayProps } from './props';
import { hasKnownEnd } from './unknown';
import { refusal } from './validate';

const SECRETS = ['relaySecretArn', 'adminSecretArn', 'migrationSecretArn'] as const;
const RANDOM_ENDING = /-[A-Za-z0-9]{6}$/;

/**
 * The parameters whose value is a partial ARN.
 *
 * @throws Error if Secrets Manager would take the end of a secret's name for the random characters, and not find the secret.
 */
export function partialSecrets(scope: Construct, props: OutboxRelayProps): string[] {
  const partial: string[] = [];
  for (const prop of SECRETS) {
    const arn = props[prop];
    if (!arn) continue;
    const isByName = isImportedByName(scope, arn);
    const looksComplete = RANDOM_ENDING.test(arn);
    if (isByName && looksComplete) {
      const allowed = "the complete ARN, because Secrets Manager mistakes the name's last six characters for an ARN's ending";
      throw refusal(prop, arn, allowed, exampleOf('relaySecretArn'));
    }
    if (isByName || (hasKnownEnd(arn) && !looksComplete)) partial.push(parameterOf(prop));
  }
  return partial;
}

/** The text alone doesn't show this for a name such as `shop-master`, or for a name that is a token. */
function isImportedByName(scope: Construct, arn: string): boolean {
  const secrets = scope.node.root.node.findAll().filter((construct): construct is ISecret => 'secretFullArn' in construct);
  return secrets.some((secret) => secret.secretFullArn === undefined && secret.secretArn === arn);
}
