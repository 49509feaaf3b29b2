// What this package's own adapters know about their library, beyond the public `Adapter`.

import type { Adapter } from "../adapter.js";

/** What a method of a library's transaction does. */
export type Role =
  /** Runs its callback in a savepoint. */
  | "savepoint"
  /** Sends a statement that may write. */
  | "query"
  /** Returns an object that sends such a statement when it is awaited or executed. */
  | "builder"
  /** Returns an object whose methods have the same roles, such as a repository. */
  | "part"
  | "commit"
  | "rollback";

export interface Traits<Tx, Options> {
  /** The methods of each role. The name "()" stands for a call of the transaction itself. */
  roles?: Partial<Record<Role, string[]>>;
  /** The library takes a statement while the one before it is still running. */
  queuesStatements?: boolean;
  /** The library makes a new object for each transaction. */
  hasObjectPerTransaction?: boolean;
  /** The library may resolve although Postgres answered COMMIT with a rollback. `query` must then accept `db` too. */
  hidesRollback?: boolean;
  /** If its SAVEPOINT fails, the library rolls back the level above. Later statements would then commit by themselves. */
  rollsBackIfSavepointFails?: boolean;
  /** Set if `db` has only this connection, and so can run only one transaction at a time. */
  onlyConnection?: object | undefined;
  /** Calls back once the transaction has committed, although the package didn't begin it. */
  afterCommit?(tx: Tx, callback: () => void): void;
  /** A framework that passes its transaction to the application through the async context. */
  framework?(): Framework<Tx, Options> | undefined;
}

export interface Framework<Tx, Options> extends Pick<Adapter<Tx, Options>, "transaction"> {
  /** The framework's open transaction, or else its client. */
  current: Tx;
  /** The error for `outbox.transaction` inside one of the framework's. */
  conflict: string;
}

export interface Library<Tx, Options = never> extends Adapter<Tx, Options> {
  readonly traits?: Traits<Tx, Options>;
}
