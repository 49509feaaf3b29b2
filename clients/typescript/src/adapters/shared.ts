/** The text between a statement's parameters, for libraries that have their own placeholders. */
export function splitAtParameters(sql: string): string[] {
  return sql.split(/\$\d+(?=::text)/);
}

/** "I" outside a transaction, "T" inside one, and "E" in an aborted one. A client of pg reports it since version 8.21. */
export function statusOf(client: object): string | null | undefined {
  return (client as { getTransactionStatus?(): string | null }).getTransactionStatus?.();
}
