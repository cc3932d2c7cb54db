// The binary layouts of docs/reference/formats.md: big-endian integers, and byte strings with their length.

import { LayoutError } from "../errors.js";
import { MAX_U64, concat, fromUtf8, startsWith, utf8 } from "./bytes.js";

/**
 * The tag that separates one purpose of signed or hashed bytes from all others: `quorate/KIND/v1` and a zero byte.
 * @param {string} kind
 */
export function tag(kind) {
  return utf8(`quorate/${kind}/v1\0`);
}

/**
 * @param {number} number
 * @param {number} length
 * @returns {Uint8Array}
 */
function unsigned(number, length) {
  if (!Number.isInteger(number) || number < 0 || number >= 256 ** length) {
    throw new LayoutError(`${number} is not an integer of ${8 * length} bits`);
  }
  const bytes = new Uint8Array(length);
  for (let at = 0; at < length; at++) bytes[at] = number >>> (8 * (length - 1 - at));
  return bytes;
}

/** @param {number} number */
export const u8 = (number) => unsigned(number, 1);
/** @param {number} number */
export const u16 = (number) => unsigned(number, 2);
/** @param {number} number */
export const u32 = (number) => unsigned(number, 4);

const SCRATCH = new Uint8Array(8);
const SCRATCH_VIEW = new DataView(SCRATCH.buffer);

/**
 * @param {bigint | number} number
 * @returns {Uint8Array}
 */
export function u64(number) {
  if (number < 0 || number > MAX_U64) throw new LayoutError(`${number} is not an integer of 64 bits`);
  SCRATCH_VIEW.setBigUint64(0, BigInt(number));
  return SCRATCH.slice();
}

/**
 * The bytes after their length in 16 bits.
 * @param {Uint8Array} bytes
 */
export const short = (bytes) => concat(u16(bytes.length), bytes);

/**
 * The bytes after their length in 32 bits.
 * @param {Uint8Array} bytes
 */
export const long = (bytes) => concat(u32(bytes.length), bytes);

/**
 * A zero byte for null; otherwise a one, and the bytes.
 * @param {Uint8Array | null} bytes
 */
export const optional = (bytes) => (bytes === null ? u8(0) : concat(u8(1), bytes));

/** Decodes the fields of a layout one after another. The bytes that it returns are views of its input. */
export class Reader {
  #bytes;
  #at = 0;

  /** @param {Uint8Array} bytes */
  constructor(bytes) {
    this.#bytes = new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length);
  }

  /**
   * Decodes all of `bytes` with `read`, and refuses bytes that are left over.
   * @template T
   * @param {Uint8Array} bytes
   * @param {(reader: Reader) => T} read
   */
  static whole(bytes, read) {
    const reader = new Reader(bytes);
    const found = read(reader);
    reader.end();
    return found;
  }

  /**
   * @param {number} length
   * @returns {Uint8Array}
   */
  fixed(length) {
    if (length > this.#bytes.length - this.#at) throw new LayoutError("the bytes end too early");
    return this.#bytes.subarray(this.#at, (this.#at += length));
  }

  /** @param {number} length */
  #number(length) {
    return this.fixed(length).reduce((sum, byte) => sum * 256 + byte, 0);
  }

  u8() {
    return this.#number(1);
  }

  u16() {
    return this.#number(2);
  }

  u32() {
    return this.#number(4);
  }

  u64() {
    SCRATCH.set(this.fixed(8));
    return SCRATCH_VIEW.getBigUint64(0);
  }

  short() {
    return this.fixed(this.u16());
  }

  long() {
    return this.fixed(this.u32());
  }

  /** All bytes that are left. */
  rest() {
    return this.fixed(this.#bytes.length - this.#at);
  }

  /** UTF-8 text after its length in 16 bits. */
  text() {
    const text = fromUtf8(this.short());
    if (text === null) throw new LayoutError("a name is not UTF-8");
    return text;
  }

  flag() {
    const found = this.u8();
    if (found > 1) throw new LayoutError("a flag is neither 0 nor 1");
    return found === 1;
  }

  /**
   * @template T
   * @param {() => T} read
   */
  optional(read) {
    return this.flag() ? read() : null;
  }

  /**
   * A count of at most `most`, and as many items.
   * @template T
   * @param {number} most
   * @param {() => T} read
   */
  list(most, read) {
    const count = this.u32();
    if (count > most) throw new LayoutError(`a list has ${count} items, but may have ${most}`);
    return Array.from({ length: count }, () => read());
  }

  /**
   * Skips `prefix` if the next bytes equal it, and says whether they do.
   * @param {Uint8Array} prefix
   */
  skip(prefix) {
    const found = startsWith(this.#bytes.subarray(this.#at), prefix);
    if (found) this.#at += prefix.length;
    return found;
  }

  isAtEnd() {
    return this.#at === this.#bytes.length;
  }

  end() {
    if (!this.isAtEnd()) throw new LayoutError("bytes are left over");
  }
}
