// Add the outbox as a custom migration:
//
//     npx drizzle-kit generate --custom --name outbox
//     outbox migrate --print-sql > "$(find migrations -path '*_outbox*.sql' | sort | tail -n 1)"
//     npx drizzle-kit migrate
//
// With the TypeScript package installed, the second command is `npx --no -- outbox-relay-client --drizzle migrations`.
import { defineConfig } from "drizzle-kit";

export default defineConfig({
  dialect: "postgresql",
  schema: "./schema.js",
  out: "./migrations",
  schemaFilter: ["public"], // Keeps `push` of drizzle-kit 1.0 from dropping the outbox.
  dbCredentials: { url: process.env.DATABASE_URL },
});
