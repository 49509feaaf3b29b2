// Lets Postgres refuse a COMMIT that the package can't see. It costs two statements and pins a session of RDS Proxy, so it is a last resort.

import { randomBytes } from "node:crypto";
import { STATEMENTS } from "../generated/statements.js";
import type { Library } from "./traits.js";

/** `reason` must be a constant without quotes. `allow` never rejects: if it fails, so does the commit. */
export function commitBlocker<Tx>(library: Library<Tx>, tx: Tx, reason: string) {
  const name = `outbox_client_${randomBytes(8).toString("hex")}`;
  const run = async (sql: string) => library.query(tx, sql.replaceAll(":name", name).replace(":reason", reason), []);
  return { block: () => run(STATEMENTS.block_commit), allow: () => run(STATEMENTS.allow_commit).catch(() => {}) };
}
