import { randomBytes } from "node:crypto";
import { installSql } from "outbox-relay-client/migrations";
import pg from "pg";
import { variable } from "./environment.js";

export type Database = Awaited<ReturnType<typeof createDatabase>>;

/** A scratch database. Unless it is to be empty, it has an outbox and the application's tables `note`, `cart` and `line`. */
export async function createDatabase({ isEmpty = false } = {}) {
  const name = `client_ts_${randomBytes(6).toString("hex")}`;
  const password = randomBytes(16).toString("hex");
  await onServer(`CREATE DATABASE ${name}`, `CREATE ROLE ${name} LOGIN PASSWORD '${password}'`);
  const url = new URL(variable("DATABASE_URL"));
  url.pathname = name;
  const ownerUrl = url.href;
  const owner = new pg.Pool({ connectionString: ownerUrl });
  owner.on("error", () => {}); // The database is dropped while its connections are still closing.
  if (!isEmpty) {
    await owner.query(installSql());
    await owner.query(`CREATE TABLE note (text text PRIMARY KEY DEFERRABLE INITIALLY DEFERRED); GRANT SELECT, INSERT ON note TO ${name}`);
    await owner.query(`
      CREATE TABLE cart (id text PRIMARY KEY, version integer NOT NULL DEFAULT 0, details jsonb);
      CREATE TABLE line (text text PRIMARY KEY, cart_id text NOT NULL REFERENCES cart);
      GRANT SELECT, INSERT, UPDATE ON cart, line TO ${name}`);
    await owner.query(`GRANT outbox_producer, outbox_consumer TO ${name}; GRANT USAGE ON SCHEMA outbox TO ${name}`);
  }
  url.username = name;
  url.password = password;
  return {
    owner,
    ownerUrl,
    /** A login with only the rights of a producer and a consumer. */
    applicationUrl: url.href,
    async drop(): Promise<void> {
      await owner.end();
      await onServer(`DROP DATABASE ${name} WITH (FORCE)`, `DROP ROLE ${name}`);
    },
  };
}

async function onServer(...statements: string[]): Promise<void> {
  const client = new pg.Client(variable("DATABASE_URL"));
  await client.connect();
  try {
    for (const statement of statements) await client.query(statement);
  } finally {
    await client.end();
  }
}
