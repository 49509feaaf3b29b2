// Runs one of the inbox's own statements, in a transaction without a handler.

import { translate } from "../database-errors.js";
import { STATEMENTS } from "../generated/statements.js";
import { queryText } from "../result.js";
import { render } from "../schema-name.js";
import { transact } from "../transaction/begin.js";
import { scopeOf } from "../transaction/lookup.js";
import { inSavepoint } from "../transaction/savepoint.js";
import type { Scope } from "../transaction/scope.js";
import type { Library } from "../transaction/traits.js";
import { refuseOuterTransaction, testScope } from "./delivery.js";
import { asLimits } from "./time-limit.js";

/** A pause may be a frozen function's, but also a busy process's. */
const LIMITS_MS = { statement: 1000, lock: 1000, pause: 60_000 };

export async function runAlone<Tx>(library: Library<Tx>, schema: string, statement: string, values: (string | null)[] = []): Promise<string> {
  const test = testScope(library);
  if (!test) refuseOuterTransaction(library);

  async function work(tx: Tx): Promise<string> {
    const scope = scopeOf(tx) as Scope;
    const query = (sql: string, values?: (string | null)[]) => scope.track(queryText(library, scope.tx as Tx, render(sql, schema), values));
    // These settings would last for the rest of a test.
    if (!test) {
      // RDS Proxy pins a connection after a SET.
      if ((await query(STATEMENTS.isolation_level)) !== "read committed") {
        await scope.track(library.query(scope.tx as Tx, STATEMENTS.read_committed, []));
      }
      await query(STATEMENTS.limit_time, asLimits(LIMITS_MS));
    }
    return query(statement, values);
  }

  return (test ? inSavepoint(library, test, work) : transact(library, "package", work)).catch((error) => {
    throw translate(error, schema);
  });
}
