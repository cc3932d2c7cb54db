// Paths in the state tree, which prove a key's value or its absence.

import { equal } from "./bytes.js";
import { tag } from "./layout.js";
import { exactly, siblingsFrom } from "./message.js";
import { sha256 } from "./sha256.js";

export const MAX_STATE_PATH = 256;
const [KEY, LEAF, NODE] = ["state-key", "state-leaf", "state-node"].map(tag);

/**
 * The place of a key. Its bits, highest first, lead from the root to the key's leaf.
 * @param {Uint8Array} key
 */
export const placeOf = (key) => sha256(KEY, key);

/** @type {(place: Uint8Array, valueHash: Uint8Array) => Uint8Array} */
export const leafHash = (place, valueHash) => sha256(LEAF, place, valueHash);

/** @type {(left: Uint8Array, right: Uint8Array) => Uint8Array} */
export const nodeHash = (left, right) => sha256(NODE, left, right);

/** @type {(place: Uint8Array, depth: number) => number} */
const bit = (place, depth) => (place[depth >> 3] >> (7 - (depth & 7))) & 1;

export class StatePath {
  /**
   * @param {readonly Uint8Array[]} siblings From the root down.
   * @param {{keyHash: Uint8Array, valueHash: Uint8Array} | null} end The leaf at which the path ends, if there is one.
   */
  constructor(siblings, end) {
    this.siblings = siblings;
    this.end = end;
  }

  /** @param {import("./message.js").Message} message A `ProvenLeaf`. */
  static fromMessage({ siblings, terminal }) {
    const end = terminal?.length ? exactly(terminal, 64, "the end of a path") : null;
    return new StatePath(
      siblingsFrom(siblings, MAX_STATE_PATH),
      end && { keyHash: end.subarray(0, 32), valueHash: end.subarray(32) },
    );
  }

  /**
   * Whether the path proves that `key` has `value` in the tree with `root`. Null stands for an absent key.
   * @param {Uint8Array} root
   * @param {Uint8Array} key
   * @param {Uint8Array | null} value
   */
  holds(root, key, value) {
    const place = placeOf(key);
    if (this.siblings.length > MAX_STATE_PATH || !this.#endsWith(place, value)) return false;
    const bottom = this.end ? leafHash(this.end.keyHash, this.end.valueHash) : new Uint8Array(32);
    const top = this.siblings.reduceRight(
      (below, sibling, depth) => (bit(place, depth) ? nodeHash(sibling, below) : nodeHash(below, sibling)),
      bottom,
    );
    return equal(top, root);
  }

  /**
   * @param {Uint8Array} place
   * @param {Uint8Array | null} value
   */
  #endsWith(place, value) {
    if (!this.end) return value === null;
    const { keyHash, valueHash } = this.end;
    if (value !== null) return equal(keyHash, place) && equal(valueHash, sha256(value));
    // A key is absent if another key's leaf fills the subtree in which it would lie.
    return !equal(keyHash, place) && this.siblings.every((_, depth) => bit(keyHash, depth) === bit(place, depth));
  }
}
