import assert from "node:assert/strict";
import type { Outbox } from "outbox-relay-client";
import { messageOf } from "../support/cases.js";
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

/** The table `note` stands for the application's data. */
export function notesOf(setup: Setup) {
  /** Writes a note and its message. */
  async function write(tx: unknown, text: string, { thenFail = false } = {}): Promise<string> {
    await sql(tx)`INSERT INTO note VALUES (${text}) RETURNING text`;
    await setup.outbox.enqueue(tx, messageOf({ payload: text }));
    if (thenFail) throw new Declined();
    return text;
  }

  const sql = (tx: unknown) => setup.library.byHand.bind(null, tx);

  async function assertCommitted(...texts: string[]): Promise<void> {
    const { rows } = await setup.database.owner.query("SELECT text FROM note ORDER BY text");
    assert.deepEqual({ notes: rows.map((row) => row.text), messages: await payloads(setup) }, { notes: texts, messages: texts });
  }

  return { sql, write, assertCommitted };
}
