// Reads of one key, topic, lease or public key.
import { ProofError } from "../errors.js";
import { equal, hex, utf8 } from "../format/bytes.js";
import {
  decodeLease,
  decodeRights,
  decodeTopic,
  decodeValue,
  kvKey,
  leaseKey,
  rightsKeys,
  topicAfter,
  topicKey,
} from "../format/leaves.js";
import { KeyProof, MAX_PROVEN_KEYS, StateProof } from "../proof/state.js";
import { hasStatus } from "./failures.js";
import { LIST_HEDGE_MS, MAX_ITEMS, caughtUp } from "./lists.js";
import { askLocal, readState } from "./state.js";

/** @import { Receipt } from "../proof/receipt.js" */
/** @import { ReadLocalResponse } from "../wire/messages.js" */
/** @import { Core } from "./core.js" */
/** @import { Gateway } from "./gateway.js" */
/** @import { Committed } from "./outcome.js" */
/** @import { Freshness, Read } from "./state.js" */
/**
 * `ordered` is a transaction that reads the key, and `local` is one node's word. See `Freshness` for the others.
 * @typedef {"ordered" | "current" | "proven" | "local"} Guarantee
 */
/**
 * @typedef {object} Value
 * @property {Guarantee} guarantee
 * @property {Uint8Array | null} value Null if the key is absent.
 * @property {{ height: bigint, index: number } | null} revision The transaction that wrote the value.
 * @property {bigint | null} expiresMs An `ordered` read does not tell.
 * @property {bigint} height The block after which the key had this value.
 * @property {bigint} timeMs
 * @property {number[]} signers
 * @property {StateProof | Receipt | null} proof Null for a `local` read, and on a ledger without a block.
 * @property {bigint} silentMs For how long the gateway says it has not heard from a quorum.
 */
/**
 * An entry of a topic. Its `txid`, `height` and `sender` are never proven.
 * @typedef {import("../wire/messages.js").TopicEntry & { isProven: boolean }} Entry
 */

const ABSENT = { value: null, revision: null, expiresMs: null };

/** @param {Core} core @param {Read | null} read @param {Freshness} freshness */
export function placeOf(core, read, { guarantee = "current" }) {
  const { height, timeMs } = read?.state.header ?? { height: 0n, timeMs: core.trust.genesis.createdMs };
  return { guarantee, height, timeMs, signers: read?.signers ?? [], silentMs: read?.silentMs ?? 0n };
}

/** @param {Core} core @param {Uint8Array} stateKey @param {Freshness} freshness @param {AbortSignal} signal */
export async function readLeaf(core, stateKey, freshness, signal) {
  const read = await readState(core, [stateKey], freshness, signal);
  const proof = read && new StateProof(stateKey, read.state);
  return { leaf: read?.state.leaves[0].value ?? null, proof, ...placeOf(core, read, freshness) };
}

/**
 * @param {Core} core
 * @param {Uint8Array} key
 * @param {Freshness} freshness
 * @param {AbortSignal} signal
 * @returns {Promise<Value>}
 */
export async function provenValue(core, key, freshness, signal) {
  const { leaf, ...place } = await readLeaf(core, kvKey(key), freshness, signal);
  return { ...(decodeValue(leaf, place.timeMs) ?? ABSENT), ...place };
}

/** @param {Committed} outcome That of a transaction with one `get`. @returns {Value} */
export function orderedValue({ outputs: [output], height, timeMs, signers, receipt }) {
  const found = output.kind === "value" && {
    value: output.value,
    revision: { height: output.height, index: output.index },
  };
  return { ...ABSENT, ...found, guarantee: "ordered", height, timeMs, signers, proof: receipt, silentMs: 0n };
}

/**
 * @param {Core} core
 * @param {Uint8Array} key
 * @param {bigint} atLeast
 * @param {AbortSignal} signal
 * @returns {Promise<Value>}
 */
export function localValue(core, key, atLeast, signal) {
  /** @param {ReadLocalResponse} answer @returns {Value} */
  function check({ entries: [entry], height, blockTimeMs, silentMs }) {
    if (entry && !equal(entry.key, key)) throw new ProofError("it sends another key than requested");
    const revision = entry && { height: entry.height, index: entry.index };
    const found = entry ? { value: entry.value, revision, expiresMs: entry.expiresMs } : ABSENT;
    return { ...found, guarantee: "local", height, timeMs: blockTimeMs, signers: [], proof: null, silentMs };
  }
  return core.firstValid(
    (gateway, signal) =>
      caughtUp(gateway, atLeast, signal, () => askLocal(core, gateway, { kvGet: key }, signal, check)),
    signal,
  );
}

/** @param {Core} core @param {Uint8Array} name @param {Freshness} freshness @param {AbortSignal} signal */
export async function provenTopic(core, name, freshness, signal) {
  const { leaf, ...place } = await readLeaf(core, topicKey(name), freshness, signal);
  return { ...decodeTopic(leaf), ...place };
}

/** @param {Core} core @param {Uint8Array} name @param {Freshness} freshness @param {AbortSignal} signal */
export async function provenLease(core, name, freshness, signal) {
  const { leaf, ...place } = await readLeaf(core, leaseKey(name), freshness, signal);
  return { lease: decodeLease(leaf, place.timeMs), ...place };
}

/**
 * The rights of several keys, by one proof.
 * @param {Core} core
 * @param {Uint8Array[]} keys
 * @param {Freshness} freshness
 * @param {AbortSignal} signal
 */
async function readRights(core, keys, freshness, signal) {
  const { genesis } = core.trust;
  const read = await readState(core, keys.flatMap(rightsKeys), freshness, signal);
  const [place, leaves] = [placeOf(core, read, freshness), read?.state.leaves.map(({ value }) => value)];
  const all = keys.map((key, at) => {
    const named = () => [genesis.clients, genesis.operators].map((list) => list.find((one) => equal(one.key, key)));
    const own = leaves?.slice(5 * at, 5 * at + 5) ?? [
      ...named().map((one) => (one ? utf8(one.name) : null)),
      null,
      null,
      null,
    ];
    return { ...decodeRights(key, place, genesis.registry, own), ...place };
  });
  return { all, read };
}

/** @param {Core} core @param {Uint8Array} key @param {Freshness} freshness @param {AbortSignal} signal */
export async function provenRights(core, key, freshness, signal) {
  const { all, read } = await readRights(core, [key], freshness, signal);
  return { ...all[0], proof: read && new KeyProof(key, read.state) };
}

/** @param {Core} core @param {Uint8Array[]} keys @param {Freshness} freshness @param {AbortSignal} signal */
export async function provenNames(core, keys, freshness, signal) {
  const left = [...new Map(keys.map((key) => [hex(key), key])).values()];
  /** @type {Map<string, string>} */
  const names = new Map();
  while (left.length > 0) {
    const { all } = await readRights(core, left.splice(0, Math.floor(MAX_PROVEN_KEYS / 5)), freshness, signal);
    for (const { key, name } of all) if (name) names.set(hex(key), name);
  }
  return names;
}

/**
 * A topic's entries from `from` on. Only all of them together match the topic's proven hash.
 * @param {Core} core @param {Uint8Array} topic @param {bigint} from @param {AbortSignal} signal
 * @returns {Promise<Entry[]>}
 */
export async function readEntries(core, topic, from, signal) {
  const { length, hash, height } = await provenTopic(core, topic, {}, signal);
  /** @param {Gateway} gateway @param {AbortSignal} signal */
  async function ask(gateway, signal) {
    /** @type {Entry[]} */
    const found = [];
    let sofar = { ...decodeTopic(null), length: from };
    while (sofar.length < length) {
      const query = { topicRead: { topic, from: sofar.length, limit: MAX_ITEMS } };
      const read = () => askLocal(core, gateway, query, signal, (page) => page);
      const page = await caughtUp(gateway, height, signal, read).catch((error) => {
        // The entry exists, so the gateway has pruned its block or has joined after it.
        throw hasStatus(error, "NOT_FOUND") ? gateway.error("OUT_OF_RANGE", error.why) : error;
      });
      if (page.topicEntries.length === 0) throw gateway.error("OUT_OF_RANGE", `it lacks entry ${sofar.length}`);
      await core.judge(gateway, "ReadLocal", page, () => {
        for (const entry of page.topicEntries.slice(0, Number(length - sofar.length))) {
          if (entry.index !== sofar.length) throw new ProofError("it sends other entries than requested");
          sofar = topicAfter(sofar, entry.entry);
          found.push({ ...entry, isProven: from === 0n });
        }
        if (from === 0n && sofar.length === length && !equal(sofar.hash, hash)) {
          throw new ProofError("its entries do not match the topic's certified hash", "state");
        }
      });
    }
    return found;
  }
  return core.firstValid(ask, signal, { hedgeMs: LIST_HEDGE_MS });
}
