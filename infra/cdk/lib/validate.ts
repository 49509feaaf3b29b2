import { isIP } from 'node:net';
import { type Stack, Token } from 'aws-cdk-lib';
import { allowed, exampleOf, PARAMETERS, type Parameter, parameterOf, wordsOfBoolean } from './parameters';
import type { OutboxRelayProps } from './props';
import { isPlaceholder, isUnknown, knownPart } from './unknown';

/** The schedule group `PREFIX-outbox` may have 64 characters. */
export const MAX_STACK_NAME = 57;

/** A prop that is not allowed: names it, its value, what is allowed and an example. */
export function refusal(prop: string, value: unknown, allowed: string, example: string): Error {
  return new Error(`OutboxRelay: ${prop} is ${JSON.stringify(value)}; allowed: ${allowed}; for example: ${example}`);
}

/**
 * What CloudFormation refuses of the template's parameters and by its rules, refused at synthesis. Tokens are left to
 * CloudFormation.
 *
 * @throws Error if a prop is not allowed.
 */
export function validate(props: OutboxRelayProps, stack: Stack): void {
  const given = Object.fromEntries(Object.entries(props).map(([prop, value]) => [parameterOf(prop), { prop, value }]));
  for (const [name, parameter] of Object.entries(PARAMETERS)) {
    if (name === 'Destinations' || name === 'Sources' || parameter.Type === 'CommaDelimitedList') continue;
    const { prop, value } = given[name] ?? { prop: name.charAt(0).toLowerCase() + name.slice(1), value: undefined };
    check(prop, value, parameter);
  }
  checkNetwork(props);
  checkHost(props);
  checkBackoff(props);
  checkDestinations(props);
  checkAuth(props);
  checkSecrets(props);
  checkTls(props);
  checkResourceIds(props);
  checkMigration(props);
  checkWakeUp(props);
  checkSources(props);
  checkPrefix(props, stack);
}

function check(prop: string, value: unknown, parameter: Parameter): void {
  const refused = () => refusal(prop, value, allowed(parameter), exampleOf(prop));
  if (value === undefined) {
    if (parameter.Default === undefined) throw refused();
    return;
  }
  if (isPlaceholder(value)) return;
  if (Token.isUnresolved(value)) {
    // What is deployed depends on it.
    if (parameter.AllowedValues) throw refusal(prop, value, `${allowed(parameter)}, known at synthesis`, exampleOf(prop));
    return;
  }
  if (wordsOfBoolean(parameter)) {
    if (typeof value !== 'boolean') throw refused();
    return;
  }
  const { AllowedValues, AllowedPattern, MinValue, MaxValue, MinLength = 0, MaxLength = Infinity } = parameter;
  if (AllowedValues && !AllowedValues.includes(value as string | number)) throw refused();
  if (AllowedPattern && !new RegExp(AllowedPattern).test(String(value))) throw refused();
  if (MinValue !== undefined && !isWhole(value, MinValue, MaxValue)) throw refused();
  if (String(value).length < MinLength || String(value).length > MaxLength) throw refused();
}

function isWhole(value: unknown, least: number, greatest = Number.MAX_SAFE_INTEGER): boolean {
  return Number.isInteger(value) && Number(value) >= least && Number(value) <= greatest;
}

/** Without a prefix, names start with the stack's. A nested stack's name is generated at deployment, and is nearly always too long. */
function checkPrefix({ namePrefix }: OutboxRelayProps, stack: Stack): void {
  const isTooLong = !Token.isUnresolved(stack.stackName) && stack.stackName.length > MAX_STACK_NAME;
  if (!namePrefix && (stack.nested || isTooLong)) {
    const allowed = `a prefix, because the stack ${stack.nested ? 'is nested' : `name has more than ${MAX_STACK_NAME} characters`}`;
    throw refusal('namePrefix', namePrefix, allowed, "'shop'");
  }
}

function checkNetwork({ subnetIds = [], securityGroupIds = [], vpcId }: OutboxRelayProps): void {
  if (subnetIds.length === 0) {
    if (securityGroupIds.length === 0 && !vpcId) return;
    const allowed = 'at least one id if vpcId or securityGroupIds is set';
    throw refusal('subnetIds', subnetIds, allowed, "['subnet-0123456789abcdef0']");
  }
  if (!Token.isUnresolved(securityGroupIds) && securityGroupIds.length === 0 && !vpcId) {
    const allowed = 'a list of at least one id, or none and vpcId, where one is made';
    throw refusal('securityGroupIds', securityGroupIds, allowed, "['sg-0123456789abcdef0']");
  }
}

/** The relay would refuse to start. A port is found after a token too, as in an endpoint's `socketAddress`. */
function checkHost({ databaseHost }: OutboxRelayProps): void {
  if (isIP(databaseHost) || !/[:/@,?\s]/.test(knownPart(databaseHost).trim())) return;
  throw refusal('databaseHost', '(not shown)', 'one host, without a port and not as a URL', exampleOf('databaseHost'));
}

/** The relay would refuse to start. */
function checkBackoff({ backoffBaseMs, backoffMaxMs }: OutboxRelayProps): void {
  const base = backoffBaseMs ?? Number(PARAMETERS.BackoffBaseMs?.Default);
  const max = backoffMaxMs ?? Number(PARAMETERS.BackoffMaxMs?.Default);
  if (max < base && ![base, max].some(isUnknown)) throw refusal('backoffMaxMs', max, 'at least backoffBaseMs', `${base}`);
}

function checkDestinations({ destinations = {}, destinationsFile }: OutboxRelayProps): void {
  if ((Object.keys(destinations).length === 0) === !destinationsFile) {
    const allowed = 'at least one destination, or none and destinationsFile';
    throw refusal('destinations', Object.keys(destinations), allowed, '{ orders: queue }');
  }
}

function checkAuth(props: OutboxRelayProps): void {
  const iam = (props.databaseAuth ?? PARAMETERS.DatabaseAuth?.Default) === 'iam';
  const needed = iam
    ? (['databaseResourceId', 'relayDatabaseUser', 'adminDatabaseUser'] as const)
    : (['relaySecretArn', 'adminSecretArn'] as const);
  for (const prop of needed) {
    if (!props[prop]) {
      const needs = `what databaseAuth ${iam ? 'iam' : 'secret'} needs`;
      throw refusal(prop, props[prop] ?? '', needs, exampleOf(prop));
    }
  }
}

/** A function would refuse to start. The value isn't shown, because it may be the password itself. */
function checkSecrets(props: OutboxRelayProps): void {
  for (const prop of ['relaySecretArn', 'adminSecretArn', 'migrationSecretArn'] as const) {
    const arn = props[prop];
    const isUsed = prop === 'migrationSecretArn' || props.databaseAuth === 'secret';
    if (!arn || !isUsed || isUnknown(arn) || /^arn:[^:]*:secretsmanager:[^:]*:[^:]*:secret:./.test(arn)) continue;
    throw refusal(prop, '(not shown)', "a secret's ARN", 'secret.secretArn');
  }
}

/** The relay would refuse to start. */
function checkTls({ databaseSslMode, databaseCaFile, databaseAuth, databaseHost }: OutboxRelayProps): void {
  if (databaseSslMode !== 'disable') return;
  const sendsToken = databaseAuth !== 'secret' && !/^(localhost|::1|127[.0-9]+)$/.test(databaseHost);
  if (!databaseCaFile && !sendsToken) return;
  const allowed = `verify-full, which ${databaseCaFile ? 'databaseCaFile' : 'databaseAuth iam'} needs`;
  throw refusal('databaseSslMode', databaseSslMode, allowed, "'verify-full'");
}

/** A list with a token in it escapes the pattern, and the template would drop a fifth id. */
function checkResourceIds({ databaseResourceId }: OutboxRelayProps): void {
  if (databaseResourceId && !/^[^,\s]+(,[^,\s]+){0,3}$/.test(databaseResourceId)) {
    throw refusal('databaseResourceId', databaseResourceId, 'up to four ids, with commas and without spaces', 'db-BLUE,db-GREEN');
  }
}

function checkMigration({ migrateInDeploy, migrationSecretArn }: OutboxRelayProps): void {
  if (migrateInDeploy && !migrationSecretArn) {
    throw refusal('migrationSecretArn', migrationSecretArn, "the owner's secret, which migrateInDeploy needs", 'secret.secretArn');
  }
}

function checkWakeUp({ wakeUp, reservedConcurrency, databasePauses, schedule, alarmPeriodSeconds }: OutboxRelayProps): void {
  if (wakeUp && (reservedConcurrency === 1 || reservedConcurrency === 2)) {
    throw refusal('reservedConcurrency', reservedConcurrency, "3 or more, because wakeUp runs two relays besides the timer's", '3');
  }
  const runsEveryMinute = schedule === undefined || schedule === PARAMETERS.Schedule?.Default;
  const hasDefaultPeriod = alarmPeriodSeconds === undefined || alarmPeriodSeconds === PARAMETERS.AlarmPeriodSeconds?.Default;
  const isTooShort = hasDefaultPeriod || (databasePauses && alarmPeriodSeconds === 300);
  if (wakeUp && isTooShort && !runsEveryMinute && schedule !== 'rate(1 hour)') {
    throw refusal('alarmPeriodSeconds', alarmPeriodSeconds, 'at least two intervals of this schedule', '1800');
  }
  if (databasePauses && (!wakeUp || runsEveryMinute)) {
    throw refusal('databasePauses', databasePauses, 'true only with wakeUp and a slow schedule', "wakeUp: true, schedule: 'rate(1 hour)'");
  }
}

function checkSources({ sources, linger, fanoutThreshold, wakeUp, reservedConcurrency, sourceConcurrency }: OutboxRelayProps): void {
  if (!sources) return;
  if (typeof sources !== 'string' || !new RegExp(PARAMETERS.Sources?.AllowedPattern as string).test(sources)) {
    const allowed = 'a query or JSON in a string, with secrets such as relay_secret_arn instead of passwords';
    throw refusal('sources', '(not shown)', allowed, exampleOf('sources'));
  }
  if (linger) throw refusal('linger', linger, 'false, because sources are set', 'wakeUp: true');
  if (fanoutThreshold) throw refusal('fanoutThreshold', fanoutThreshold, '0, because sources are set', 'wakeUp: true');
  const nWoken = sourceConcurrency ?? Number(PARAMETERS.SourceConcurrency?.Default);
  if (!wakeUp || reservedConcurrency === undefined || [reservedConcurrency, nWoken].some(Token.isUnresolved)) return;
  if (reservedConcurrency <= nWoken) {
    throw refusal('reservedConcurrency', reservedConcurrency, 'more than sourceConcurrency, because the timer needs a relay too', `${nWoken + 1}`);
  }
}
