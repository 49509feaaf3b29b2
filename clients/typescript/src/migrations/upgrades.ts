import { OLDEST_VERSION, SCHEMA_VERSION, SCRIPTS } from "../generated/schema.js";

/** The `version` of each is the schema's version after it. */
export function upgradesAfter(version: number): typeof SCRIPTS.upgrades {
  if (!Number.isInteger(version) || version < OLDEST_VERSION || version > SCHEMA_VERSION) {
    const range = `${OLDEST_VERSION} to ${SCHEMA_VERSION}`;
    throw new RangeError(`this package upgrades from schema versions ${range}; for an older one, use outbox migrate`);
  }
  return SCRIPTS.upgrades.filter((upgrade) => upgrade.version > version);
}
