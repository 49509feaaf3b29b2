// Runs one suite against every library, directly and through PgBouncer, with a login that has only an application's rights.

import { after, before, beforeEach, describe } from "node:test";
import { messageCases } from "./suite/messages.js";
import { mistakeCases } from "./suite/mistakes.js";
import { nestingCases } from "./suite/nesting.js";
import type { Setup } from "./suite/setup.js";
import { transactionCases } from "./suite/transactions.js";
import { wakeCases } from "./suite/wakes.js";
import { createDatabase } from "./support/database.js";
import { libraries } from "./support/libraries.js";
import { startPgBouncer } from "./support/pgbouncer.js";

const database = await createDatabase();
const pooler = await startPgBouncer(database.applicationUrl);
after(async () => {
  pooler.stop();
  await database.drop();
});

for (const [name, connect] of Object.entries(libraries)) {
  for (const isPooled of [false, true]) {
    describe(isPooled ? `${name} through PgBouncer` : name, () => {
      const setup = { database } as Setup;
      before(async () => {
        setup.library = await connect(isPooled ? pooler.url : database.applicationUrl, isPooled);
        setup.outbox = setup.library.createOutbox();
      });
      beforeEach(() => database.owner.query("DELETE FROM outbox.message; DELETE FROM note"));
      after(() => setup.library.close());

      messageCases(setup);
      transactionCases(setup);
      nestingCases(setup);
      mistakeCases(setup);
      wakeCases(setup);
    });
  }
}
