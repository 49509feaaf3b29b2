// A destination's options: which values the relay accepts, and under which names.

import { Token } from 'aws-cdk-lib';
import type { DestinationSettings } from './props';
import { refusal } from './validate';

/** In a target or an option, this stands for each source's name. */
export const SOURCE = '{source}';

const MAX_AGE = /^([1-9][0-9]*[smhd] ?)+$/;
const DETAILS = ['wrapped', 'payload', 'payload_with_id'];
const ATTRIBUTE_NAME = /^(?!aws\.|amazon\.)[\w-]+(\.[\w-]+)*$/i;
const MAX_ATTRIBUTE_NAME = 256;
const ALLOWED_NAME = "an attribute name that AWS allows and the relay doesn't use";
const RESERVED_ATTRIBUTES = [
  'message_id',
  'message_type',
  'content_type',
  'correlation_id',
  'traceparent',
  'tracestate',
  'outbox_source',
  'content_transfer_encoding',
  'ExtendedPayloadSize',
  'SQSLargePayloadSize',
];

interface TargetFacts {
  readonly kind: 'queue' | 'topic' | 'bus';
  readonly isFifo: boolean;
}

/** @throws Error if an option would stop the relay from starting. The value of a token is left to the relay. */
export function checkOptions(name: string, settings: DestinationSettings, { kind, isFifo }: TargetFacts): void {
  const refuse = (option: keyof DestinationSettings, allowed: string, example: string): never => {
    throw refusal(`destinations.${name}.${option}`, settings[option], allowed, example);
  };
  const { maxAge, detail, typeAttribute, subjectFrom, binaryHeaders, orderedGroups, fair, onDead } = settings;

  if (detail !== undefined && kind !== 'bus') refuse('detail', 'only for an event bus', 'target: bus');
  if (typeAttribute !== undefined && kind === 'bus') refuse('typeAttribute', 'only for a queue or topic', 'target: topic');
  if (subjectFrom !== undefined && kind !== 'topic') refuse('subjectFrom', 'only for a topic', 'target: topic');
  if (binaryHeaders !== undefined && kind === 'bus') refuse('binaryHeaders', 'only for a queue or topic', 'target: topic');

  if (isKnown(maxAge) && !MAX_AGE.test(maxAge)) refuse('maxAge', 'a duration in s, m, h or d', "'10m'");
  if (isKnown(detail) && !DETAILS.includes(detail)) refuse('detail', DETAILS.join(', '), "'payload'");
  if (isKnown(typeAttribute) && !isAttributeName(typeAttribute)) refuse('typeAttribute', ALLOWED_NAME, "'eventType'");
  if (isKnown(subjectFrom) && !isSubjectSource(subjectFrom)) {
    refuse('subjectFrom', `type, or header:NAME with ${ALLOWED_NAME}`, "'header:subject'");
  }
  if (binaryHeaders?.some((header) => isKnown(header) && !isAttributeName(header))) {
    refuse('binaryHeaders', `a list, each item ${ALLOWED_NAME}`, "['_datadog']");
  }
  if (orderedGroups === false && (!fair || kind === 'bus' || isFifo || onDead === 'hold')) {
    refuse('orderedGroups', "false only with fair, on a standard queue or topic, and without onDead 'hold'", 'fair: true');
  }
}

function isKnown(value: string | undefined): value is string {
  return value !== undefined && !Token.isUnresolved(value);
}

function isAttributeName(name: string): boolean {
  if (name.length > MAX_ATTRIBUTE_NAME || RESERVED_ATTRIBUTES.includes(name)) return false;
  return ATTRIBUTE_NAME.test(name.replaceAll(SOURCE, 'SOURCE'));
}

function isSubjectSource(text: string): boolean {
  return text === 'type' || (text.startsWith('header:') && isAttributeName(text.slice('header:'.length)));
}

/** The settings under the names that the relay knows. */
export function inJson(settings: DestinationSettings): Record<string, unknown> {
  const named = {
    max_bytes: settings.maxBytes,
    fair: settings.fair,
    envelope: settings.envelope,
    source: settings.source,
    detail_type: settings.detailType,
    detail: settings.detail,
    type_attribute: settings.typeAttribute,
    subject_from: settings.subjectFrom,
    binary_headers: settings.binaryHeaders,
    claim_check: settings.claimCheck,
    claim_check_above: settings.claimCheckAbove,
    on_dead: settings.onDead,
    batch_groups: settings.batchGroups,
    ordered_groups: settings.orderedGroups,
    max_age: settings.maxAge,
  };
  return Object.fromEntries(Object.entries(named).filter(([, value]) => value !== undefined));
}
