// Lists who wrote a key, newest first. The state holds only the last write, so the client reads blocks backwards.

import { InputError, RemovedError } from "../errors.js";
import { asU64 } from "../format/bytes.js";
import { decodeValue, kvKey } from "../format/leaves.js";
import { keyBytes } from "../format/operations.js";
import { checkedBlock, newestBlock, provenHeader } from "../ledger/blocks.js";
import { proveState } from "../ledger/state.js";
import { checkHash } from "./feed.js";
import { Loops } from "./loop.js";
import { agreedPredecessor } from "./predecessor.js";
import { Walk, stepsOf } from "./walk.js";

/** @import { BytesLike } from "../format/bytes.js" */
/** @import { Block } from "../ledger/blocks.js" */
/** @import { Core } from "../ledger/core.js" */
/** @import { PastWrite } from "./walk.js" */

/** A large answer on a slow link may take this long, as long as it keeps arriving. */
export const DOWNLOAD_LIMIT_MS = 300_000;

/**
 * How many calls a history makes at once. A transport without streams has few connections.
 * @param {Core} core
 */
export function callsAtOnce(core) {
  return core.transport.streams === false ? 3 : 8;
}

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
  #walk = new Walk();
  /** @type {PastWrite[]} */
  #ready = [];
  /** @type {bigint | null} The highest block that has not been read. */
  #top = null;
  /** @type {Uint8Array | null} Its hash, if a proven block has named it. */
  #topHash = null;

  /**
   * @param {Core} core
   * @param {BytesLike} key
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
    this.#key = keyBytes(key);
    this.#maxBlocks = maxBlocks;
    this.#downTo = asU64(downTo, "downTo") || 1n;
    this.#loops = new Loops(signal, core.closed);
  }

  /** The search has found every write in this block and above. Null until it has begun. */
  get completeFrom() {
    return this.#top === null ? null : this.#top + 1n;
  }

  [Symbol.asyncIterator]() {
    this.ended = null;
    return this.#loops.run(this.#ready, (signal) => this.#search(signal));
  }

  /** @param {AbortSignal} signal */
  async *#search(signal) {
    const top = (this.#top ??= await this.#begin(signal));
    const count = Math.min(Number(top - this.#downTo) + 1, this.#maxBlocks);
    try {
      for await (const block of backwards(this.#core, top, this.#topHash, count, signal)) {
        const { header } = block;
        this.#top = header.height - 1n;
        this.#topHash = header.parent.slice();
        yield this.#walk.writes(header, stepsOf(block, this.#key)).filter((write) => this.#isWanted(write));
      }
      this.ended = this.#top < 1n ? "complete" : this.#top < this.#downTo ? "downTo" : "maxBlocks";
    } catch (error) {
      if (!(error instanceof RemovedError)) throw error;
      const named = await agreedPredecessor(this.#core, signal);
      this.predecessor = named && this.#top <= named.openingHeight ? named : null;
      this.ended = this.predecessor ? "reopened" : "pruned";
    }
  }

  /** @param {AbortSignal} signal */
  async #begin(signal) {
    const { height, timeMs, leaf, unproven } = await newestLeaf(this.#core, kvKey(this.#key), signal);
    this.unproven = unproven;
    const stored = decodeValue(leaf, timeMs);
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

/**
 * Yields `count` proven blocks, from `top` down. A block without a certificate is proven by the block above it.
 * @param {Core} core
 * @param {bigint} top
 * @param {Uint8Array | null} topHash
 * @param {number} count
 * @param {AbortSignal} signal
 */
async function* backwards(core, top, topHash, count, signal) {
  /** @type {Promise<Block>[]} */
  const asked = [];
  let provenHash = async () => topHash ?? (await provenHeader(core, top, signal)).header.hash;
  for (let next = 0; next < count || asked.length > 0;) {
    for (; next < count && asked.length < callsAtOnce(core); next++) {
      const reading = provenBlock(core, top - BigInt(next), provenHash, signal);
      // Its error is thrown in its turn, unless the loop ends before.
      reading.catch(() => {});
      asked.push(reading);
      provenHash = async () => (await reading).header.parent;
    }
    yield await asked.splice(0, 1)[0];
  }
}

/**
 * @param {Core} core
 * @param {bigint} height
 * @param {() => Promise<Uint8Array>} provenHash
 * @param {AbortSignal} signal
 */
function provenBlock(core, height, provenHash, signal) {
  /** @param {import("../ledger/gateway.js").Gateway} gateway @param {AbortSignal} signal */
  const ask = async (gateway, signal) => {
    const answer = await gateway.call("GetBlock", { height }, signal);
    const block = await core.judge(gateway, "GetBlock", answer, () =>
      checkedBlock(core, gateway, answer, height, signal),
    );
    if (block.signers.length > 0) return block;
    const hash = await provenHash();
    await core.judge(gateway, "GetBlock", answer, () => checkHash(block, hash));
    return block;
  };
  return core.within(
    { signal, timeoutMs: DOWNLOAD_LIMIT_MS },
    (signal) => core.firstValid(ask, signal),
    core.timeoutMs,
  );
}
