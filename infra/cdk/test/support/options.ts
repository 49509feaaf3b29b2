// The destinations that the relay, the deploy script, the construct and the Terraform module must all judge alike.

import * as fs from 'node:fs';
import type { Value } from './resolve';
import { PACKAGE } from './sam';

interface Case {
  option: string;
  destination: Record<string, Value>;
  accepted: Value[];
  refused: Value[];
}

const cases: Case[] = JSON.parse(fs.readFileSync(`${PACKAGE}/../../tests/template/destination-options.json`, 'utf8'));

function destinations(verdict: 'accepted' | 'refused'): Pick<Case, 'option' | 'destination'>[] {
  return cases.flatMap(({ option, destination, ...values }) =>
    values[verdict].map((value) => ({ option, destination: { ...destination, [option]: value } })),
  );
}

/** A value for `OUTBOX_DESTINATIONS`. */
export const ACCEPTED = Object.fromEntries(destinations('accepted').map(({ destination }, index) => [`d${index}`, destination]));

export const REFUSED = destinations('refused');

export interface Verdict {
  name: string;
  destination: Record<string, Value>;
  isAccepted: boolean;
}

/** Generated destinations, and whether the relay starts with each if sources are set. */
export function verdicts(): Verdict[] {
  const text = fs.readFileSync(`${PACKAGE}/../../tests/template/destination-verdicts.ndjson`, 'utf8');
  const [targets, ...lines] = text.trimEnd().split('\n').map((line) => JSON.parse(line));
  return lines.flatMap(({ name, options, accepted }) =>
    Object.entries(targets).map(([label, target]) => ({ name, destination: { target, ...options }, isAccepted: accepted.includes(label) })),
  );
}
