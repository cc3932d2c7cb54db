// Lists who wrote a key, newest first. The state holds only the last write, so the client reads the key's rows backwards.

import { InputError, RemovedError } from "../errors.js";
import { asU64 } from "../format/bytes.js";
import { LIFETIMES, selectorOf, userName } from "../format/changes.js";
import { decodeValue } from "../format/leaves.js";
import { newestBlock } from "../ledger/blocks.js";
import { proveState } from "../ledger/state.js";
import { Loops } from "./loop.js";
import { PastRows, firstBlockAt } from "./past.js";
import { agreedPredecessor } from "./predecessor.js";

/** @import { ChangeRow, WriteKind } from "../format/changes.js" */
/** @import { Core } from "../ledger/core.js" */
/**
 * One write of a key. When a key expires, the ledger removes it without a transaction.
 * `index` is then null, and `sender` and `txid` are those of the transaction that set the expiry time.
 * @typedef {object} PastWrite
 * @property {WriteKind | "expire"} how
 * @property {Uint8Array | null} value Null if the key was deleted or has expired.
 * @property {bigint} height
 * @property {number | null} index The position of the transaction in its block.
 * @property {bigint} timeMs
 * @property {Uint8Array} sender The public key that signed the transaction.
 * @property {Uint8Array} txid
 * @property {boolean} created Whether the key was absent before this transaction. Any older writes belong to a key of
 *   the same name that was deleted or has expired. The search for them may read back to block 1. False for contracts.
 */

/** The first run of blocks has this many. After a run without a write, the length doubles. */
const [FIRST_RUN, LONGEST_RUN] = [16, 1_024];

/**
 * A leaf of the newest state. If no quorum answers, the state is proven too, but may be old.
 * @param {Core} core
 * @param {Uint8Array} stateKey
 * @param {AbortSignal} signal
 */
export function newestLeaf(core, stateKey, signal) {
  return core.within({ signal }, async (signal) => {
    const { height: atLeast, isCurrent } = await newestBlock(core, signal);
    const unproven = isCurrent ? [] : ["completeness"];
    if (atLeast === 0n) return { height: 0n, timeMs: 0n, leaf: null, unproven };
    const { header, leaves } = (await proveState(core, [stateKey], { atLeast }, signal)).state;
    return { height: header.height, timeMs: header.timeMs, leaf: leaves[0].value, unproven };
  });
}

/**
 * @typedef {object} HistoryOptions
 * @property {bigint | number | {height: bigint | number, index: number | null}} [before] Only writes below this
 *   height, or before this write.
 * @property {bigint | number} [downTo] The lowest block to read.
 * @property {number} [maxBlocks] How many blocks one loop may read. The next loop goes on from there.
 * @property {AbortSignal} [signal]
 */

/** The proven writes of a key. Read it with `for await`. A new loop goes on where the last one ended or failed. */
export class KeyHistory {
  /**
   * Why the last loop ended: the search has reached the first block, or `downTo`; the loop has read `maxBlocks`; the
   * gateways have pruned the next block; or the search has reached the opening of a reopened ledger. Null during a
   * loop, and after `break` or an error.
   * @type {"complete" | "downTo" | "maxBlocks" | "pruned" | "reopened" | null}
   */
  ended = null;
  /** @type {import("../wire/messages.js").Predecessor | null} After `reopened`: the ledger with the older blocks. */
  predecessor = null;
  /** @type {string[]} Has `completeness` if no quorum answered, so that the newest writes may be missing. */
  unproven = [];
  #core;
  #key;
  #before;
  #downTo;
  #maxBlocks;
  #loops;
  #source;
  /** @type {ChangeRow[]} The rows that are read, but not yet looked at. The next is the last. */
  #rows = [];
  /** @type {bigint | null} The last block in which the next rows' value can have expired; null after its last lifetime. */
  #lastsUntil = null;
  /** @type {PastWrite[]} */
  #ready = [];
  /** @type {bigint | null} The highest block that has not been read. */
  #top = null;

  /**
   * @param {Core} core
   * @param {Uint8Array} key A state key.
   * @param {HistoryOptions} options
   */
  constructor(core, key, { before, downTo = 1n, maxBlocks = Infinity, signal }) {
    if (maxBlocks !== Infinity && !(Number.isInteger(maxBlocks) && maxBlocks > 0)) {
      throw new InputError("maxBlocks must be a whole number, 1 or more");
    }
    const { height, index } = typeof before === "object" && before !== null ? before : { height: before, index: null };
    if (index !== null) asU64(index, "before.index");
    // Keys expire before any transaction of a block is executed, so an expiry has the place -1.
    this.#before = before === undefined ? null : { height: asU64(height, "before"), index: index ?? -1 };
    this.#core = core;
    this.#key = key;
    this.#source = new PastRows(core, selectorOf(key, true, LIFETIMES));
    this.#maxBlocks = maxBlocks;
    this.#downTo = asU64(downTo, "downTo") || 1n;
    this.#loops = new Loops(signal, core.closed);
  }

  /** The search has found every write in this block and above. Null until it has begun. */
  get completeFrom() {
    return this.#top === null ? null : (this.#rows.at(-1)?.height ?? this.#top) + 1n;
  }

  [Symbol.asyncIterator]() {
    this.ended = null;
    return this.#loops.run(this.#ready, (signal) => this.#search(signal));
  }

  /** @param {AbortSignal} signal */
  async *#search(signal) {
    this.#top ??= this.#lastsUntil = await this.#begin(signal);
    try {
      for (let [left, run] = [this.#maxBlocks, FIRST_RUN]; ;) {
        while (this.#rows.length > 0) yield (await this.#step(signal)).filter((write) => this.#isWanted(write));
        const top = /** @type {bigint} */ (this.#top);
        const count = Math.min(Number(top - this.#downTo) + 1, left, run);
        if (count <= 0) break;
        try {
          this.#rows = await this.#source.read(top - BigInt(count - 1), top, signal);
          [this.#top, left] = [top - BigInt(count), left - count];
          run = this.#rows.length > 0 ? FIRST_RUN : Math.min(2 * run, LONGEST_RUN);
        } catch (error) {
          // The gateways may keep the newer part of the run.
          if (!(error instanceof RemovedError) || count === 1) throw error;
          const kept = Number(top - (error.firstKept ?? 0n)) + 1;
          run = kept < count ? Math.max(kept, 1) : count >> 1;
        }
      }
      this.ended = this.#top < 1n ? "complete" : this.#top < this.#downTo ? "downTo" : "maxBlocks";
    } catch (error) {
      if (!(error instanceof RemovedError)) throw error;
      const named = await agreedPredecessor(this.#core, signal);
      this.predecessor = named && this.#top <= named.openingHeight ? named : null;
      this.ended = this.predecessor ? "reopened" : "pruned";
    }
  }

  /** Takes the next row. A lifetime gives a write only if the key has expired by it. @param {AbortSignal} signal @returns {Promise<PastWrite[]>} */
  async #step(signal) {
    const [row, until] = [this.#rows[this.#rows.length - 1], this.#lastsUntil];
    const isOpen = row.how === "lifetime" && until !== null;
    const ended = isOpen ? await firstBlockAt(this.#core, row.expiresMs, row.height + 1n, until, signal) : null;
    this.#rows.pop();
    this.#lastsUntil = "created" in row ? row.height : null;
    if (row.how === "expire") return [];
    const [{ sender, txid }, { height, timeMs }] = [row, ended ?? row];
    if (ended) return [{ how: "expire", value: null, height, timeMs, index: null, sender, txid, created: false }];
    if (!("created" in row)) return [];
    return [{ how: row.how, value: row.value, height, index: row.index, timeMs, sender, txid, created: row.created }];
  }

  /** @param {AbortSignal} signal */
  async #begin(signal) {
    const { height, timeMs, leaf, unproven } = await newestLeaf(this.#core, this.#key, signal);
    this.unproven = unproven;
    const stored = userName(this.#key).app === "kv" ? decodeValue(leaf, timeMs) : null;
    // A key without an expiry time has not changed since its last write.
    const top = stored !== null && stored.expiresMs === null ? stored.revision.height : height;
    if (this.#before === null || this.#before.height > top) return top;
    return this.#before.index < 0 && this.#before.height > 0n ? this.#before.height - 1n : this.#before.height;
  }

  /** @param {PastWrite} write */
  #isWanted({ height, index }) {
    const before = this.#before;
    return before === null || height < before.height || (height === before.height && (index ?? -1) < before.index);
  }
}
