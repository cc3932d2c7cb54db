// Follows the ledger block by block, and works out the changes of keys, including their expiries.
//
// No block records an expiry. A stream works it out from the key's expiry time, which the state shows only until the
// key is gone. If the gateways cannot rule out that a key has gone since the stream's first block, only the earlier
// blocks can tell which keys were alive then.

import { hex, startsWith } from "../format/bytes.js";
import { Scope } from "../wire/waiting.js";
import { lastWrites } from "./effects.js";
import { Expiries } from "./expiries.js";
import { LOOK_BACK, expiryTimes } from "./expiring.js";
import { BlocksError } from "./feeds.js";
import { sharedBlocks } from "./shared.js";

/** @import { Block } from "../ledger/blocks.js" */
/** @import { Core } from "../ledger/core.js" */
/** @import { ExpiryTimes, Report } from "./expiring.js" */
/** @import { DecodedBlock } from "./shared.js" */
/** @typedef {DecodedBlock & { changes: Change[] }} Followed */

// The blocks before a stream's first may take half of the client's timeout, but at least this long.
const MIN_LOOK_BACK_MS = 5_000;
// If those blocks take too long or are gone, the stream skips all but this fraction of the rest.
const SHRINKAGE = 16n;

/**
 * A change of a key. If a transaction changes a key several times, only the last change counts.
 * @typedef {object} Change
 * @property {Uint8Array} key
 * @property {Uint8Array | null} value Null if the key was deleted or has expired.
 * @property {boolean} expired
 * @property {bigint} height
 * @property {bigint} timeMs
 * @property {Uint8Array | null} txid The transaction that made the change; null for an expiry.
 * @property {number | null} index The position of that transaction in its block.
 * @property {string[]} [unproven] `*` for an expiry whose time is the word of fewer than f + 1 gateways.
 */

/**
 * @typedef {{topic: Uint8Array, place: bigint, entry: Uint8Array, txid: Uint8Array}} AppendedEntry
 * @typedef {Block & {changes: Change[], appended: AppendedEntry[]}} FollowedBlock A proven block with its effects.
 *   `changes` begins with the keys that expired since the previous block. `signers` is empty if the certificate of a
 *   later block proves this one.
 */

export class Follower {
  #core;
  #prefix;
  #lookBack;
  #expiries;
  /** @type {Set<string>} The keys, in hex, whose expiry time is hearsay. */
  #hearsay = new Set();
  /** @type {ExpiryTimes} */
  #times = { claims: [], base: 0n, timeMs: 0n };
  // The first block for the caller, the first that the stream has read, and the next to read.
  #start = 1n;
  #first = 1n;
  #next = 1n;

  /**
   * @param {Core} core
   * @param {Uint8Array} prefix
   * @param {bigint | null} lookBack
   */
  constructor(core, prefix, lookBack) {
    this.#core = core;
    this.#prefix = prefix;
    this.#lookBack = lookBack;
    this.#expiries = new Expiries(prefix);
  }

  get mayMissExpiries() {
    return this.#first > (this.#times.base ?? 0n) + 1n;
  }

  /**
   * Learns the expiry times of the keys that were set before the block at `start`.
   * @param {bigint} start
   * @param {Report[]} early
   * @param {AbortSignal} signal
   */
  async begin(start, early, signal) {
    if (start <= 1n) return;
    this.#start = start;
    this.#times = await expiryTimes(this.#core, this.#prefix, start, early, signal);
    // The time of the block before `start` tells which keys had already expired, so the stream reads at least that.
    const earliest = start - ((this.#lookBack ?? LOOK_BACK) || 1n);
    this.#restart(this.#times.base !== null ? this.#times.base + 1n : earliest > 1n ? earliest : 1n);
    while (this.#next < start) await this.#readEarlier(signal);
    this.#times = { ...this.#times, claims: [] };
  }

  /**
   * Forgets what earlier blocks have shown, since the skipped ones may have changed it.
   * @param {bigint} first
   */
  #restart(first) {
    this.#first = this.#next = first;
    this.#expiries = new Expiries(this.#prefix);
    const afterMs = first === this.#start ? this.#times.timeMs : 0n;
    this.#hearsay.clear();
    for (const { key, written, expiresMs, isHearsay } of this.#times.claims) {
      if (written >= first || expiresMs <= afterMs) continue;
      this.#expiries.add(key, expiresMs);
      if (isHearsay) this.#hearsay.add(hex(key));
    }
  }

  /**
   * Follows the blocks before the start, or skips some if they are pruned or take too long.
   * @param {AbortSignal} signal
   */
  async #readEarlier(signal) {
    const mayHurry = this.#lookBack === null && this.#times.base === null;
    const end = performance.now() + (mayHurry ? Math.max(this.#core.timeoutMs / 2, MIN_LOOK_BACK_MS) : Infinity);
    const scope = new Scope(signal);
    let firstKept = null;
    try {
      for await (const { block } of this.blocks(scope.signal)) {
        if (block.header.height + 1n === this.#start) return;
        if (performance.now() > end) break;
      }
    } catch (error) {
      if (!(error instanceof BlocksError) || error.removedBy === 0 || (error.firstKept ?? 0n) > this.#start)
        throw error;
      if (error.isRemoved) firstKept = error.firstKept;
    } finally {
      scope.end();
    }
    this.#restart(firstKept ?? this.#start - (this.#start - this.#next) / SHRINKAGE);
  }

  /**
   * The blocks after the last one that any call has yielded. Each comes with its changes under the prefix.
   * @param {AbortSignal} signal
   */
  async *blocks(signal) {
    for await (const decoded of sharedBlocks(this.#core, this.#next, signal)) {
      this.#next++;
      yield { ...decoded, changes: this.#changes(decoded) };
    }
  }

  /**
   * @param {DecodedBlock} decoded
   * @returns {Change[]}
   */
  #changes({ block, executed }) {
    const { height, timeMs } = block.header;
    const own = executed.map(({ effects }) => effects.filter((effect) => startsWith(effect.key, this.#prefix)));
    const expired = this.#expiries.follow(timeMs, own.flat()).map((key) => {
      const doubt = this.#hearsay.delete(hex(key)) && { unproven: ["*"] };
      return { key, value: null, expired: true, height, timeMs, txid: null, index: null, ...doubt };
    });
    if (this.#hearsay.size > 0) for (const { key } of own.flat()) this.#hearsay.delete(hex(key));
    const written = executed.flatMap(({ txid }, index) =>
      lastWrites(own[index]).map(({ key, value }) => ({ key, value, expired: false, height, timeMs, txid, index })),
    );
    return [...expired, ...written];
  }
}

/**
 * A block for one stream, whose program may reorder its lists without disturbing another.
 * @param {Followed} followed
 * @returns {FollowedBlock}
 */
export function wholeBlock({ block: { header, signers, transactions }, executed, changes }) {
  const appended = executed.flatMap(({ txid, committed }) =>
    committed.flatMap(({ operation, output }) =>
      operation.kind === "append" && output.kind === "appended"
        ? [{ topic: operation.topic.slice(), place: output.index, entry: operation.entry.slice(), txid }]
        : [],
    ),
  );
  return { header, signers: [...signers], transactions: transactions.map((one) => ({ ...one })), changes, appended };
}
