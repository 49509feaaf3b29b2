// Rewrites the template's resources as the provider's. A property that is not listed here keeps its name, in snake case,
// so a new one is compared too.

import assert from 'node:assert/strict';
import type { Value } from '../../../cdk/dist/test/support/resolve';
import { type Attributes, snakeCase } from './terraform';

const ADDRESSES: [id: RegExp, address: string][] = [
  [/^(relay|purge|admin)_function$/, 'module.$1.aws_lambda_function.this'],
  [/^(relay|purge|admin)_function_event_invoke_config$/, 'module.$1.aws_lambda_function_event_invoke_config.this'],
  [/^(relay|purge|admin)_log_group$/, 'module.$1.aws_cloudwatch_log_group.this'],
  [/^(relay|purge|admin)_role$/, 'module.$1.aws_iam_role.this'],
  [/^admin_read_only_alias$/, 'aws_lambda_alias.read_only'],
  [/^(\w+)_function_timer$/, 'aws_scheduler_schedule.$1'],
  [/^(\w+)_alarm$/, 'aws_cloudwatch_metric_alarm.$1'],
  [/^failure_queue$/, 'aws_sqs_queue.failures'],
  [/^failure_queue_policy$/, 'aws_sqs_queue_policy.tls_only["failures"]'],
  [/^(wake|probe)_queue$/, 'aws_sqs_queue.$1'],
  [/^(wake|probe)_queue_policy$/, 'aws_sqs_queue_policy.tls_only["$1"]'],
  [/^wake_event_source$/, 'aws_lambda_event_source_mapping.wake'],
  [/^migration$/, 'aws_lambda_invocation.migration'],
  [/^security_group$/, 'aws_security_group.functions'],
  [/^function_policy$/, 'aws_iam_policy.functions'],
  [/^schedule_group$/, 'aws_scheduler_schedule_group.this'],
  [/^scheduler_role$/, 'aws_iam_role.scheduler'],
  [/^operations_dashboard$/, 'aws_cloudwatch_dashboard.this'],
];

const RENAMED: Record<string, string> = {
  AssumeRolePolicyDocument: 'assume_role_policy',
  CidrIp: 'cidr_ipv4',
  GroupDescription: 'description',
  LogGroupName: 'name',
  MessageRetentionPeriod: 'message_retention_seconds',
  Metrics: 'metric_query',
  PolicyDocument: 'policy',
  PolicyName: 'name',
  QueueName: 'name',
  Queues: 'queue_url',
  VisibilityTimeout: 'visibility_timeout_seconds',
};

/** The attribute that CloudFormation's Ref returns, if it is not the name. */
const REFS: Record<string, string> = {
  'AWS::IAM::ManagedPolicy': 'arn',
  'AWS::Lambda::Alias': 'arn',
  'AWS::Lambda::Function': 'function_name',
  'AWS::SQS::Queue': 'url',
};

/** They only pass CloudFormation's request on to the admin function, which Terraform invokes itself. */
const ONLY_FOR_CLOUDFORMATION = ['MigrationFunction', 'MigrationInvokeConfig', 'MigrationRole'];

export function addressOf(id: string): string {
  const rule = ADDRESSES.find(([pattern]) => pattern.test(snakeCase(id)));
  assert.ok(rule, `add the template's ${id} to the module and to ADDRESSES`);
  return snakeCase(id).replace(...rule);
}

/** What Ref or GetAtt would return for one of the module's resources. */
export function referenced(type: string, attribute: string, resource: Attributes): string {
  if (type === 'Custom::OutboxMigration') return 'migration';
  if (type === 'AWS::Logs::LogGroup' && attribute === 'Arn') return `${resource.arn}:*`;
  const names: Record<string, string> = { Ref: REFS[type] ?? 'name', GroupId: 'id', QueueName: 'name' };
  return String(resource[names[attribute] ?? snakeCase(attribute)]);
}

/** The addresses and attributes of the resources that stand for one of the template's. */
export function counterparts(id: string, type: string, properties: Attributes): [string, Attributes][] {
  if (ONLY_FOR_CLOUDFORMATION.includes(id)) return [];
  const address = addressOf(id);
  if (type === 'Custom::OutboxMigration') return [[address, invocation(properties)]];
  const all = renamed(properties) as Attributes;
  const parts: [string, Attributes][] = [];
  const take = <T = Attributes>(name: string): T[] => {
    const items = all[name] ?? [];
    delete all[name];
    return items as T[];
  };
  if (type.startsWith('AWS::IAM::')) all.path ??= '/';
  // This text only makes a role wait for the migration. The module has depends_on for that.
  if (all.description === 'Updated after the <Migration.Ref>.') take('description');
  if (type === 'AWS::Lambda::Function') {
    take('code');
    assert.deepEqual(take('tags'), [{ key: 'lambda:createdBy', value: 'SAM' }]);
    Object.assign(all, { s3_bucket: 'code', s3_key: `${snakeCase(id)}.zip`, s3_object_version: '7' });
  }
  for (const policy of take('policies')) {
    parts.push([address.replace('aws_iam_role', 'aws_iam_role_policy'), { ...policy, role: `<${id}.Ref>` }]);
  }
  for (const arn of take<string>('managed_policy_arns')) {
    parts.push([address.replace('role.this', 'role_policy_attachment.shared'), { policy_arn: arn, role: `<${id}.Ref>` }]);
  }
  for (const rule of take('security_group_egress')) {
    const key = `${String(rule.description).toLowerCase()}_${rule.cidr_ipv4 ? 'ipv4' : 'ipv6'}`;
    parts.push([`aws_vpc_security_group_egress_rule.functions["${key}"]`, { ...rule, security_group_id: `<${id}.GroupId>` }]);
  }
  for (const query of (all.metric_query ?? []) as Attributes[]) query.return_data ??= true;
  return [[address, all], ...parts];
}

function invocation({ AdminFunction, SchemaVersion, Settings }: Attributes): Attributes {
  const zip = { path: null, s3_bucket: 'code', s3_key: 'admin_function.zip', s3_object_version: '7' };
  return {
    function_name: AdminFunction,
    input: JSON.stringify({ command: 'migrate', deploy: true, schema_version: Number(SchemaVersion) }),
    lifecycle_scope: 'CREATE_ONLY',
    triggers: { code: JSON.stringify(zip), settings: Settings },
  };
}

function renamed(value: Value): Value {
  if (Array.isArray(value)) return value.map(renamed);
  if (value === null || typeof value !== 'object') return value;
  const entries = Object.entries(value).map(([key, item]): [string, Value] => {
    if (key === 'Dimensions') return ['dimensions', Object.fromEntries((item as Attributes[]).map((pair) => [pair.Name, pair.Value]))];
    if (key === 'MetricStat') {
      const { Metric, ...rest } = item as Attributes;
      return ['metric', renamed({ ...(Metric as Attributes), ...rest })];
    }
    const keepsKeys = /PolicyDocument$|^RedrivePolicy$|^Variables$/.test(key);
    return [RENAMED[key] ?? snakeCase(key), keepsKeys ? item : renamed(item)];
  });
  return Object.fromEntries(entries);
}
