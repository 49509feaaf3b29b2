import assert from 'node:assert/strict';
import * as fs from 'node:fs';
import * as path from 'node:path';
import { test } from 'node:test';
import { PACKAGE, translate } from './support/sam';

test('template.json is what template.py makes of the template', () => {
  const written = fs.readFileSync(path.join(PACKAGE, 'template.json'), 'utf8');
  assert.equal(written, translate([]).included, 'infra/cdk/template.json is not of this infra/template.yaml: make check-infra ONLY=cdk UPDATE=1');
});
