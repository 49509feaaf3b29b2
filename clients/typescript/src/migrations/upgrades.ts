import { OLDEST_VERSION, SCHEMA_VERSION, SCRIPTS } from "../generated/schema.js";

export interface Migration {
  /** The schema version after it. */
  version: number;
  name: string;
  sql: string;
}

export function upgradesAfter(version: number): Migration[] {
  if (!Number.isInteger(version) || version < OLDEST_VERSION || version > SCHEMA_VERSION) {
    throw new RangeError(
      `this package upgrades from schema versions ${OLDEST_VERSION} to ${SCHEMA_VERSION}; for an older one, use outbox migrate`,
    );
  }
  return SCRIPTS.upgrades.filter((upgrade) => upgrade.version > version);
}
