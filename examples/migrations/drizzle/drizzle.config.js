// The outbox needs no settings of its own. Add it as a custom migration:
//
//     npx drizzle-kit generate --custom --name outbox
//     outbox migrate --print-sql > migrations/0000_outbox.sql
//     npx drizzle-kit migrate
//
// With the TypeScript package installed, `npx --no -- outbox-relay-client` prints the same SQL.
import { defineConfig } from "drizzle-kit";

export default defineConfig({
  dialect: "postgresql",
  schema: "./schema.js",
  out: "./migrations",
  dbCredentials: { url: process.env.DATABASE_URL },
});
