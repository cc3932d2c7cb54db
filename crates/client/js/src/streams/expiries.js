// Works out which keys expire between two blocks. No block records an expiry.

import { fromHex, hex, startsWith } from "../format/bytes.js";

/** @import { KeyEffect } from "./effects.js" */

/** @typedef {{dueMs: bigint, id: string}} Due `id` is the key in hexadecimal digits. */

/** The keys that begin with a prefix and will expire, as far as a stream knows. */
export class Expiries {
  #prefix;
  /** @type {Map<string, Due>} */
  #due = new Map();
  /** @type {Due[]} A heap, earliest first. An item that `#due` does not hold any more is skipped. */
  #heap = [];

  /** @param {Uint8Array} prefix */
  constructor(prefix) {
    this.#prefix = prefix;
  }

  /**
   * @param {Uint8Array} key
   * @param {bigint} dueMs
   */
  add(key, dueMs) {
    if (!startsWith(key, this.#prefix)) return;
    const due = { dueMs, id: hex(key) };
    this.#due.set(due.id, due);
    let at = this.#heap.length;
    for (; at > 0 && order(due, this.#heap[(at - 1) >> 1]) < 0; at = (at - 1) >> 1) {
      this.#heap[at] = this.#heap[(at - 1) >> 1];
    }
    this.#heap[at] = due;
  }

  /**
   * Applies the next block. Returns the keys that expired between the previous block and this one.
   * @param {bigint} timeMs
   * @param {KeyEffect[]} effects
   */
  follow(timeMs, effects) {
    const expired = [];
    while (this.#heap.length > 0 && this.#heap[0].dueMs <= timeMs) {
      const due = this.#pop();
      if (this.#due.get(due.id) === due && this.#due.delete(due.id)) expired.push(fromHex(due.id));
    }
    for (const effect of effects) {
      if (effect.how === "expire") this.add(effect.key, timeMs + effect.lastsMs);
      else if (this.#due.size > 0) this.#due.delete(hex(effect.key));
    }
    // An outdated item may not be due for years, so the heap is rebuilt once most of its items are such.
    if (this.#heap.length > 2 * this.#due.size) this.#heap = [...this.#due.values()].sort(order);
    return expired;
  }

  #pop() {
    const heap = this.#heap;
    const [first, last] = [heap[0], heap[heap.length - 1]];
    heap.length -= 1;
    let at = 0;
    for (let child = 1; child < heap.length; at = child, child = 2 * at + 1) {
      if (child + 1 < heap.length && order(heap[child + 1], heap[child]) < 0) child += 1;
      if (order(last, heap[child]) <= 0) break;
      heap[at] = heap[child];
    }
    if (heap.length > 0) heap[at] = last;
    return first;
  }
}

/**
 * @param {Due} a
 * @param {Due} b
 */
function order(a, b) {
  return Number(a.dueMs - b.dueMs) || Number(a.id > b.id) - Number(a.id < b.id);
}
