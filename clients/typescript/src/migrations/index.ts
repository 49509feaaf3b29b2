// The schema's SQL, for your own migration tool. Each script is one statement: run it without parameters, and don't split it.

import { SCRIPTS } from "../generated/schema.js";
import { render, schemaName } from "../schema-name.js";
import { upgradesAfter } from "./upgrades.js";

export { SCHEMA_VERSION } from "../generated/schema.js";

export interface SqlOptions {
  /** The default is `OUTBOX_SCHEMA`, or else `outbox`. */
  schema?: string | undefined;
}

/** Installs a new outbox. It does nothing if the outbox is up to date, and fails if it is older. */
export function installSql({ schema }: SqlOptions = {}): string {
  return render(SCRIPTS.install, schemaName(schema));
}

/** One script for each version after `fromVersion`, in order. Each does nothing if it has already been applied. */
export function upgradeSql(fromVersion: number, { schema }: SqlOptions = {}): string[] {
  return upgradesAfter(fromVersion).map(({ sql }) => render(sql, schemaName(schema)));
}

/** Creates only the four roles. An administrator runs it first if your login may not create roles. */
export function rolesSql(): string {
  return SCRIPTS.roles;
}
