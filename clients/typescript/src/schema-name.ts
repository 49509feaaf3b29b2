// The name of the outbox's schema. The rules are those of shared/outbox-producer/src/schema.rs.

/** The given name, or else OUTBOX_SCHEMA, or else `outbox`. */
export function schemaName(given?: string): string {
  const name = given ?? (process.env.OUTBOX_SCHEMA || "outbox");
  // The name also stands in literals and comments of the schema's SQL, where quoting does not help.
  if (name === "" || Buffer.byteLength(name) > 63 || /['\p{Cc}]/u.test(name)) {
    const allowed = "1 to 63 bytes without a single quote or control character";
    throw new TypeError(`schema name ${JSON.stringify(name)} is not allowed; allowed: ${allowed}`);
  }
  return name;
}

/** Puts the schema in place of `outbox` in `outbox.object` and `SCHEMA [IF NOT EXISTS] outbox`. */
export function render(sql: string, schema: string): string {
  const quoted = `"${schema.replaceAll('"', '""')}"`;
  return sql.replace(/(?<![\p{L}\p{N}_.])outbox(?=\.)|(?<=SCHEMA (?:IF NOT EXISTS )?)outbox/gu, () => quoted);
}
