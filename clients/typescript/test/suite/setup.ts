import type { Outbox } from "outbox-relay-client";
import type { Database } from "../support/database.js";
import type { Library } from "../support/libraries.js";

/** It is filled in before the first test, so read its fields only inside a test. */
export interface Setup {
  database: Database;
  library: Library;
  outbox: Outbox<unknown, unknown>;
}

/** The committed messages' payloads, in the order of their ids. */
export async function payloads({ database }: Setup): Promise<string[]> {
  const { rows } = await database.owner.query("SELECT payload FROM outbox.message ORDER BY id");
  return rows.map((row) => row.payload);
}

/** What a test throws to roll back. */
export class Declined extends Error {}
