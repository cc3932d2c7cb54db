// Proofs about the state after one block: of a key's value, and of a public key's rights.

import { ProofError } from "../errors.js";
import { hex } from "../format/bytes.js";
import { printJson } from "../format/json.js";
import { decodeLeaf, decodeRights, rightsKeys } from "../format/leaves.js";
import { atMost, present } from "../format/message.js";
import { MAX_STATE_PATH, StatePath } from "../format/state-tree.js";
import { withJson } from "../json-form.js";
import { CHAIN_FIELDS, chainFromFile, chainFromMessage, chainToFile, verifyChain } from "./chain.js";

/** @typedef {import("../format/field.js").Field} Field */
/** @typedef {import("./trust.js").Trust} Trust */
/** @typedef {{value: Uint8Array | null, path: StatePath}} ProvenLeaf A null value stands for an absent key. */

/** The most keys that one request may ask for. */
export const MAX_PROVEN_KEYS = 64;

/** The values of some keys in the state after one block, with their proof. */
export class ProvenState {
  /** @param {import("./chain.js").Chain & {leaves: readonly ProvenLeaf[]}} fields */
  constructor(fields) {
    this.header = fields.header;
    this.links = fields.links;
    this.certificate = fields.certificate;
    this.handovers = fields.handovers;
    this.leaves = fields.leaves;
  }

  /**
   * Reads a gateway's answer, without verifying it.
   * @param {import("../format/message.js").Message | null | undefined} answer
   * @param {number} [mostLeaves]
   */
  static fromMessage(answer, mostLeaves = MAX_PROVEN_KEYS) {
    const message = present(answer, "the state");
    const leaves = atMost(message.leaves, mostLeaves, "leaves").map((leaf) => ({
      value: leaf.value ?? null,
      path: StatePath.fromMessage(leaf),
    }));
    return new ProvenState({ ...chainFromMessage(message), leaves });
  }

  /**
   * This state with the handovers that someone needs who has only the genesis.
   * @param {Trust} trust
   * @returns {ProvenState}
   */
  withHandovers(trust) {
    return new ProvenState({ ...this, handovers: trust.handoversTo(this.certificate.epoch) });
  }

  /**
   * Checks that each of `keys` has the value at the same position in `leaves`. Throws a `ProofError` otherwise.
   * @param {Trust} trust
   * @param {readonly Uint8Array[]} keys State keys.
   */
  async verify(trust, keys) {
    const { leaves, header } = this;
    trust.checkLedger(header.ledger);
    if (leaves.length !== keys.length)
      throw new ProofError(`it has ${leaves.length} leaves instead of ${keys.length}`, "state");
    if (!leaves.every(({ value, path }, at) => path.holds(header.stateRoot, keys[at], value))) {
      throw new ProofError("the value is not the one in the state that the members signed", "state");
    }
    const chain = await verifyChain(this, trust);
    const depth = Math.max(0, ...leaves.map(({ path }) => path.siblings.length));
    chain.steps.unshift({ name: "state", depth, root: header.stateRoot });
    return chain;
  }
}

/** @param {ProvenLeaf} leaf */
export function leafToFile({ value, path: { siblings, end } }) {
  return {
    value: value && hex(value),
    path: siblings.map(hex),
    path_end: end && { key_hash: hex(end.keyHash), value_hash: hex(end.valueHash) },
  };
}

/**
 * @param {Record<"value" | "path" | "path_end", Field>} file
 * @returns {ProvenLeaf}
 */
export function leafFromFile(file) {
  const siblings = file.path.list(MAX_STATE_PATH).map((hash) => hash.bytes(32));
  const hashes = file.path_end.value === null ? null : file.path_end.fields("key_hash", "value_hash");
  const end = hashes && { keyHash: hashes.key_hash.bytes(32), valueHash: hashes.value_hash.bytes(32) };
  return { value: file.value.value === null ? null : file.value.bytes(), path: new StatePath(siblings, end) };
}

/** The proof of one key's value, or of its absence, for anyone who has the genesis. */
export class StateProof {
  static SCHEMA = "quorate.state.v1";

  /**
   * @param {Uint8Array} stateKey
   * @param {ProvenState} state Has the leaf of this key alone.
   */
  constructor(stateKey, state) {
    this.stateKey = stateKey;
    this.state = state;
  }

  /**
   * `readProof` calls this.
   * @param {Field} json
   */
  static fromFields(json) {
    const file = json.fields("schema", "key", "value", "path", "path_end", ...CHAIN_FIELDS);
    return new StateProof(file.key.bytes(), new ProvenState({ leaves: [leafFromFile(file)], ...chainFromFile(file) }));
  }

  /** The proof file, so that the text from `JSON.stringify` verifies too. */
  toJSON() {
    return JSON.parse(this.toFile());
  }

  /**
   * The text of a proof file, which `verifyProof` and `quorate receipt verify` check.
   * @param {import("./chain.js").FileOptions} [options]
   */
  toFile(options = {}) {
    const { stateKey, state } = this;
    return `${printJson({ schema: StateProof.SCHEMA, key: hex(stateKey), ...leafToFile(state.leaves[0]), ...chainToFile(state, options) })}\n`;
  }

  /**
   * Checks the proof, and returns what it proves. Throws a `ProofError` if a check fails.
   * @param {Trust} trust
   */
  async verify(trust) {
    const { stateKey, state } = this;
    const chain = await state.verify(trust, [stateKey]);
    const leaf = state.leaves[0].value;
    return withJson({
      kind: /** @type {const} */ ("state"),
      ...chain,
      stateKey,
      leaf,
      ...decodeLeaf(stateKey, leaf, chain.timeMs),
    });
  }
}

/** The proof of what a public key may do, for anyone who has the genesis. */
export class KeyProof {
  static SCHEMA = "quorate.rights.v1";

  /**
   * @param {Uint8Array} key
   * @param {ProvenState} state Has the leaves of `rightsKeys(key)`.
   */
  constructor(key, state) {
    this.key = key;
    this.state = state;
  }

  /**
   * `readProof` calls this.
   * @param {Field} json
   */
  static fromFields(json) {
    const file = json.fields("schema", "key", "leaves", ...CHAIN_FIELDS);
    const leaves = file.leaves
      .list(MAX_PROVEN_KEYS)
      .map((leaf) => leafFromFile(leaf.fields("value", "path", "path_end")));
    return new KeyProof(file.key.bytes(32), new ProvenState({ leaves, ...chainFromFile(file) }));
  }

  /** The proof file, so that the text from `JSON.stringify` verifies too. */
  toJSON() {
    return JSON.parse(this.toFile());
  }

  /**
   * The text of a proof file, which `verifyProof` and `quorate receipt verify` check.
   * @param {import("./chain.js").FileOptions} [options]
   */
  toFile(options = {}) {
    const { key, state } = this;
    return `${printJson({ schema: KeyProof.SCHEMA, key: hex(key), leaves: state.leaves.map(leafToFile), ...chainToFile(state, options) })}\n`;
  }

  /**
   * Checks the proof, and returns what it proves. Throws a `ProofError` if a check fails.
   * @param {Trust} trust
   */
  async verify(trust) {
    const { key, state } = this;
    const chain = await state.verify(trust, rightsKeys(key));
    const rights = decodeRights(
      key,
      state.header,
      trust.genesis.registry,
      state.leaves.map(({ value }) => value),
    );
    return withJson({ kind: /** @type {const} */ ("rights"), ...chain, key, rights });
  }
}
