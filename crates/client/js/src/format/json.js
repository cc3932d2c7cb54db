// A strict reader of JSON, and a writer for large integers. `JSON.parse` accepts a repeated field and rounds numbers,
// so two programs could read different proofs from one file.

import { quoted } from "./bytes.js";
import { Scanner } from "./scanner.js";

/** More than the largest proof file can have. */
const MAX_VALUES = 500_000;
const SPACE = /[ \t\r\n]*/y;
// eslint-disable-next-line no-control-regex -- JSON forbids them in strings
const PLAIN = /[^"\\\x00-\x1f]*/y;
const ESCAPE = /\\(?:["\\/bfnrt]|u[0-9a-fA-F]{4})/y;
const NUMBER = /-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?/y;

/** @param {Scanner} scanner */
function string(scanner) {
  const start = scanner.at;
  if (!scanner.skip('"')) throw scanner.unexpected("the name of a field in quotes");
  do scanner.take(PLAIN);
  while (scanner.take(ESCAPE));
  scanner.expect('"');
  return /** @type {string} */ (JSON.parse(scanner.text.slice(start, scanner.at)));
}

/**
 * Reads items with commas between them, up to `close`.
 * @param {Scanner} scanner
 * @param {string} close
 * @param {() => void} item
 */
function items(scanner, close, item) {
  scanner.take(SPACE);
  if (scanner.skip(close)) return;
  do {
    item();
    scanner.take(SPACE);
  } while (scanner.skip(","));
  if (!scanner.skip(close)) throw scanner.unexpected(`a comma or \`${close}\``);
}

/**
 * @param {Scanner} scanner
 * @param {number} depth
 */
function object(scanner, depth) {
  /** @type {Map<string, unknown>} */
  const fields = new Map();
  items(scanner, "}", () => {
    scanner.take(SPACE);
    const name = string(scanner);
    if (fields.has(name)) throw scanner.error(`the field ${quoted(name)} is repeated`);
    scanner.take(SPACE);
    scanner.expect(":");
    fields.set(name, value(scanner, depth + 1));
  });
  return fields;
}

/**
 * @param {Scanner} scanner
 * @param {number} depth
 * @returns {unknown}
 */
function value(scanner, depth) {
  scanner.count(depth);
  scanner.take(SPACE);
  if (scanner.text[scanner.at] === '"') return string(scanner);
  if (scanner.skip("{")) return object(scanner, depth);
  if (scanner.skip("[")) {
    /** @type {unknown[]} */
    const list = [];
    items(scanner, "]", () => list.push(value(scanner, depth + 1)));
    return list;
  }
  const number = scanner.take(NUMBER);
  if (number !== null) return /^\d{1,20}$/.test(number) ? BigInt(number) : NaN;
  for (const constant of [null, true, false]) if (scanner.skip(String(constant))) return constant;
  if (scanner.text.length - scanner.at < 4) scanner.take(/n(ul?)?$/y);
  throw scanner.unexpected("a JSON value");
}

/**
 * Objects become maps, unsigned integers of up to 20 digits become bigints, and all other numbers become NaN.
 * @param {string} text
 * @param {boolean} [isSecret] Errors then quote no value.
 */
export function parseJson(text, isSecret) {
  const scanner = new Scanner(text, MAX_VALUES, isSecret);
  const found = value(scanner, 0);
  scanner.take(SPACE);
  if (!scanner.isAtEnd()) throw scanner.unexpected("the end of the file");
  return found;
}

/**
 * Writes JSON as `JSON.stringify(value, null, 2)` does, but takes bigints and the maps of `parseJson` too.
 * @param {unknown} value
 * @returns {string}
 */
export function printJson(value, indent = "") {
  if (typeof value === "bigint") return String(value);
  if (typeof value !== "object" || value === null) return JSON.stringify(value);
  if (value instanceof Map) return printJson(Object.fromEntries(value), indent);
  const inner = `${indent}  `;
  const [open, close] = Array.isArray(value) ? "[]" : "{}";
  const label = (/** @type {string} */ name) => (Array.isArray(value) ? "" : `${JSON.stringify(name)}: `);
  const lines = Object.entries(value).map(([name, item]) => inner + label(name) + printJson(item, inner));
  return lines.length ? `${open}\n${lines.join(",\n")}\n${indent}${close}` : open + close;
}
