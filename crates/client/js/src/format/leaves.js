// The keys of the ledger's state, and the values of their leaves: see docs/reference/formats.md#the-state-tree.

import { LayoutError } from "../errors.js";
import { concat, startsWith, utf8 } from "./bytes.js";
import { REGISTRY_MODES } from "./genesis.js";
import { Reader, tag, u64 } from "./layout.js";
import { sha256 } from "./sha256.js";

/**
 * A lease ends at the ledger time `expiresMs`. `fence` grows each time that it gets a new holder.
 * @typedef {{fence: bigint, sender: Uint8Array, holder: Uint8Array, expiresMs: bigint, about: Uint8Array}} Lease
 */
/** @typedef {{value: Uint8Array, revision: {height: bigint, index: number}, expiresMs: bigint | null}} Stored */
/** @typedef {{length: bigint, hash: Uint8Array}} Topic The number of entries, and their running hash. */
/** @typedef {ReturnType<typeof decodeKeyRecord>} KeyRecord */
/** @typedef {ReturnType<typeof decodeRights>} KeyRights */

const ofKv = (/** @type {number} */ type) => Uint8Array.of(2, 0x6b, 0x76, type);
const [KV, TOPIC, LEASE] = [1, 2, 3].map(ofKv);
const TOPIC_TAG = tag("topic");

/** The state key of the setting that makes the ledger open, closed or private. */
export const REGISTRY_KEY = Uint8Array.of(0, 15, 2);

/** @param {Uint8Array} key */
export const kvKey = (key) => concat(KV, key);
/** @param {string} app A contract, or an application other than `kv`. @param {Uint8Array} key */
export const appKey = (app, key) => concat(Uint8Array.of(utf8(app).length), utf8(app), key);
/** @param {Uint8Array} topic */
export const topicKey = (topic) => concat(TOPIC, topic);
/** @param {Uint8Array} name */
export const leaseKey = (name) => concat(LEASE, name);
/** @param {bigint} epoch */
export const membersKey = (epoch) => concat(Uint8Array.of(0, 6), u64(epoch));

/**
 * @param {Uint8Array} sender
 * @param {bigint} session
 */
export const sessionKey = (sender, session) => concat(Uint8Array.of(0, 3), sender, u64(session));

/** The state key of the history of a client's key. @param {Uint8Array} key */
export const keyRecordKey = (key) => concat(Uint8Array.of(0, 11), key);

/**
 * The five state keys that decide what a public key may do, in the order that `decodeRights` takes.
 * @param {Uint8Array} key
 * @returns {Uint8Array[]}
 */
export function rightsKeys(key) {
  return [...[1, 2, 11, 14].map((type) => concat(Uint8Array.of(0, type), key)), REGISTRY_KEY];
}

/** @param {Reader} reader @returns {Stored} */
export function readStored(reader) {
  return {
    revision: { height: reader.u64(), index: reader.u32() },
    value: reader.long(),
    expiresMs: reader.isAtEnd() ? null : reader.u64(),
  };
}

/**
 * The value of a key at a ledger time. Null if there is no leaf, or the key has expired and only its leaf remains.
 * @param {Uint8Array | null} leaf
 * @param {bigint} timeMs
 * @returns {Stored | null}
 */
export function decodeValue(leaf, timeMs) {
  if (leaf === null) return null;
  const stored = Reader.whole(leaf, readStored);
  return stored.expiresMs !== null && timeMs >= stored.expiresMs ? null : stored;
}

/**
 * A topic without a leaf has no entries.
 * @param {Uint8Array | null} leaf
 * @returns {Topic}
 */
export function decodeTopic(leaf) {
  return Reader.whole(leaf ?? new Uint8Array(40), (reader) => ({ length: reader.u64(), hash: reader.fixed(32) }));
}

/**
 * The topic after one more entry.
 * @param {Topic} topic
 * @param {Uint8Array} entry
 * @returns {Topic}
 */
export function topicAfter({ length, hash }, entry) {
  return { length: length + 1n, hash: sha256(TOPIC_TAG, hash, u64(length), sha256(entry)) };
}

/**
 * @param {Reader} reader
 * @returns {Lease}
 */
export function readLease(reader) {
  return {
    fence: reader.u64(),
    sender: reader.fixed(32),
    holder: reader.fixed(16),
    expiresMs: reader.u64(),
    about: reader.short(),
  };
}

/**
 * The lease at a ledger time. Null if there is no leaf, or the lease has ended and only its leaf remains.
 * @param {Uint8Array | null} leaf
 * @param {bigint} timeMs
 */
export function decodeLease(leaf, timeMs) {
  const lease = leaf && Reader.whole(leaf, readLease);
  return lease && timeMs < lease.expiresMs ? lease : null;
}

/**
 * `low` is the lowest unused number, and `used` a bitmap of the numbers from there on.
 * @param {Uint8Array} leaf
 */
export function decodeSession(leaf) {
  return Reader.whole(leaf, (reader) => ({ low: reader.u64(), activeMs: reader.u64(), used: reader.short() }));
}

/**
 * Whether a transaction with this number was executed in the session.
 * @param {{low: bigint, used: Uint8Array}} session
 * @param {bigint} number
 */
export function isNumberUsed({ low, used }, number) {
  const above = Number(number - low);
  return above < 0 || (above < 8 * used.length && ((used[above >> 3] >> (above & 7)) & 1) === 1);
}

/** @param {Reader} reader */
export function readRegistryMode(reader) {
  const mode = REGISTRY_MODES[reader.u8()];
  if (!mode) throw new LayoutError("the registry mode is unknown");
  return mode;
}

/**
 * What became of a client's key that was replaced, frozen or removed. `changed` is the height of the last change, and
 * `endsMs` the ledger time at which a replaced key ends.
 * @param {Uint8Array} leaf
 */
export function decodeKeyRecord(leaf) {
  return Reader.whole(leaf, (reader) => ({
    first: reader.fixed(32),
    newest: reader.fixed(32),
    previous: reader.optional(() => reader.fixed(32)),
    changed: reader.u64(),
    sinceMs: reader.u64(),
    endsMs: reader.optional(() => reader.u64()),
    frozen: reader.flag(),
    removed: reader.flag(),
    name: reader.text(),
  }));
}

/**
 * `person` is the operator's first key, and `removed` the height at which this key was removed.
 * @param {Uint8Array} leaf
 */
export function decodeOperatorRecord(leaf) {
  return Reader.whole(leaf, (reader) => ({
    person: reader.fixed(32),
    removed: reader.optional(() => reader.u64()),
    name: reader.text(),
  }));
}

/** The name in a leaf or a state key. @param {Uint8Array} bytes */
export const decodeName = (bytes) => new TextDecoder("utf-8", { ignoreBOM: true }).decode(bytes);

/**
 * What a key may do after a block. `client` and `operator` are the names under which it is registered, and `name` is
 * its present or last name.
 * @param {Uint8Array} key
 * @param {{height: bigint, timeMs: bigint}} header
 * @param {import("./genesis.js").RegistryMode} genesisMode Applies until operators set another.
 * @param {readonly (Uint8Array | null)[]} leaves The values of `rightsKeys(key)`.
 */
export function decodeRights(key, { height, timeMs }, genesisMode, leaves) {
  const [client, operator] = leaves.slice(0, 2).map((leaf) => leaf && decodeName(leaf));
  const record = leaves[2] && decodeKeyRecord(leaves[2]);
  const operatorRecord = leaves[3] && decodeOperatorRecord(leaves[3]);
  const registry = leaves[4] ? Reader.whole(leaves[4], readRegistryMode) : genesisMode;
  const isUsable = !record || !(record.frozen || record.removed || (record.endsMs !== null && timeMs >= record.endsMs));
  const isRegistered = isUsable && (client !== null || operator !== null);
  const name = client ?? operator ?? (record?.name || operatorRecord?.name) ?? null;
  const maySend = isRegistered || (registry === "open" && isUsable);
  const mayRead = isRegistered || registry !== "private";
  return { key, height, timeMs, registry, client, operator, record, operatorRecord, name, maySend, mayRead };
}

/**
 * Decodes any leaf at a ledger time. `space` says what its state key names, and `key` is the name within that space.
 * `value` is the value of a key of `kv`; in the space `other`, it is the leaf itself.
 * @param {Uint8Array} stateKey
 * @param {Uint8Array | null} leaf
 * @param {bigint} timeMs
 * @returns {{space: "key", key: Uint8Array, value: Uint8Array | null, revision: Stored["revision"] | null, expiresMs: bigint | null}
 *   | {space: "topic", key: Uint8Array, topic: Topic}
 *   | {space: "lease", key: Uint8Array, lease: Lease | null}
 *   | {space: "other", key: Uint8Array, value: Uint8Array | null}}
 */
export function decodeLeaf(stateKey, leaf, timeMs) {
  const key = stateKey.subarray(KV.length);
  if (startsWith(stateKey, KV))
    return { space: "key", key, value: null, revision: null, expiresMs: null, ...decodeValue(leaf, timeMs) };
  if (startsWith(stateKey, TOPIC)) return { space: "topic", key, topic: decodeTopic(leaf) };
  if (startsWith(stateKey, LEASE)) return { space: "lease", key, lease: decodeLease(leaf, timeMs) };
  return { space: "other", key: stateKey, value: leaf };
}
