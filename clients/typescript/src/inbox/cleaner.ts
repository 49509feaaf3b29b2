// Deletes expired inbox rows in small steps, between messages.

import { translate } from "../database-errors.js";
import { STATEMENTS } from "../generated/statements.js";
import { queryText } from "../result.js";
import { render } from "../schema-name.js";
import { transact } from "../transaction/begin.js";
import { scopeOf } from "../transaction/lookup.js";
import type { Scope } from "../transaction/scope.js";
import type { Library } from "../transaction/traits.js";
import { asLimits, type TimeLeft, within } from "./time-limit.js";

/** A step examines about 3,500 rows. */
const MESSAGES_PER_STEP = 100;
/** A pause may be a frozen function's, but also a busy process's. */
const LIMITS_MS = { statement: 1000, lock: 1000, pause: 60_000 };

export class Cleaner<Tx> {
  /** The first message makes a step due, because a process may handle only one. */
  #messagesUntilStep = 1;

  constructor(
    private readonly library: Library<Tx>,
    private readonly schema: string,
  ) {}

  /** Counts newly handled messages, and runs the steps that are due. Without time for them, they stay due. */
  async after(handled: number, timeLeft: TimeLeft): Promise<void> {
    this.#messagesUntilStep -= handled;
    while (this.#messagesUntilStep <= 0 && timeLeft() > 0) {
      this.#messagesUntilStep += MESSAGES_PER_STEP;
      await within(timeLeft(), this.#step());
    }
  }

  async #step(): Promise<void> {
    await transact(this.library, "package", async (tx) => {
      const scope = scopeOf(tx) as Scope;
      const query = (sql: string, values?: string[]) => scope.track(queryText(this.library, scope.tx as Tx, sql, values));
      // RDS Proxy pins a connection after a SET.
      if ((await query(STATEMENTS.isolation_level)) !== "read committed") {
        await scope.track(this.library.query(scope.tx as Tx, STATEMENTS.read_committed, []));
      }
      await query(render(STATEMENTS.limit_time, this.schema), asLimits(LIMITS_MS));
      await query(render(STATEMENTS.purge_inbox, this.schema));
    }).catch((error) => {
      throw translate(error, this.schema);
    });
  }
}
