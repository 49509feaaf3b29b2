// Values that the construct can't check yet.

import { Token } from 'aws-cdk-lib';

/** What the CDK gives for a parameter of SSM, and for a database's resource id, before it has looked them up. */
const PLACEHOLDER = /dummy-value-for-|\bTESTID\b/;

/** A token of the CDK, or a dynamic reference of CloudFormation. */
const UNKNOWN_PART = /\$\{Token\[.*?\]\}|\{\{resolve:.*?\}\}/g;

/** The CDK runs the app with placeholders first, then looks the values up and runs it again. Refusing one would prevent the look-up. */
export function isPlaceholder(value: unknown): boolean {
  return typeof value === 'string' && PLACEHOLDER.test(value);
}

/** Whether the value comes later, from CloudFormation or from a look-up. */
export function isUnknown(value: unknown): boolean {
  return Token.isUnresolved(value) || (typeof value === 'string' && knownPart(value) !== value);
}

/** The text without its unknown parts. */
export function knownPart(text: string): string {
  return isPlaceholder(text) ? '' : text.replace(UNKNOWN_PART, '');
}

/** Whether the end of a text is known, as it is in an ARN whose partition is a token. */
export function hasKnownEnd(text: string): boolean {
  return !isPlaceholder(text) && !(isUnknown(text) && text.endsWith('}'));
}
