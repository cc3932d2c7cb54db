// Encodes and decodes the messages of `ledger.proto` as plain objects.
import { LayoutError } from "../errors.js";
import { concatAll } from "../format/bytes.js";
import { MESSAGES as LEDGER_MESSAGES } from "./fields.js";

/** @import { Messages } from "./messages.js" */
/**
 * A message to send, which may leave out any field.
 * @template T
 * @typedef {T extends Uint8Array ? T : T extends bigint ? bigint | number : T extends (infer Item)[] ? Draft<Item>[]
 *   : T extends object ? { [Name in keyof T]?: Draft<T[Name]> } : T} Draft
 */
/** @typedef {{ name: string, number: number, type: string, isRepeated: boolean, isOptional: boolean }} Field */

/** @type {typeof LEDGER_MESSAGES} With those in the details of a gRPC status. */
const MESSAGES = {
  ...LEDGER_MESSAGES,
  "google.rpc.Status": { details: "3 google.protobuf.Any[]" },
  "google.protobuf.Any": { typeUrl: "1 string", value: "2 bytes" },
  "google.rpc.ErrorInfo": { reason: "1 string", domain: "2 string", metadata: "3 google.rpc.MetadataEntry[]" },
  "google.rpc.MetadataEntry": { key: "1 string", value: "2 string" },
};
const [VARINT, FIXED64, DELIMITED, FIXED32] = [0, 1, 2, 5];
// An empty item takes two bytes to send and a hundred times as many to hold, so the size of an answer does not bound
// its cost. The fullest honest answer, 256 headers with 100 votes each, has about 85,000 fields.
const MAX_FIELDS = 200_000;
/** @type {Record<string, unknown>} */
const DEFAULTS = { bytes: new Uint8Array(), string: "", bool: false, uint32: 0, uint64: 0n, double: 0 };
const [encoder, decoder] = [new TextEncoder(), new TextDecoder("utf-8", { ignoreBOM: true })];
/** @type {Map<string, Map<number, Field>>} */
const parsed = new Map();

/** @param {string} message */
function fieldsOf(message) {
  let fields = parsed.get(message);
  if (fields) return fields;
  if (!Object.hasOwn(MESSAGES, message)) throw new LayoutError(`there is no message ${message}`);
  parsed.set(message, (fields = new Map()));
  for (const [name, text] of Object.entries(MESSAGES[message])) {
    const [number, type, suffix] = text.split(/ |(?=[[?])/);
    const isOptional = suffix === "?" || !(type in DEFAULTS);
    fields.set(Number(number), { name, number: Number(number), type, isRepeated: suffix === "[]", isOptional });
  }
  return fields;
}

/** @param {string} type */
function wireType(type) {
  if (type === "double") return FIXED64;
  return type === "bool" || type === "uint32" || type === "uint64" ? VARINT : DELIMITED;
}

class Decoder {
  #at = 0;
  #budget = MAX_FIELDS;
  #bytes;
  #end;

  /** @param {Uint8Array} bytes */
  constructor(bytes) {
    // The `slice` of a Node.js Buffer would not copy, and a short field would keep a whole block alive.
    this.#bytes = new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length);
    this.#end = bytes.length;
  }

  /** @param {string} name */
  message(name) {
    const fields = fieldsOf(name);
    /** @type {Record<string, any>} */
    const found = {};
    for (const one of fields.values())
      found[one.name] = one.isRepeated ? [] : one.isOptional ? null : DEFAULTS[one.type];
    while (this.#at < this.#end) {
      this.#spend();
      const key = this.#uint32();
      const [field, kind] = [fields.get(key >>> 3), key & 7];
      if (!field) this.#skip(kind);
      else if (kind === wireType(field.type) && field.isRepeated) found[field.name].push(this.#value(field.type));
      else if (kind === wireType(field.type)) found[field.name] = this.#value(field.type);
      else if (kind === DELIMITED && field.isRepeated) this.#within(() => this.#packed(field.type, found[field.name]));
      else throw new LayoutError(`${name}.${field.name} has another type`);
    }
    return found;
  }

  #spend() {
    if (this.#budget-- === 0) throw new LayoutError(`a message has more than ${MAX_FIELDS} fields`);
  }

  /** @param {string} type @param {unknown[]} items */
  #packed(type, items) {
    while (this.#at < this.#end) {
      this.#spend();
      items.push(this.#value(type));
    }
  }

  /** @param {string} type @returns {unknown} */
  #value(type) {
    if (type === "uint64") return this.#uint64();
    if (type === "uint32") return this.#uint32();
    if (type === "bool") return this.#uint64() !== 0n;
    if (type === "double") return new DataView(this.#take(8).slice().buffer).getFloat64(0, true);
    if (type === "bytes") return this.#take(this.#uint32()).slice();
    if (type === "string") return decoder.decode(this.#take(this.#uint32()));
    return this.#within(() => this.message(type));
  }

  /**
   * Reads a length, and lets `read` see only that many bytes.
   * @template T
   * @param {() => T} read
   */
  #within(read) {
    const [length, end] = [this.#uint32(), this.#end];
    this.#need(length);
    this.#end = this.#at + length;
    const found = read();
    this.#end = end;
    return found;
  }

  /** @param {number} kind */
  #skip(kind) {
    if (kind === VARINT) this.#uint64();
    else if (kind === DELIMITED) this.#take(this.#uint32());
    else if (kind === FIXED64 || kind === FIXED32) this.#take(kind === FIXED64 ? 8 : 4);
    else throw new LayoutError("this is not a protobuf message");
  }

  /** @param {number} length */
  #need(length) {
    if (length > this.#end - this.#at) throw new LayoutError("a message ends too early");
  }

  /** @param {number} length */
  #take(length) {
    this.#need(length);
    return this.#bytes.subarray(this.#at, (this.#at += length));
  }

  #uint32() {
    if (this.#at < this.#end && this.#bytes[this.#at] < 0x80) return this.#bytes[this.#at++];
    const value = this.#uint64();
    if (value >> 32n) throw new LayoutError("a number has more than 32 bits");
    return Number(value);
  }

  #uint64() {
    for (let value = 0n, shift = 0n; shift < 64n; shift += 7n) {
      this.#need(1);
      const byte = this.#bytes[this.#at++];
      value |= BigInt(byte & 0x7f) << shift;
      if (byte < 0x80 && value >> 64n === 0n) return value;
    }
    throw new LayoutError("a number has more than 64 bits");
  }
}

/**
 * Decodes a message. An absent field has its type's zero, or `null` if it is optional or a message. Throws a
 * `LayoutError` for bytes that are no such message.
 * @template {keyof Messages} Name
 * @param {Name} name
 * @param {Uint8Array} bytes
 * @returns {Messages[Name]}
 */
export function decodeMessage(name, bytes) {
  return /** @type {any} */ (new Decoder(bytes).message(name));
}

/** @param {bigint | number | boolean} number */
function varint(number) {
  const bytes = [];
  let rest = BigInt(number);
  if (rest >> 64n) throw new LayoutError(`${number} is not a number from 0 to 2^64 - 1`);
  for (; rest > 0x7fn; rest >>= 7n) bytes.push(Number(rest & 0x7fn) | 0x80);
  return Uint8Array.of(...bytes, Number(rest));
}

/** @param {string} type @param {any} value @returns {Uint8Array[]} */
function encodeValue(type, value) {
  if (wireType(type) === VARINT) return [varint(value)];
  if (type === "double") {
    const bytes = new Uint8Array(8);
    new DataView(bytes.buffer).setFloat64(0, value, true);
    return [bytes];
  }
  const text = typeof value === "string" ? encoder.encode(value) : value;
  const bytes = type in DEFAULTS ? text : encodeMessage(/** @type {keyof Messages} */ (type), value);
  return [varint(bytes.length), bytes];
}

/**
 * @template {keyof Messages} Name
 * @param {Name} name
 * @param {Draft<Messages[Name]>} message
 * @returns {Uint8Array}
 */
export function encodeMessage(name, message) {
  const parts = [];
  for (const field of fieldsOf(name).values()) {
    const value = /** @type {any} */ (message)[field.name];
    if (value === undefined || value === null || (!field.isOptional && (!value || value.length === 0))) continue;
    const key = varint(field.number * 8 + wireType(field.type));
    for (const item of field.isRepeated ? value : [value]) parts.push(key, ...encodeValue(field.type, item));
  }
  return concatAll(parts);
}
