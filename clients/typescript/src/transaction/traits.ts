// What this package's own adapters know about their library, beyond the public `Adapter`. Their `query` accepts `db` too.

import type { Adapter } from "../adapter.js";
import type { Scope } from "./scope.js";

export type Work<Tx, T> = (tx: Tx) => Promise<T>;

/** What a method of a library's transaction does. */
export type Role =
  /** Runs its callback in a savepoint. */
  | "savepoint"
  /** Sends a statement that may write. */
  | "query"
  /** Returns an object that sends such a statement when it is awaited or executed. */
  | "builder"
  /** Returns a promise that sends such a statement once, when it is first awaited. */
  | "lazy"
  /** Returns an object whose methods have the same roles, such as a repository. */
  | "part"
  /** Starts a read or a stream, which the library would send even after the rollback. */
  | "read"
  | "commit"
  | "rollback";

export interface Traits<Tx, Options> {
  /** The methods of each role. The name "()" stands for a call of the transaction itself. */
  roles?: Partial<Record<Role, string[]>>;
  /** The library takes a statement while the one before it is still running. */
  queuesStatements?: boolean;
  /** If its ROLLBACK times out, the library closes the connection. */
  closesStuckConnection?: boolean;
  /** The library makes a new object for each transaction. */
  hasObjectPerTransaction?: boolean;
  /** Set if `db` has only this connection, and so can run only one transaction at a time. */
  onlyConnection?: object | undefined;
  /** A statement on `tx` may run outside the transaction, for a reason that the package can't see. */
  mayRunElsewhere?(tx: Tx): boolean;
  /** Reports all statements and their errors to the scope, for a library in which they can bypass `tx`. */
  watch?(tx: Tx, scope: Scope): void;
  /** Calls back once the transaction has committed, although the package didn't begin it. */
  afterCommit?(tx: Tx, callback: () => void): void;
  /** A framework that passes its transaction to the application through the async context. */
  framework?(): Framework<Tx, Options> | undefined;
}

/** `current` is the framework's open transaction, or else its client. */
export type Framework<Tx, Options> = Pick<Adapter<Tx, Options>, "transaction"> & { current: Tx };

export interface Library<Tx, Options = never> extends Adapter<Tx, Options> {
  readonly traits?: Traits<Tx, Options>;
}
