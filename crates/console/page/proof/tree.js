// Draws the path from a transaction to the root of its block's Merkle tree.

import { hex } from "../sdk/index.js";
import { h } from "../ui/dom.js";
import { number, ordinal } from "../ui/words.js";

/** @typedef {{ sibling: Uint8Array, siblingIsLeft: boolean, hash: Uint8Array }} Level */
/** @typedef {{ index: number, count: number, leaf: Uint8Array, levels: readonly Level[], root: Uint8Array }} Path */
/**
 * `x` is in per cent of the width. A node without a hash is not part of the proof.
 * @typedef {{ x: number, depth: number, parent?: Node, style?: "computed" | "given", hash?: Uint8Array, isLeaf?: boolean }} Node
 */

/** A tree with more leaves shows only the path and its siblings. */
const MAX_LEAVES = 8;

/** All nodes of a small tree, which splits at the largest power of two below its size. @param {Path} path */
function wholeTree({ index, count, leaf, levels }) {
  const fromRoot = levels.toReversed();
  /** @param {number} start @param {number} end @param {Node} [parent] @returns {Node[]} */
  const below = (start, end, parent) => {
    const depth = parent ? parent.depth + 1 : 0;
    /** @type {Node} */
    const node = {
      x: 50 + ((start + end - count) / 2) * (count > 4 ? 100 / count : 20),
      depth,
      parent,
      isLeaf: end - start === 1,
    };
    if (start <= index && index < end) Object.assign(node, { style: "computed", hash: fromRoot[depth]?.hash ?? leaf });
    else if (parent?.style === "computed")
      Object.assign(node, { style: "given", hash: fromRoot[parent.depth]?.sibling });
    if (node.isLeaf) return [node];
    const middle = start + 2 ** Math.ceil(Math.log2(end - start) - 1);
    return [node, ...below(start, middle, node), ...below(middle, end, node)];
  };
  return below(0, count);
}

/** The path of a large tree, as a ladder with one sibling on each rung. @param {Path} path */
function ladder({ leaf, levels }) {
  const fromRoot = levels.toReversed();
  const step = Math.min(6, 26 / levels.length);
  /** @type {Node} */
  let parent = { x: 50, depth: 0, style: "computed", hash: fromRoot[0]?.hash };
  const nodes = [parent];
  for (const [above, { sibling, siblingIsLeft }] of fromRoot.entries()) {
    const [depth, side] = [above + 1, siblingIsLeft ? 1 : -1];
    const x = parent.x + side * step;
    nodes.push({ x: x - side * 20, depth, parent, style: "given", hash: sibling });
    parent = { x, depth, parent, style: "computed", hash: fromRoot[depth]?.hash ?? leaf };
    nodes.push(parent);
  }
  return nodes;
}

/** @param {Path} path */
export function merkleTree(path) {
  const isSmall = path.count <= MAX_LEAVES;
  const nodes = isSmall ? wholeTree(path) : ladder(path);
  /** @param {Node} node */
  const at = ({ x, depth }) => ({ x: `${x.toFixed(2)}%`, y: 12 + depth * (isSmall ? 44 : 32) });
  const lines = nodes.map((node) => {
    if (!node.parent) return null;
    const [from, to] = [at(node.parent), at(node)];
    return h("line", { class: node.style, x1: from.x, y1: from.y, x2: to.x, y2: to.y });
  });
  const own = nodes.findLast((node) => node.style === "computed");
  const boxes = nodes.map((node) =>
    node.hash
      ? box(node, hex(node.parent ? node.hash : path.root), at(node), node === own)
      : h("circle", { cx: at(node).x, cy: at(node).y, r: 4 }),
  );
  const height = Math.max(...nodes.map((node) => at(node).y + (node === own ? 30 : 12)));
  const label = `The path from the ${ordinal(path.index + 1)} of ${number(path.count)} transactions to the root`;
  return h("svg.tree", { height, role: "img", "aria-label": label }, lines, boxes);
}

/** @param {Node} node @param {string} hash @param {{ x: string, y: number }} place @param {boolean} isOwn */
function box({ style, parent, isLeaf, x }, hash, place, isOwn) {
  const width = parent ? (isLeaf ? 38 : 44) : 70;
  const text = parent
    ? [hash.slice(0, 2), h("tspan", { class: isLeaf && "wide" }, hash.slice(2, 4))]
    : `${hash.slice(0, 6)}…`;
  const side = x < 20 ? { x: -13, "text-anchor": "start" } : x > 80 ? { x: 13, "text-anchor": "end" } : {};
  return h(
    "svg",
    { class: `${style} ${isLeaf ? "leaf" : ""}`, ...place },
    h("rect", { x: -width / 2, y: -10, width, height: 20, rx: 5 }),
    h("text", { y: 4 }, text),
    !parent &&
      h("text.label", { x: 44, y: 4, "text-anchor": "start" }, "root", h("tspan.wide", null, " in the header")),
    isOwn && h("text.label", { y: 26, ...side }, "this transaction"),
  );
}
