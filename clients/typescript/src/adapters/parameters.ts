/** The text between a statement's parameters, for libraries that have their own placeholders. */
export function splitAtParameters(sql: string): string[] {
  return sql.split(/\$\d+(?=::text)/);
}
