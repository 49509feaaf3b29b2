// Runs a statement on postgres.js in one round trip. By default, it first asks the server for the parameters' types.

import type { Row } from "../adapter.js";

const TEXT_OID = 25;

export interface PostgresJs {
  typed(value: string | null, oid: number): unknown;
  unsafe(sql: string, values: never[], options: { prepare: boolean }): { execute(): Promise<readonly Row[]> };
}

/** Version 4 doesn't ask if the types are given. Version 3 asks unless the statement is prepared, which `prepare: false` forbids. */
export function queryPostgresJs(tx: PostgresJs, sql: string, values: (string | null)[]): Promise<readonly Row[]> {
  const typed = values.map((value) => tx.typed(value, TEXT_OID));
  return tx.unsafe(sql, typed as never[], { prepare: true }).execute();
}
