// The operations of the application `kv`. Their limits are checked before signing, so that a mistake wastes neither a
// transaction nor its number.

import { InputError, LayoutError } from "../errors.js";
import { withJson } from "../json-form.js";
import { asBytes, asU64, concatAll, isBytes, typeName } from "./bytes.js";
import { checkOptions, limitArguments } from "./options.js";
import { Reader, long, optional, short, u8, u32, u64 } from "./layout.js";

/** @typedef {import("./bytes.js").BytesLike} BytesLike */
/**
 * @typedef {{kind: "put", key: Uint8Array, value: Uint8Array}
 *   | {kind: "delete", key: Uint8Array}
 *   | {kind: "get", key: Uint8Array}
 *   | {kind: "cas", key: Uint8Array, expected: Uint8Array | null, value: Uint8Array}
 *   | {kind: "putIfAbsent", key: Uint8Array, value: Uint8Array}
 *   | {kind: "append", topic: Uint8Array, entry: Uint8Array}
 *   | {kind: "acquire", name: Uint8Array, holder: Uint8Array, lastsMs: bigint, about: Uint8Array}
 *   | {kind: "release", name: Uint8Array, holder: Uint8Array}
 *   | {kind: "guard", name: Uint8Array, fence: bigint}
 *   | {kind: "holder", name: Uint8Array}
 *   | {kind: "expire", key: Uint8Array, lastsMs: bigint}} Operation
 */
/** @typedef {{check: (value: unknown) => unknown, write: (value: any) => Uint8Array, read: (reader: Reader) => unknown}} Part */

export const MAX_OPERATIONS = 1_024;
export const MAX_KEY_BYTES = 1_024;
const MAX_NAME_BYTES = 255;

/**
 * @param {unknown} value
 * @param {string} what
 * @param {number} least
 * @param {number} most
 */
function bounded(value, what, least, most) {
  const bytes = asBytes(value, what);
  if (bytes.length >= least && bytes.length <= most) return bytes;
  throw new InputError(
    `${what} is ${bytes.length ? `${bytes.length} bytes` : "empty"}; ${least} to ${most} bytes are allowed`,
    { code: "Q0415" },
  );
}

/**
 * Checks a key that a caller wants to read.
 * @param {BytesLike} key
 */
export const keyBytes = (key) => bounded(key, "the key", 0, MAX_KEY_BYTES);

/**
 * Checks the name of a topic that a caller wants to read.
 * @param {BytesLike} topic
 */
export const topicBytes = (topic) => bounded(topic, "the topic's name", 0, MAX_NAME_BYTES);

/**
 * Checks the name of a lease that a caller wants to read.
 * @param {BytesLike} name
 */
export const leaseBytes = (name) => bounded(name, "the lease's name", 0, MAX_NAME_BYTES);

/** @type {(what: string, least: number, most: number) => Part} */
const named = (what, least, most) => ({
  check: (value) => bounded(value, what, least, most),
  write: short,
  read: (reader) => reader.short(),
});

/** @type {(what: string) => Part} */
const data = (what) => ({ check: (value) => asBytes(value, what), write: long, read: (reader) => reader.long() });

/** @type {(what: string, least: bigint, most: bigint) => Part} */
const duration = (what, least, most) => ({
  check(value) {
    const found = asU64(value, what);
    if (found < least || found > most)
      throw new InputError(`${what} is ${found} ms; ${least} to ${most} are allowed`, { code: "Q0415" });
    return found;
  },
  write: u64,
  read: (reader) => reader.u64(),
});

/** @type {Part} */
const EXPECTED = {
  check: (value) => (value === null ? null : asBytes(value, "the expected value, unless it is null,")),
  write: (value) => optional(value && long(value)),
  read: (reader) => reader.optional(() => reader.long()),
};
/** @type {Part} */
const HOLDER = {
  check(value) {
    if (!isBytes(value) || value.length !== 16) throw new InputError("a holder is 16 random bytes");
    return new Uint8Array(value);
  },
  write: (value) => value,
  read: (reader) => reader.fixed(16),
};
/** @type {Part} */
const FENCE = { check: (value) => asU64(value, "the fencing token"), write: u64, read: (reader) => reader.u64() };
const VALUE = data("the value");
// The ledger accepts an empty name, but some calls cannot refer to it. So this client creates nothing with such a name,
// and only reads or removes what another client has created.
const [KEY, NEW_KEY] = [0, 1].map((least) => named("the key", least, MAX_KEY_BYTES));
const [LEASE, NEW_LEASE] = [0, 1].map((least) => named("the lease's name", least, MAX_NAME_BYTES));

/** The parts of each operation. An operation's type byte is its position here, counted from 1. */
const LAYOUTS = Object.entries({
  put: { key: NEW_KEY, value: VALUE },
  delete: { key: KEY },
  get: { key: KEY },
  cas: { key: NEW_KEY, expected: EXPECTED, value: VALUE },
  putIfAbsent: { key: NEW_KEY, value: VALUE },
  append: { topic: named("the topic's name", 1, MAX_NAME_BYTES), entry: data("the entry") },
  acquire: {
    name: NEW_LEASE,
    holder: HOLDER,
    lastsMs: duration("the duration of the lease", 1_000n, 86_400_000n),
    about: named("the description of the holder", 0, MAX_NAME_BYTES),
  },
  release: { name: LEASE, holder: HOLDER },
  guard: { name: LEASE, fence: FENCE },
  holder: { name: LEASE },
  expire: { key: KEY, lastsMs: duration("the time to live", 1n, 315_360_000_000n) },
}).map(([kind, parts], at) => ({
  kind,
  type: u8(at + 1),
  parts: /** @type {[string, Part][]} */ (Object.entries(parts)),
  fields: ["kind", ...Object.keys(parts)],
}));

/** @param {any} operation */
function layoutOf(operation) {
  const layout = LAYOUTS.find(({ kind }) => kind === operation?.kind);
  if (!layout) throw new InputError(`${typeName(operation)} is not an operation such as op.put("key", "value")`);
  return layout;
}

/**
 * @template {Operation["kind"]} Kind
 * @param {Kind} kind
 * @param {Record<string, unknown>} given
 * @returns {Extract<Operation, {kind: Kind}>}
 */
function make(kind, given) {
  const parts = layoutOf({ kind }).parts.map(([name, part]) => [name, part.check(given[name])]);
  return { kind, ...Object.fromEntries(parts) };
}

/** Makes operations. The operations of one transaction take effect together, or not at all. */
export const op = {
  /**
   * Sets a key.
   * @param {BytesLike} key
   * @param {BytesLike} value
   */
  put: (key, value) => make("put", { key, value }),
  /**
   * Deletes a key. Succeeds also if the key is absent.
   * @param {BytesLike} key
   */
  delete: (key) => make("delete", { key }),
  /**
   * Reads a key as a part of the transaction.
   * @param {BytesLike} key
   */
  get: (key) => make("get", { key }),
  /**
   * Sets a key, or fails if its value differs from `expected`. Null expects the key to be absent.
   * @param {BytesLike} key
   * @param {BytesLike | null} expected
   * @param {BytesLike} value
   */
  cas: (key, expected, value) => make("cas", { key, expected, value }),
  /**
   * Sets a key, or fails if it exists.
   * @param {BytesLike} key
   * @param {BytesLike} value
   */
  putIfAbsent: (key, value) => make("putIfAbsent", { key, value }),
  /**
   * Appends an entry to a topic. The output is the entry's index.
   * @param {BytesLike} topic
   * @param {BytesLike} entry
   */
  append: (topic, entry) => make("append", { topic, entry }),
  /**
   * Takes or renews a lease for `lastsMs` of ledger time, or fails if someone else holds it.
   * @param {BytesLike} name
   * @param {Uint8Array} holder 16 random bytes.
   * @param {bigint | number} lastsMs
   * @param {BytesLike} [about]
   */
  acquire: (name, holder, lastsMs, about = "") => make("acquire", { name, holder, lastsMs, about }),
  /**
   * Releases a lease.
   * @param {BytesLike} name
   * @param {Uint8Array} holder
   */
  release: (name, holder) => make("release", { name, holder }),
  /**
   * Fails if the lease with this fencing token has ended.
   * @param {BytesLike} name
   * @param {bigint | number} fence
   */
  guard: (name, fence) => make("guard", { name, fence }),
  /**
   * Reads who holds a lease.
   * @param {BytesLike} name
   */
  holder: (name) => make("holder", { name }),
  /**
   * Makes a key expire after `lastsMs` of ledger time. Setting the key again cancels that.
   * @param {BytesLike} key
   * @param {bigint | number} lastsMs
   */
  expire: (key, lastsMs) => make("expire", { key, lastsMs }),
};
limitArguments("op", op, Object.fromEntries(LAYOUTS.map(({ kind, parts }) => [kind, parts.length])));

/**
 * Checks operations, and encodes them as the payload of a `kv` transaction.
 * @param {readonly Operation[]} operations
 */
export function encodeOperations(operations) {
  if (!Array.isArray(operations)) throw new InputError(`the operations must be an array, not ${typeName(operations)}`);
  if (operations.length > MAX_OPERATIONS) {
    throw new InputError(`there are ${operations.length} operations; at most ${MAX_OPERATIONS} are allowed`, {
      code: "Q0415",
    });
  }
  const encoded = Array.from(operations, (operation) => {
    const { type, parts, fields } = layoutOf(operation);
    checkOptions({ ...operation }, fields, "an operation");
    return [type, ...parts.map(([name, part]) => part.write(part.check(operation[name])))];
  });
  return concatAll([u32(operations.length), ...encoded.flat()]);
}

/**
 * Decodes the payload of a `kv` transaction. Any client can commit a malformed one, so expect a `LayoutError`.
 * @param {Uint8Array} payload
 * @returns {Operation[]}
 */
export function decodeOperations(payload) {
  return withJson(readOperations(payload));
}

/**
 * Like `decodeOperations`, without the cost of a JSON form.
 * @param {Uint8Array} payload
 * @returns {Operation[]}
 */
export function readOperations(payload) {
  return Reader.whole(payload, (reader) =>
    reader.list(MAX_OPERATIONS, () => {
      const layout = LAYOUTS[reader.u8() - 1];
      if (!layout) throw new LayoutError("an operation is of an unknown kind");
      /** @type {any} */
      const operation = { kind: layout.kind };
      for (const [name, part] of layout.parts) operation[name] = part.read(reader);
      return operation;
    }),
  );
}
