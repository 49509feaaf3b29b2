// What this package's own adapters know about their library, beyond the public `Adapter`. Their `query` accepts `db` too.

import type { Adapter } from "../adapter.js";
import type { StatementTraits } from "./roles.js";
import type { Scope } from "./scope.js";

export type Work<Tx, T> = (tx: Tx) => Promise<T>;

export interface Traits<Tx, Options> extends StatementTraits {
  /** If its ROLLBACK times out, the library closes the connection. */
  closesStuckConnection?: boolean;
  /** The library makes a new object for each transaction. */
  hasObjectPerTransaction?: boolean;
  /** Set if `db` has only this connection, and so can run only one transaction at a time. */
  onlyConnection?: object | undefined;
  /** The error for a `db` that belongs to another version of the library. A client may be lazy, so this is called only at its use. */
  wrongClient?(): Error | undefined;
  /** A statement on `tx` may run outside the transaction, for a reason that the package can't see. */
  mayRunElsewhere?(tx: Tx): boolean;
  /** The library's own savepoint, if its `tx` would keep the errors of one in SQL, or could end the whole transaction. */
  savepoint?<T>(tx: Tx, work: Work<Tx, T>): Promise<T>;
  /** Reports all statements and their errors to the scope, for a library in which they can bypass `tx`. */
  watch?(tx: Tx, scope: Scope): void;
  /** Calls back once the transaction has committed, although the package didn't begin it. */
  afterCommit?(tx: Tx, callback: () => void): void;
  /** Whether this property of `tx` has lazy queries as its methods. */
  isModel?(property: unknown): boolean;
  /** The options that replace the library's own time limits for a transaction. */
  timeLimit?(ms: number): object;
  /** Keeps a lost connection from ending the process, where the library leaves that to the application. */
  surviveDisconnects?(): void;
  /** A framework that passes its transaction to the application through the async context. */
  framework?(): Framework<Tx, Options> | undefined;
}

/** `current` is the framework's open transaction, or else its client. */
export type Framework<Tx, Options> = Pick<Adapter<Tx, Options>, "transaction"> & { current: Tx };

export interface Library<Tx, Options = never> extends Adapter<Tx, Options> {
  readonly traits?: Traits<Tx, Options>;
}
