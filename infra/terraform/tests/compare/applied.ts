// Applies the module with a mocked provider: once for each set of variables, all in one run.

import { lastRelease } from '../../../cdk/dist/test/support/released';
import type { Value } from '../../../cdk/dist/test/support/resolve';
import { type Attributes, mapValues, Workspace } from './terraform';

export interface Schema {
  attributes?: Record<string, { computed?: boolean }>;
  block_types?: Record<string, { block: Schema }>;
}

export interface Applied {
  /** Resources by their address inside one module call, without `[0]`. */
  resources(call: string): Record<string, { values: Attributes; schema: Schema; awaited: string[] }>;
  outputs: Attributes[];
}

interface Module {
  resources?: { address: string; mode: string; type: string; values: Attributes; depends_on?: string[] }[];
  child_modules?: Module[];
}

interface State {
  root_module: Module;
  outputs: { cases: { value: Attributes[] } };
  provider_schemas: Record<string, { resource_schemas: Record<string, { block: Schema }> }>;
}

/** Applies `module.case[N]` for each set, the complete example as `module.complete`, and that of the last release as `module.released`. */
export function apply(sets: Attributes[]): Applied {
  // Every ARN and id passes through a resource, so the plan doesn't know it.
  const late: string[] = [];
  const unknown = (value: string) => `\${tostring(terraform_data.late.output[${late.push(value) - 1}])}`;
  const delayed = (_key: string, value: Value) => {
    if (typeof value !== 'string') return value;
    // Of a list of sources with unknown hosts, the plan knows only that it is set.
    if (value.startsWith('[{')) return `[${unknown(value.slice(1))}`;
    return /^(arn:|s3:|(vpc|subnet|sg|cluster)-)|\.rds\./.test(value) ? unknown(value) : value.replace(/([$%])\{/g, '$1$1{');
  };
  const variables = mapValues(Object.assign({}, ...sets), (_, name) => `\${lookup(local.sets[count.index], "${name}", null)}`);
  const example = { cluster_identifier: 'shop', database_security_group_id: 'sg-1', subnet_ids: ['subnet-1'] };
  const root = {
    terraform: { required_providers: { aws: { source: 'hashicorp/aws' } } },
    locals: { sets: JSON.parse(JSON.stringify(sets, delayed)) },
    resource: { terraform_data: { late: { input: late } } },
    module: {
      case: { source: './module', count: sets.length, ...variables },
      complete: { source: './module/examples/complete', ...example, zip_bucket: 'code', zip_prefix: 'new', alarm_topic_arn: 'none' },
      released: { source: './released/examples/complete', ...example, zip_bucket: 'code', zip_prefix: 'old', alarm_topic_arn: 'none' },
      minimal: { source: './module/examples/minimal', count: 0 }, // Only validated.
    },
    output: { cases: { value: `\${module.case}` } },
  };

  const workspace = new Workspace();
  workspace.copy('.', 'module');
  workspace.copyRelease(lastRelease(), 'released');
  workspace.copy('tests/compare/apply.tftest.hcl', 'apply.tftest.hcl');
  workspace.write('main.tf.json', JSON.stringify(root, null, 1));
  for (const name of ['relay', 'purge', 'admin']) workspace.write(`${name}-x86_64.zip`, name);
  workspace.run('init');
  const lines = workspace.run('test', '-json', '-verbose').trim().split('\n');
  const printed = lines.map((line) => JSON.parse(line).test_state).find(Boolean);
  // OpenTofu nests the state, and leaves the schemas out.
  const state: State = printed.values ? { ...printed.values, ...JSON.parse(workspace.run('providers', 'schema', '-json')) } : printed;

  const schemas = Object.assign({}, ...Object.values(state.provider_schemas).map((provider) => provider.resource_schemas));
  const resources = (call: string) =>
    Object.fromEntries(
      resourcesOf(state.root_module)
        .filter(({ address, mode }) => mode === 'managed' && address.startsWith(`${call}.`))
        .map(({ address, type, values, depends_on: awaited = [] }) => [
          address.slice(call.length + 1).replace('[0]', ''),
          { values, schema: schemas[type].block, awaited },
        ]),
    );
  return { resources, outputs: state.outputs.cases.value };
}

function resourcesOf(module: Module): NonNullable<Module['resources']> {
  return [...(module.resources ?? []), ...(module.child_modules ?? []).flatMap(resourcesOf)];
}
