// Byte strings, their text forms, and the checks of arguments that become bytes or numbers.

import { InputError } from "../errors.js";
import { hex, isBytes } from "../hex.js";

export { hex, isBytes };

/** @typedef {string | Uint8Array} BytesLike Text counts as its UTF-8 bytes. */

const ENCODER = new TextEncoder();
const DECODER = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
export const MAX_U64 = (1n << 64n) - 1n;

/**
 * The UTF-8 bytes of a text.
 * @param {string} text
 * @returns {Uint8Array}
 */
export function utf8(text) {
  return ENCODER.encode(text);
}

/**
 * The text that UTF-8 bytes spell, or null if they are not UTF-8. Null, the value of an absent key, stays null.
 * @param {BytesLike | null} bytes
 */
export function fromUtf8(bytes) {
  if (bytes === null) return null;
  const checked = isBytes(bytes) ? bytes : asBytes(bytes, "the argument of fromUtf8");
  try {
    return DECODER.decode(checked);
  } catch {
    return null;
  }
}

/**
 * Reads hexadecimal digits of either case.
 * @param {string} text
 * @returns {Uint8Array}
 */
export function fromHex(text) {
  if (typeof text !== "string" || text.length % 2 || /[^0-9a-fA-F]/.test(text)) {
    throw new InputError(`${quoted(text)} is not an even number of hexadecimal digits`);
  }
  const digit = (/** @type {number} */ at) => (text.charCodeAt(at) & 15) + 9 * (text.charCodeAt(at) >> 6);
  const bytes = new Uint8Array(text.length / 2);
  for (let at = 0; at < bytes.length; at++) bytes[at] = (digit(2 * at) << 4) | digit(2 * at + 1);
  return bytes;
}

/**
 * Joins byte strings. For a list that may have many thousands of them, use `concatAll`.
 * @param {...Uint8Array} parts
 */
export function concat(...parts) {
  return concatAll(parts);
}

/**
 * @param {readonly Uint8Array[]} parts
 * @returns {Uint8Array}
 */
export function concatAll(parts) {
  const joined = new Uint8Array(parts.reduce((sum, part) => sum + part.length, 0));
  let at = 0;
  for (const part of parts) {
    joined.set(part, at);
    at += part.length;
  }
  return joined;
}

/**
 * Orders byte strings as the ledger does: negative if `a` comes first, and 0 if they are equal.
 * @param {Uint8Array} a
 * @param {Uint8Array} b
 */
export function compare(a, b) {
  const shared = Math.min(a.length, b.length);
  for (let at = 0; at < shared; at++) if (a[at] !== b[at]) return a[at] - b[at];
  return a.length - b.length;
}

/**
 * @param {Uint8Array} a
 * @param {Uint8Array} b
 */
export function equal(a, b) {
  return a.length === b.length && compare(a, b) === 0;
}

/**
 * @param {Uint8Array} bytes
 * @param {Uint8Array} prefix
 */
export function startsWith(bytes, prefix) {
  return equal(bytes.subarray(0, prefix.length), prefix);
}

/**
 * @param {number} length
 * @returns {Uint8Array}
 */
export function randomBytes(length) {
  return crypto.getRandomValues(new Uint8Array(length));
}

/**
 * Turns an argument into bytes. The result is a copy, so the caller may reuse its buffer.
 * @param {unknown} value
 * @param {string} what Names the argument in the error.
 * @returns {Uint8Array}
 */
export function asBytes(value, what) {
  if (typeof value === "string") {
    if (/\p{Surrogate}/u.test(value)) throw new InputError(`${what} is not valid text: it has half a surrogate pair`);
    return utf8(value);
  }
  if (isBytes(value)) return new Uint8Array(value);
  throw new InputError(`${what} must be a string or a Uint8Array, not ${typeName(value)}`);
}

/**
 * Turns an argument, a bigint or a safe integer, into an unsigned number of 64 bits.
 * @param {unknown} value
 * @param {string} what Names the argument in the error.
 */
export function asU64(value, what) {
  const number = typeof value === "number" && Number.isSafeInteger(value) ? BigInt(value) : value;
  if (typeof number === "bigint" && number >= 0n && number <= MAX_U64) return number;
  const found = typeof value === "number" || typeof value === "bigint" ? value : typeName(value);
  throw new InputError(`${what} must be a whole number from 0 to 2^64 - 1 (a bigint above 2^53), not ${found}`);
}

/** @param {unknown} value */
export function typeName(value) {
  return typeof value === "object" && value !== null
    ? Object.prototype.toString.call(value).slice(8, -1)
    : value === null
      ? "null"
      : typeof value;
}

/**
 * Escapes the characters of untrusted text that could control a terminal or change the direction of writing.
 * @param {string} text
 */
export function escaped(text) {
  return text.replace(/[\p{Cc}\p{Cf}\p{Cs}\p{Zl}\p{Zp}]/gu, (found) => `\\u{${found.codePointAt(0)?.toString(16)}}`);
}

/**
 * Untrusted text for a message: in quotes, escaped, and cut to a readable length.
 * @param {unknown} value
 */
export function quoted(value) {
  if (typeof value !== "string") return typeName(value);
  return `"${escaped(value.slice(0, 80))}${value.length > 80 ? "…" : ""}"`;
}
