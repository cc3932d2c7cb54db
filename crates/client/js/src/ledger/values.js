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
  topicKey,
} from "../format/leaves.js";
import { withJson } from "../json-form.js";
import { KeyProof, MAX_PROVEN_KEYS, StateProof } from "../proof/state.js";
import { progress } from "../wire/waiting.js";
import { caughtUp } from "./lists.js";
import { askLocal, readState } from "./state.js";

/** @import { Receipt } from "../proof/receipt.js" */
/** @import { ReadLocalResponse } from "../wire/messages.js" */
/** @import { Core } from "./core.js" */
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
 * @property {string[]} unproven The fields that are only a gateway's word, or `*` for all.
 */

const ABSENT = { value: null, revision: null, expiresMs: null };

/** @param {Core} core @param {Read | null} read @param {Freshness} freshness */
function placeOf(core, read, { guarantee = "current" }) {
  const { height, timeMs } = read?.state.header ?? { height: 0n, timeMs: core.trust.genesis.createdMs };
  const { signers, silentMs } = read ?? { signers: [], silentMs: 0n };
  return { guarantee, height, timeMs, signers, silentMs, unproven: ["silentMs"] };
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
  const place = { height, timeMs, signers, proof: receipt, silentMs: 0n, unproven: [] };
  return withJson({ ...ABSENT, ...found, guarantee: "ordered", ...place });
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
    return {
      ...found,
      guarantee: "local",
      height,
      timeMs: blockTimeMs,
      signers: [],
      proof: null,
      silentMs,
      unproven: ["*"],
    };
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
    progress(signal);
  }
  return names;
}
