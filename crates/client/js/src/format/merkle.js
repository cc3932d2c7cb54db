// The trees of a block's transactions and results: as in RFC 6962, except that the root also covers the number of leaves.

import { equal } from "./bytes.js";
import { tag, u32 } from "./layout.js";
import { present, siblingsFrom } from "./message.js";
import { sha256 } from "./sha256.js";

/** @typedef {{sibling: Uint8Array, siblingIsLeft: boolean, hash: Uint8Array}} Level `hash` joins `sibling` and the level below. */

export const MAX_MERKLE_PATH = 32;
const [LEAF, NODE, ROOT] = [Uint8Array.of(0), Uint8Array.of(1), tag("merkle")];

/**
 * The root of the tree with these leaves.
 * @param {readonly Uint8Array[]} leaves
 */
export function merkleRoot(leaves) {
  let level = leaves.map((leaf) => sha256(LEAF, leaf));
  while (level.length > 1) {
    const above = [];
    // The last node of an odd level moves up unchanged, which splits the tree at the largest power of two.
    for (let at = 0; at < level.length; at += 2)
      above.push(level[at + 1] ? sha256(NODE, level[at], level[at + 1]) : level[at]);
    level = above;
  }
  return sha256(ROOT, u32(leaves.length), level[0] ?? sha256());
}

/** The position of a leaf, and the hashes of its siblings from the leaf up. */
export class MerklePath {
  /**
   * @param {number} index
   * @param {number} count
   * @param {readonly Uint8Array[]} siblings
   */
  constructor(index, count, siblings) {
    this.index = index;
    this.count = count;
    this.siblings = siblings;
  }

  /** @param {import("./message.js").Message | null | undefined} message */
  static fromMessage(message) {
    const { index, count, siblings } = present(message, "a path");
    return new MerklePath(index, count, siblingsFrom(siblings, MAX_MERKLE_PATH));
  }

  /**
   * Hashes from a leaf up to the root, and returns the hash of the leaf and of each level. Null if the path does not
   * have the shape that its position demands.
   * @param {Uint8Array} bytes
   * @returns {{leaf: Uint8Array, levels: Level[], root: Uint8Array} | null}
   */
  climb(bytes) {
    if (!(this.index >= 0 && this.index < this.count && this.count < 2 ** 32)) return null;
    const sides = [];
    for (let at = this.index, last = this.count - 1; last > 0; at >>>= 1, last >>>= 1) {
      if (at & 1 || at < last) sides.push((at & 1) === 1);
    }
    if (sides.length !== this.siblings.length) return null;
    const leaf = sha256(LEAF, bytes);
    let hash = leaf;
    const levels = sides.map((siblingIsLeft, level) => {
      const sibling = this.siblings[level];
      hash = siblingIsLeft ? sha256(NODE, sibling, hash) : sha256(NODE, hash, sibling);
      return { sibling, siblingIsLeft, hash };
    });
    return { leaf, levels, root: sha256(ROOT, u32(this.count), hash) };
  }

  /**
   * Whether this path leads from the leaf to `root`.
   * @param {Uint8Array} leaf
   * @param {Uint8Array} root
   */
  holds(leaf, root) {
    const found = this.climb(leaf);
    return found !== null && equal(found.root, root);
  }
}
