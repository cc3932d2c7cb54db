// Turns what blocks did to one key into its past writes.

import { equal } from "../format/bytes.js";
import { committedOperations, keyEffects } from "./effects.js";

/** @import { Block } from "../ledger/blocks.js" */
/** @import { KeyWrite } from "./effects.js" */

/**
 * One write of a key, proven by a certified block. When a key expires, the ledger removes it without a transaction.
 * `index` is then null, and `sender` and `txid` are those of the transaction that set the expiry time.
 * @typedef {object} PastWrite
 * @property {KeyWrite["how"] | "expire"} how
 * @property {Uint8Array | null} value Null if the key was deleted or has expired.
 * @property {bigint} height
 * @property {number | null} index The position of the transaction in its block.
 * @property {bigint} timeMs
 * @property {Uint8Array} sender The public key that signed the transaction.
 * @property {Uint8Array} txid
 * @property {boolean} created Whether the key was absent before this transaction. Any older writes belong to a key of
 *   the same name that was deleted or has expired. The search for them may read back to block 1.
 */

/**
 * The net effect of one transaction on a key: its last write, and the time to live that it set after that write.
 * @typedef {Pick<PastWrite, "txid" | "sender" | "created"> & {index: number, write?: KeyWrite, lastsMs?: bigint}} Step
 */

/**
 * @param {Block} block
 * @param {Uint8Array} key
 */
export function stepsOf(block, key) {
  return block.transactions.flatMap((executed, index) => {
    const own = committedOperations(executed).filter((one) => keyEffects([one]).some((did) => equal(did.key, key)));
    if (own.length === 0) return [];
    const { output } = own[0];
    const created = output.kind === "done" && !output.existed;
    // Copies, since a view would keep the whole block in memory.
    /** @type {Step} */
    const step = { index, txid: executed.txid, sender: executed.transaction.sender.slice(), created };
    for (const effect of keyEffects(own)) {
      if (effect.how === "expire") step.lastsMs = effect.lastsMs;
      else [step.write, step.lastsMs] = [{ ...effect, key, value: effect.value?.slice() ?? null }, undefined];
    }
    return [step];
  });
}

/** Takes consecutive blocks, from the newest to the oldest. */
export class Walk {
  /**
   * The times of the blocks so far, newest first, back to the block of the last write that was found. That write
   * replaced the previous value, which therefore cannot have expired later.
   * @type {number[]}
   */
  #times = [];
  // Several transactions may set an expiry time for one value. Only the newest counts.
  #isDecided = false;

  /**
   * The writes of a block, newest first. If the block set an expiry time that has passed, the expiry is among them.
   * @param {{height: bigint, timeMs: bigint}} header
   * @param {Step[]} steps
   */
  writes({ height, timeMs }, steps) {
    this.#times.push(Number(timeMs));
    /** @type {PastWrite[]} */
    const found = [];
    for (const { index, txid, sender, write, lastsMs, created } of [...steps].reverse()) {
      if (lastsMs !== undefined && !this.#isDecided) {
        this.#isDecided = true;
        const at = this.#times.findLastIndex((time) => time >= timeMs + lastsMs);
        if (at >= 0) {
          const later = { height: height + BigInt(this.#times.length - 1 - at), timeMs: BigInt(this.#times[at]) };
          found.push({ how: "expire", value: null, ...later, index: null, sender, txid, created: false });
        }
      }
      if (write !== undefined) {
        found.push({ how: write.how, value: write.value, height, index, timeMs, sender, txid, created });
        this.#times = [Number(timeMs)];
        this.#isDecided = false;
      }
    }
    return found;
  }
}
