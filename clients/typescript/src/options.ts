/** A misspelt option would otherwise be ignored. */
export function refuseUnknownOptions(options: object, allowed: string[]): void {
  if (typeof options !== "object" || options === null) throw new TypeError(`the options must be an object; allowed: ${allowed.join(", ")}`);
  const unknown = Object.keys(options).find((name) => !allowed.includes(name));
  if (unknown !== undefined) throw new TypeError(`the option ${unknown} is unknown; allowed: ${allowed.join(", ")}`);
}
