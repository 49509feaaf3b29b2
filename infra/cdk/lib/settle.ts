import * as template from '../template.json';

type Json = string | number | boolean | null | Json[] | { [name: string]: Json };
type Resource = { Condition?: string; [attribute: string]: Json | undefined };

/** The value of each parameter of the template. */
export type Values = Record<string, string | string[]>;

export interface Settled {
  readonly Parameters: Json;
  readonly Resources: Record<string, Resource>;
}

/** Left out, as `AWS::NoValue` says. */
const NOTHING = Symbol('AWS::NoValue');

/**
 * The template's resources with conditions and mappings settled, since every parameter has its value at synthesis: what is
 * deployed has no branch that nobody takes. A value that only CloudFormation knows is taken for a text that is not empty.
 *
 * References to parameters stay; whoever includes it puts the values in. In a policy, those in `partialSecrets` get a pattern for
 * the ending that their ARN lacks.
 */
export function settled(values: Values, partialSecrets: string[]): Settled {
  const settle = new Settle(values, partialSecrets);
  const resources = Object.entries(template.Resources as unknown as Record<string, Resource>)
    .filter(([, { Condition }]) => Condition === undefined || settle.holds(Condition))
    .map(([id, { Condition: _, ...rest }]) => [id, settle.value(rest as Json)] as const);
  return { Parameters: template.Parameters as unknown as Json, Resources: Object.fromEntries(resources) as Settled['Resources'] };
}

class Settle {
  constructor(
    private readonly values: Values,
    private readonly partialSecrets: string[],
  ) {}

  holds(name: string): boolean {
    return this.test((template.Conditions as unknown as Record<string, Json>)[name] as Json);
  }

  value(value: Json): Json {
    const found = this.maybe(value);
    return found === NOTHING ? null : (found as Json);
  }

  private maybe(value: Json): Json | typeof NOTHING {
    if (Array.isArray(value)) return value.map((item) => this.maybe(item)).filter((item) => item !== NOTHING) as Json[];
    if (value === null || typeof value !== 'object') return value;
    if (value.Ref === 'AWS::NoValue') return NOTHING;
    const [name, argument] = Object.entries(value)[0] ?? [];
    const list = argument as Json[];
    if (name === 'Fn::If') return this.maybe((this.holds(list[0] as string) ? list[1] : list[2]) as Json);
    if (name === 'Fn::FindInMap') return this.find(list.map((key) => this.text(key)));
    const entries = Object.entries(value).map(([key, item]) => [key, this.maybe(key === 'Resource' ? this.granted(item) : item)] as const);
    return Object.fromEntries(entries.filter(([, item]) => item !== NOTHING)) as Json;
  }

  private granted(resource: Json): Json {
    const isPartial = this.partialSecrets.includes((resource as Record<string, Json>).Ref as string);
    return isPartial ? { 'Fn::Join': ['', [resource, '-??????']] } : resource;
  }

  private find([map, first, second]: string[]): Json {
    const mappings = template.Mappings as unknown as Record<string, Record<string, Record<string, Json>>>;
    return mappings[map as string]?.[first as string]?.[second as string] as Json;
  }

  private test(condition: Json): boolean {
    const [name, argument] = Object.entries(condition as Record<string, Json>)[0] as [string, Json];
    const list = argument as Json[];
    switch (name) {
      case 'Condition':
        return this.holds(argument as string);
      case 'Fn::Equals':
        return this.text(list[0] as Json) === this.text(list[1] as Json);
      case 'Fn::Not':
        return !this.test(list[0] as Json);
      case 'Fn::And':
        return list.every((item) => this.test(item));
      case 'Fn::Or':
        return list.some((item) => this.test(item));
      default:
        throw new Error(`OutboxRelay: the condition ${name} of template.json is not known`);
    }
  }

  /** What a condition compares: a text, a parameter, a list of them joined, or a part of such a text. */
  private text(value: Json): string {
    if (typeof value !== 'object' || value === null) return String(value);
    const { Ref: parameter, 'Fn::Join': join, 'Fn::Select': select } = value as Record<string, Json>;
    if (typeof parameter === 'string' && parameter in this.values) return [this.values[parameter]].flat().join('');
    if (Array.isArray(join)) {
      const [separator, parts] = join as [string, Json];
      return Array.isArray(parts) ? parts.map((part) => this.text(part)).join(separator) : this.text(parts);
    }
    if (Array.isArray(select)) {
      const [index, list] = select as [number, { 'Fn::Split': [string, Json] }];
      const [separator, whole] = list['Fn::Split'];
      return this.text(whole).split(separator)[index];
    }
    throw new Error(`OutboxRelay: ${JSON.stringify(value)} in a condition of template.json is not known`);
  }
}
