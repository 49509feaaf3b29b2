// When the deploy migrates. tests/template/test_migration.py tests what it does then.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as included from '../template.json';
import { MIGRATING } from './support/cases';
import { Resolver, type Template } from './support/resolve';
import { parameters } from './support/sam';

const template = included as unknown as Template;

function properties(id: string, given: Record<string, string> = {}): string {
  const resolver = new Resolver(template, { ...parameters(MIGRATING as never), ...given });
  return JSON.stringify(resolver.resolve(template.Resources[id].Properties));
}

test('the migration comes after the admin function, and before the relay and the purge', () => {
  assert.match(properties('Migration'), /<AdminFunction\./);
  for (const id of ['RelayFunction', 'RelayRole', 'PurgeFunction', 'PurgeRole']) {
    assert.match(properties(id), /<Migration\./);
    assert.doesNotMatch(properties(id, { MigrateInDeploy: 'false' }), /<Migration\./);
  }
});

test('another database or login migrates again, but stopping the relay needs no database', () => {
  const deciding = Object.keys(included.Parameters).filter((name) => /Database(Host|Port|Name|Auth|Users?)$|SecretArn$/.test(name));
  for (const name of [...deciding, 'Schema', 'Sources', 'DatabaseSslMode', 'DatabaseTrust', 'DatabaseCaFile', 'DestinationsFile', 'Layers']) {
    assert.notEqual(properties('Migration', { [name]: 'other' }), properties('Migration'), name);
  }
  assert.equal(properties('Migration', { RelayEnabled: 'false', ScheduleState: 'DISABLED' }), properties('Migration'));
});
