export type JsonObject = Record<string, unknown>;

export function asObject(value: unknown): JsonObject | undefined {
  return typeof value === "object" && value !== null && !Array.isArray(value) ? (value as JsonObject) : undefined;
}

export function asString(value: unknown): string | undefined {
  return typeof value === "string" ? value : undefined;
}

/** Undefined if the text is not JSON. The parser's own error would quote the payload. */
export function parse(json: string): unknown {
  try {
    return JSON.parse(json);
  } catch {
    return undefined;
  }
}

/** The same as `parse`, but an integer that a number can't hold exactly becomes a string. */
export function parsePayload(json: string): unknown {
  const value = parse(json);
  return value !== undefined && /\d{16}/.test(json) ? JSON.parse(quoteUnsafeIntegers(json)) : value;
}

/** Takes valid JSON. A reviver would be ten times slower, and overflow the stack on deep JSON. */
function quoteUnsafeIntegers(json: string): string {
  const quoteOrNumber = /"|-?\d[\d.eE+-]*/g;
  let quoted = "";
  let copied = 0;
  for (let match = quoteOrNumber.exec(json); match; match = quoteOrNumber.exec(json)) {
    const [token] = match;
    if (token === '"') {
      quoteOrNumber.lastIndex = endOfString(json, match.index) + 1;
    } else if (/^-?\d{16,}$/.test(token) && !Number.isSafeInteger(Number(token))) {
      quoted += `${json.slice(copied, match.index)}"${token}"`;
      copied = quoteOrNumber.lastIndex;
    }
  }
  return quoted + json.slice(copied);
}

/** The text of each member of a valid JSON object, with the space around it. Parsing and printing it would round its long numbers. */
export function rawMembers(json: string): Map<string, string> {
  return new Map([...spans(json)].map(([name, span]) => [name, json.slice(...span)]));
}

/** Removes a member from a valid JSON object. The name must not contain a quote. */
export function withoutMember(json: string, name: string): string {
  const [start, end] = spans(json).get(name) ?? [];
  if (start === undefined) return json;
  const closingQuote = json.lastIndexOf('"', start - 1);
  const before = json.slice(0, json.lastIndexOf('"', closingQuote - 1));
  const after = json.slice(end);
  return before.trimEnd().endsWith(",") ? before.trimEnd().slice(0, -1) + after : before + after.replace(/^,/, "");
}

function spans(json: string) {
  const members = new Map<string, [start: number, end: number]>();
  let name: string | undefined;
  let start = 0;
  let depth = 0;
  for (let at = 0; at < json.length; at++) {
    const character = json[at];
    if (character === '"') {
      const end = endOfString(json, at);
      name ??= JSON.parse(json.slice(at, end + 1));
      at = end;
    } else if (depth === 1 && character === ":") {
      start = at + 1;
    } else if (depth === 1 && (character === "," || character === "}")) {
      if (name !== undefined) members.set(name, [start, at]);
      name = undefined;
    } else if (character === "{" || character === "[") {
      depth++;
    } else if (character === "}" || character === "]") {
      depth--;
    }
  }
  return members;
}

function endOfString(json: string, start: number): number {
  let at = start + 1;
  while (at < json.length && json[at] !== '"') at += json[at] === "\\" ? 2 : 1;
  return at;
}
