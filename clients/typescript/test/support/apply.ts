// A program that runs the SQL files in its arguments on the database in DATABASE_URL.

import { readFileSync } from "node:fs";
import pg from "pg";
import { variable } from "./environment.js";

const pool = new pg.Pool({ connectionString: variable("DATABASE_URL") });
for (const file of process.argv.slice(2)) await pool.query(readFileSync(file, "utf8"));
await pool.end();
