// Indents JSON token by token. Parsing it would round large numbers, sort numeric keys and drop repeated ones.
// @ts-check

import { append, el, marked, splitAtWords } from "./page.js";

/** Deeper JSON is not indented further, so that a body of brackets does not grow without limit. */
const INDENT_LEVELS_MAX = 20;
/** A string, an empty object or array, a punctuation mark, or a number or word. */
const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:"]+/g;

/** @param {string | HTMLElement} part */
const isMark = (part) => typeof part !== "string";

/** @param {string} text */
export function isJson(text) {
  try {
    return typeof JSON.parse(text) === "object";
  } catch {
    return false;
  }
}

/** @param {string} text */
export const countTokens = (text) => text.match(TOKEN)?.length ?? 0;

/**
 * Returns a function that gives a part of `text` with the `words` highlighted. A match may span several parts, such as `"order":1001`.
 * Its later marks then have the class `continued`. The parts must be asked for in their order.
 * @type {(text: string, words: string[]) => (start: number, end: number) => (string | HTMLElement)[]}
 */
function markParts(text, words) {
  const pieces = splitAtWords(text, words);
  let at = 0;
  let pieceStart = 0;
  return (start, end) => {
    const parts = [];
    for (;;) {
      const pieceEnd = pieceStart + pieces[at].length;
      const part = text.slice(Math.max(start, pieceStart), Math.min(end, pieceEnd));
      if (part) parts.push(at % 2 === 1 ? el("mark", { class: pieceStart < start && "continued" }, part) : part);
      if (pieceEnd >= end) return parts;
      pieceStart = pieceEnd;
      at++;
    }
  };
}

/**
 * Formats valid JSON, with the `words` highlighted.
 * @type {(text: string, words: string[]) => (string | HTMLElement)[]}
 */
export function formatJson(text, words) {
  const tokens = [...text.matchAll(TOKEN)];
  const markPart = markParts(text, words);
  let depth = 0;
  const newLine = () => `\n${"  ".repeat(Math.min(depth, INDENT_LEVELS_MAX))}`;
  return tokens.flatMap(({ 0: token, index }, at) => {
    const written = markPart(index, index + token.length);
    if (token === "{" || token === "[") {
      depth++;
      return [...written, newLine()];
    }
    if (token === "}" || token === "]") {
      depth--;
      return [newLine(), ...written];
    }
    if (token === ",") return [...written, newLine()];
    if (token === ":") return [...written, " "];
    const isString = token.startsWith('"');
    // Shows `\u00fc` as `ü`.
    const readable = isString ? JSON.stringify(JSON.parse(token)) : token.replace(/\s/g, "");
    let parts = readable === token ? written : marked(readable, words);
    if (!parts.some(isMark) && written.some(isMark)) parts = [el("mark", {}, readable)];
    const painted = el("span", { class: !isString ? "literal" : tokens[at + 1]?.[0] === ":" ? "key" : "string" });
    return [append(painted, parts)];
  });
}
