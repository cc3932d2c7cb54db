// The text form of public keys: `qpk1…`, the bech32m encoding of their 32 bytes.

import { InputError } from "../errors.js";
import { fromHex, isBytes, quoted, typeName } from "./bytes.js";

const CHARSET = "qpzry9x8gf2tvdw0s3jn54khce6mua7l";
const BECH32M = 0x2bc830a3;
const GENERATORS = [0x3b6a57b2, 0x26508e6d, 0x1ea119fa, 0x3d4233dd, 0x2a1462b3];
const REDUCED = Array.from({ length: 32 }, (_, top) =>
  GENERATORS.reduce((sum, generator, bit) => ((top >> bit) & 1 ? sum ^ generator : sum), 0),
);
/** The letters `qpk` as the checksum covers them: their high bits, a zero, and their low bits. */
const PREFIX = [3, 3, 3, 0, 17, 16, 11];
const KEY_DIGITS = 52;
const KEY_TEXT = new RegExp(`^qpk1[${CHARSET}]{${KEY_DIGITS + 6}}$`);

/** @param {number[]} digits */
function checksum(digits) {
  return (
    PREFIX.concat(digits).reduce((sum, digit) => ((sum & 0x1ffffff) << 5) ^ digit ^ REDUCED[sum >> 25], 1) ^ BECH32M
  );
}

/**
 * Cuts numbers of `from` bits into numbers of `to` bits. Zeros fill up the last one.
 * @param {Iterable<number>} numbers
 * @param {number} from
 * @param {number} to
 */
function regroup(numbers, from, to) {
  const found = [];
  let [pending, bits] = [0, 0];
  for (const number of numbers) {
    pending = (pending << from) | number;
    for (bits += from; bits >= to; bits -= to) found.push((pending >> (bits - to)) & ((1 << to) - 1));
  }
  if (bits) found.push((pending << (to - bits)) & ((1 << to) - 1));
  return found;
}

/**
 * The text form of a public key: `qpk1…`.
 * @param {Uint8Array} key
 */
export function publicKeyText(key) {
  const digits = regroup(asPublicKey(key), 8, 5);
  const sum = checksum([...digits, 0, 0, 0, 0, 0, 0]);
  for (let shift = 25; shift >= 0; shift -= 5) digits.push((sum >> shift) & 31);
  return `qpk1${digits.map((digit) => CHARSET[digit]).join("")}`;
}

/** Quotes only a name, or what is nearly a public key. Any other text may be a secret one. @param {unknown} text */
function shown(text) {
  if (typeof text !== "string" || text.length < 32 || /^\s*qpk1.{0,66}$/is.test(text)) return quoted(text);
  return `a text of ${text.length} characters`;
}

/**
 * Reads a public key of the form `qpk1…`.
 * @param {string} text
 * @returns {Uint8Array}
 */
export function parsePublicKey(text) {
  const malformed = () => new InputError(`${shown(text)} is not a public key of the form qpk1…, with 62 characters`);
  if (typeof text !== "string") throw malformed();
  const lowered = text.startsWith("QPK1") && text === text.toUpperCase() ? text.toLowerCase() : text;
  if (!KEY_TEXT.test(lowered)) throw malformed();
  const digits = [];
  for (let at = 4; at < lowered.length; at++) digits.push(CHARSET.indexOf(lowered[at]));
  if (checksum(digits)) throw new InputError(`${quoted(text)} has a typing error: the checksum does not match`);
  const bytes = regroup(digits.slice(0, KEY_DIGITS), 5, 8);
  if (bytes.pop()) throw malformed();
  return new Uint8Array(bytes);
}

/**
 * Turns an argument into a public key: its 32 bytes, `qpk1…`, 64 hexadecimal digits, or an object with `publicKey`.
 * @param {Uint8Array | string | {publicKey: Uint8Array}} key
 * @returns {Uint8Array}
 */
export function asPublicKey(key) {
  if (typeof key === "string") return /^[0-9a-f]{64}$/i.test(key) ? fromHex(key) : parsePublicKey(key.trim());
  const bytes = isBytes(key) ? key : key?.publicKey;
  if (isBytes(bytes) && bytes.length === 32) return bytes;
  const found = isBytes(bytes) ? `${bytes.length} bytes` : typeName(key);
  throw new InputError(`a public key is 32 bytes, or text of the form qpk1…, not ${found}`);
}
