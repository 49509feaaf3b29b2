import type { Adapter } from "./adapter.js";
import { SetupError } from "./errors.js";

/** A statement may have run, but its result is unknown. */
export class UnreadableResultError extends SetupError {
  constructor() {
    super("the database library returned a result of an unexpected shape: check your adapter, and any plugin or hook that changes results");
  }
}

/** Runs a statement that returns one text value. The column's name doesn't matter, because plugins rename columns. */
export async function queryText<Tx>(adapter: Pick<Adapter<Tx>, "query">, tx: Tx, sql: string, values: (string | null)[] = []) {
  const rows = await adapter.query(tx, sql, values);
  const row = rows?.length === 1 ? rows[0] : undefined;
  if (typeof row !== "object" || row === null) throw new UnreadableResultError();
  const columns = "result" in row ? [row.result] : Object.values(row);
  if (columns.length !== 1 || typeof columns[0] !== "string") throw new UnreadableResultError();
  return columns[0];
}
