// Lets all streams of blocks and lock waiters of a client follow the ledger once.
//
// A subscription keeps its latest blocks, and moves as fast as its fastest reader. For each block, a reader turns to
// the foremost subscription that has it or gets it next, and opens one if there is none. So a reader that starts in the
// past or falls behind reads for itself, and joins the others when it has caught up.

import { Scope, abortable, onAbort } from "../wire/waiting.js";
import { committedOperations, rowsOfBlock } from "./effects.js";
import { Feeds } from "./feeds.js";

/** @import { Block } from "../ledger/blocks.js" */
/** @import { Core } from "../ledger/core.js" */
/** @typedef {ReturnType<typeof decoded>} DecodedBlock */

// How much a subscription keeps for its slower readers, besides the blocks that came last.
const MAX_KEPT_BYTES = 8 << 20;
// How many blocks it keeps that all its readers have seen, so that another can join on a busy ledger.
const JOINING_BLOCKS = 16n;
// About what a header or a transaction, and a decoded operation, take in memory besides their bytes.
const [RECORD_BYTES, OPERATION_BYTES] = [2_048, 512];

/** @type {WeakMap<Core, Set<Subscription>>} */
const subscriptions = new WeakMap();

/**
 * The proven blocks from `height` on, without an end. All readers get the same objects.
 * @param {Core} core @param {bigint} height @param {AbortSignal} signal
 */
export async function* sharedBlocks(core, height, signal) {
  const open = subscriptions.get(core) ?? new Set();
  subscriptions.set(core, open);
  const reader = { height };
  /** @type {Subscription | undefined} */
  let joined;
  // An abort does not resume a generator that rests at `yield`.
  const undo = onAbort(signal, () => joined?.leave(reader));
  try {
    for (;;) {
      signal.throwIfAborted();
      const [best = new Subscription(core, reader.height, open)] = [...open]
        .filter((one) => one.serves(reader.height))
        .sort(Subscription.foremostFirst);
      if (best !== joined) joined?.leave(reader);
      joined = best.join(reader);
      const block = best.kept(reader.height);
      if (block) {
        reader.height++;
        yield block;
      } else await abortable(best.receive(), signal);
    }
  } finally {
    undo();
    joined?.leave(reader);
  }
}

/** @param {Block} block */
function decoded(block) {
  const operations = block.transactions.flatMap(committedOperations);
  const sizes = block.transactions.map(
    (one) => RECORD_BYTES + one.transaction.payload.length + one.result.output.length,
  );
  const bytes = sizes.reduce((sum, size) => sum + size, RECORD_BYTES + OPERATION_BYTES * operations.length);
  /** @type {ReturnType<typeof rowsOfBlock> | undefined} */
  let rows;
  return {
    block,
    operations,
    bytes,
    get rows() {
      return (rows ??= rowsOfBlock(block));
    },
  };
}

class Subscription {
  /** @type {Set<{ height: bigint }>} */
  #readers = new Set();
  /** @type {DecodedBlock[]} From the height `#first` on. */
  #kept = [];
  #bytes = 0;
  #first;
  /** @type {Promise<void> | null} */
  #receiving = null;
  #scope;
  #feeds;
  #open;

  /** @param {Core} core @param {bigint} height @param {Set<Subscription>} open Has this one until it ends. */
  constructor(core, height, open) {
    this.#first = height;
    this.#scope = new Scope(core.closed);
    this.#feeds = new Feeds(core, height, this.#scope.signal);
    this.#open = open.add(this);
  }

  /**
   * Among equals, one on which readers wait comes first, since those cannot move.
   * @param {Subscription} a @param {Subscription} b
   */
  static foremostFirst(a, b) {
    return Number(b.#next - a.#next) || Number(b.#receiving !== null) - Number(a.#receiving !== null);
  }

  get #next() {
    return this.#first + BigInt(this.#kept.length);
  }

  /** @param {bigint} height */
  serves(height) {
    return this.#first <= height && height <= this.#next;
  }

  /** @param {bigint} height One that it serves. */
  kept(height) {
    return this.#kept.at(Number(height - this.#first));
  }

  /** @param {{ height: bigint }} reader */
  join(reader) {
    this.#readers.add(reader);
    return this;
  }

  /** @param {{ height: bigint }} reader */
  leave(reader) {
    if (this.#readers.delete(reader) && this.#readers.size === 0) this.#end();
  }

  /** Waits for more blocks. A failure ends the subscription, and reaches all who wait. */
  receive() {
    return (this.#receiving ??= this.#receive());
  }

  async #receive() {
    try {
      const blocks = await this.#feeds.receive();
      this.#forget();
      for (const block of blocks.map(decoded)) {
        this.#kept.push(block);
        this.#bytes += block.bytes;
      }
      this.#receiving = null;
    } catch (error) {
      this.#end();
      throw error;
    }
  }

  #forget() {
    let slowest = this.#next;
    for (const reader of this.#readers) {
      // One that has fallen behind may never return, and must not keep the subscription open.
      if (reader.height < this.#first) this.leave(reader);
      else if (reader.height < slowest) slowest = reader.height;
    }
    for (; this.#bytes > MAX_KEPT_BYTES || this.#first + JOINING_BLOCKS < slowest; this.#first++) {
      this.#bytes -= this.#kept.shift()?.bytes ?? 0;
    }
  }

  #end() {
    this.#open.delete(this);
    this.#scope.end();
    [this.#kept, this.#bytes] = [[], 0];
  }
}
