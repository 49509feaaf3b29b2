// Shows advice that was written for a terminal. Commands, settings, the manual's pages and text between backticks become code.

import { Copy, inOrder } from "./exact.js";
import { html } from "./libraries.js";
import { capital } from "./words.js";

/** @typedef {{kind: "words" | "code" | "command", text: string}} Piece */

const COMMAND = "(?:outbox|SELECT|VACUUM|GRANT|ALTER|DELETE) ";

/** One character or quoted name of a command, as `for_a_shell` writes it. A backtick in quotes belongs to the name. */
const COMMAND_PART = String.raw`\$'(?:[^'\\]|\\.)*'|'[^']*'|"[^"]*"|\\.|\$(?!')|[^\x60'"\\$]`;

/** The patterns of the pieces. The leftmost match wins, so nothing inside a command or a quoted name starts another piece. */
const IN_ANY_TEXT = [
  String.raw`\x60(?<inline>${COMMAND}(?:${COMMAND_PART})*)\x60`,
  String.raw`\x60(?<code>[^\x60]+)\x60`,
  String.raw`\b(?<name>docs/[\w/-]+\.md(?:#[\w-]+)?|OUTBOX_[A-Z0-9_]+)`,
  String.raw`(?<= )(?:'(?:[^']|'')*'|"(?:[^"\\]|\\.)*")`,
];
const IN_ADVICE = [...IN_ANY_TEXT, `(?<=^|: )(?<last>${COMMAND}.*)`];

/** Words and code alternate, and both ends are words, which may be empty. @param {string} text @param {string[]} patterns */
function piecesOf(text, patterns) {
  /** @type {Piece[]} */
  const pieces = [];
  let end = 0;
  for (const match of text.matchAll(new RegExp(patterns.join("|"), "gs"))) {
    const { inline, last, code, name } = match.groups ?? {};
    const found = inline ?? last ?? code ?? name;
    if (!found) continue;
    pieces.push({ kind: "words", text: text.slice(end, match.index) }, { kind: inline || last ? "command" : "code", text: found });
    end = match.index + match[0].length;
  }
  pieces.push({ kind: "words", text: text.slice(end) });
  return pieces;
}

/** @param {Piece[]} pieces */
const endsInCommand = (pieces) => pieces.at(-2)?.kind === "command" && !pieces.at(-1)?.text;

/** A browser would break a line after an option's hyphens. @param {string} text */
const withWholeOptions = (text) =>
  text.split(/(?<= )(--[a-z-]{1,20})/).map((part, n) => (n % 2 ? html`<span class="option">${part}</span>` : inOrder(part)));

/** @param {Piece} piece */
function show({ kind, text }) {
  if (kind === "words") return text;
  return html`<code class="term">${withWholeOptions(text)}</code>${kind === "command" && html`<${Copy} text=${text} what="the command" />`}`;
}

/** Starts with a capital, and ends with a full stop unless it ends in a command. @param {Piece[]} pieces */
function asSentences(pieces) {
  const needsStop = !endsInCommand(pieces) && !pieces.at(-1)?.text.endsWith(".");
  return [capital(pieces[0].text), pieces.slice(1).map(show), needsStop && "."];
}

/** Advice is a command, sentences, or sentences that end in a command. Each command can be copied. @param {string} text */
export const advice = (text) => asSentences(piecesOf(text, IN_ADVICE));

/** An error may repeat what a link or a message held, so nothing in it is offered for copying. @param {string} text */
export const errorText = (text) =>
  asSentences(piecesOf(text, IN_ANY_TEXT).map((it) => (it.kind === "command" ? { ...it, kind: "code" } : it)));

/** For a message's own page, which has all that `outbox show` would print. Advice that ends in that command may be left out.
 * @param {string} text @param {ShownMessage} message */
export function adviceOnMessage(text, { id, last_error }) {
  /** @param {Piece} piece */
  const showsIt = (piece) => piece.kind === "command" && new RegExp(`^outbox (--\\S+ \\S+ )*show ${id}\\b`).test(piece.text);
  const pieces = piecesOf(text, IN_ADVICE);
  if (endsInCommand(pieces) && showsIt(pieces[pieces.length - 2])) {
    return last_error && text.includes(last_error.advice) ? null : adviceBeforeCommand(text);
  }
  /** @param {string} before */
  const thisPage = (before) => (/(^|\. )$/.test(before) ? "This page" : "this page");
  return asSentences(pieces.map((piece, n) => (showsIt(piece) ? { kind: "words", text: thisPage(pieces[n - 1].text) } : piece)));
}

/** Leaves out the last sentence if it ends in a command, for a place where a button does that job. @param {string} text */
export function adviceBeforeCommand(text) {
  const pieces = piecesOf(text, IN_ADVICE);
  if (!endsInCommand(pieces)) return asSentences(pieces);
  const last = pieces.findLastIndex((piece) => piece.kind === "words" && piece.text.includes(". "));
  if (last < 0) return null;
  const words = pieces[last].text;
  return asSentences([...pieces.slice(0, last), { kind: "words", text: words.slice(0, words.lastIndexOf(". ")) }]);
}
