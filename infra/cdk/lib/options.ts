// Applies destination-rules.json, so synthesis refuses the same options as the relay. infra/destinations.yaml explains the rules' keys.

import * as table from './destination-rules.json';
import type { DestinationSettings } from './props';
import { isUnknown } from './unknown';
import { refusal } from './validate';

/** In a target or an option, this stands for each source's name. */
export const SOURCE = '{source}';

interface Option {
  readonly name: string;
  readonly type: string;
  readonly default?: unknown;
  readonly example: string;
}

interface Rule {
  readonly option: string;
  readonly when: Facts;
  readonly matches?: string;
  readonly except?: string;
  readonly as_written?: boolean;
  readonly min?: number;
  readonly max?: number | string;
  readonly units?: Record<string, number>;
  readonly problem?: string;
  readonly allowed: string;
}

/** Options under the relay's names, and what is known of the target. Null means not given. */
type Facts = Record<string, unknown>;

/** Each is undefined if it isn't known at synthesis. */
export interface TargetFacts {
  readonly bus?: boolean;
  readonly topic?: boolean;
  readonly fifo?: boolean;
}

const OPTIONS: Option[] = table.options;
const RULES: Rule[] = table.rules;

const TYPES: Record<string, { words: string; has: (value: unknown) => boolean }> = {
  string: { words: 'a string', has: (value) => typeof value === 'string' },
  number: { words: 'a whole number', has: Number.isInteger },
  bool: { words: 'true, false', has: (value) => typeof value === 'boolean' },
  list: { words: 'a list of strings', has: (value) => Array.isArray(value) && value.every((item) => typeof item === 'string') },
};

/** The options that are given, under the names that the relay knows. */
export function inJson(settings: Partial<DestinationSettings>): Facts {
  const named = OPTIONS.map(({ name }) => [name, (settings as Facts)[camelCase(name)]] as const);
  return Object.fromEntries(named.filter(([name, value]) => name !== 'target' && value !== undefined && value !== null));
}

export function isFifoTarget(arn: string): boolean {
  return matches(table.targets.fifo, arn);
}

/** @throws Error if the destination would stop the relay from starting. The value of a token is left to the relay. */
export function checkDestination(name: string, settings: DestinationSettings & { target: string }, target: TargetFacts): void {
  const path = (option: string) => (option === 'name' ? `the name of destinations.${name}` : `destinations.${name}.${camelCase(option)}`);
  const props = OPTIONS.map((option) => camelCase(option.name));
  const unknown = Object.keys(settings).find((prop) => !props.includes(prop));
  if (unknown) throw new Error(`OutboxRelay: destinations.${name} has the unknown option ${unknown}; allowed: ${props.join(', ')}`);

  const given: Facts = { ...inJson(settings), target: settings.target };
  const facts: Facts = { ...target, name };
  for (const { name: option, type, default: standard = null, example } of OPTIONS) {
    const value = given[option];
    if (value !== undefined && !isUnknown(value) && !TYPES[type].has(value)) throw refusal(path(option), value, TYPES[type].words, example);
    facts[option] = value ?? standard;
  }
  const broken = RULES.find((rule) => applies(rule, facts) && !accepts(rule, facts));
  if (broken) {
    const reason = broken.problem ? `, but the target is ${broken.problem}` : '';
    const advice = withPropNames(`${reason}; allowed: ${broken.allowed}`);
    throw new Error(`OutboxRelay: ${path(broken.option)} is ${JSON.stringify(facts[broken.option])}${advice}`);
  }
}

function applies({ option, when }: Rule, facts: Facts): boolean {
  return facts[option] !== null && Object.entries(when).every(([name, wanted]) => facts[name] === wanted);
}

function accepts(rule: Rule, facts: Facts): boolean {
  const value = facts[rule.option];
  const hasPattern = rule.matches !== undefined || rule.except !== undefined;
  if (hasPattern && ![value].flat().every((text) => isUnknown(text) || acceptsText(rule, text as string))) return false;
  if (rule.max === undefined) return hasPattern;
  const max = typeof rule.max === 'string' ? facts[rule.max] : rule.max;
  if (max === null || isUnknown(max) || isUnknown(value)) return true;
  const number = rule.units ? seconds(value as string, rule.units) : (value as number);
  return number >= (rule.min ?? 0) && number <= (max as number);
}

function acceptsText(rule: Rule, written: string): boolean {
  const text = rule.as_written ? written : written.replaceAll(SOURCE, 'source');
  return matches(rule.matches ?? '.*', text) && !(rule.except && matches(rule.except, text));
}

function matches(pattern: string, text: string): boolean {
  return new RegExp(`^(${pattern})$`, 'su').test(text);
}

/** NaN unless each part has a known unit and is whole seconds. */
function seconds(duration: string, units: Record<string, number>): number {
  let total = 0;
  for (const [, number, unit] of duration.matchAll(/([0-9.]+) *([a-z]+)/g)) {
    // Thousandths times milliseconds, so that the arithmetic is exact.
    const part = (Math.round(Number(number) * 1000) * units[unit]) / 1_000_000;
    total += Number.isInteger(part) ? part : Number.NaN;
  }
  return total;
}

function withPropNames(text: string): string {
  return text.replace(/\w+/g, (word) => (OPTIONS.some(({ name }) => name === word) ? camelCase(word) : word));
}

function camelCase(name: string): string {
  return name.replace(/_(.)/g, (_all, letter: string) => letter.toUpperCase());
}
