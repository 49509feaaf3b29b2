import type { DataSource, EntityManager } from "typeorm";
import type { IsolationLevel } from "typeorm-transactional";
import { explain, exportsOf } from "../optional.js";
import type { Framework } from "../transaction/traits.js";

/** Injected repositories use only the transactions that typeorm-transactional has begun, so ours must be one of those. */
export function typeormTransactional(source: DataSource): Framework<EntityManager, { isolationLevel?: string }> | undefined {
  const connectionName: string | undefined = Reflect.get(source, "@transactional/data-source");
  const followsContext = Object.getOwnPropertyDescriptor(source, "manager")?.get !== undefined;
  if (connectionName === undefined || !followsContext) return undefined;
  return {
    current: source.manager,
    async transaction(work, { isolationLevel } = {}) {
      const { runInTransaction } = await load();
      const options = { connectionName, isolationLevel: isolationLevel as IsolationLevel };
      return runInTransaction(() => work(source.manager), options);
    },
  };
}

async function load() {
  try {
    return exportsOf(await import("typeorm-transactional"), "runInTransaction");
  } catch (error) {
    throw explain(error, "this DataSource uses typeorm-transactional: install that package beside outbox-relay-client");
  }
}
