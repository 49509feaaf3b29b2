/** A row of a result. Every column that the outbox selects is text. */
export type Row = Record<string, unknown>;

/** What the outbox needs from a database library. `Tx` is the library's transaction, and `Options` are its options for one. */
export interface Adapter<Tx, Options = never> {
  /** The client or pool that the outbox was created with. */
  readonly db: unknown;
  /** Runs the work in a new transaction. It commits if the work resolves, and rolls back if the work rejects. */
  transaction<T>(work: (tx: Tx) => Promise<T>, options?: Options): Promise<T>;
  /** Whether this is an open transaction. It gets whatever the caller passed, and must not query the database. */
  inTransaction(tx: Tx): boolean;
  /** Runs one statement. Its parameters are written `$1::text`, `$2::text` and so on, each once and in that order. */
  query(tx: Tx, sql: string, values: (string | null)[]): Promise<readonly Row[]>;
}
