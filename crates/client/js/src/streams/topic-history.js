// Lists who appended to a topic, newest first.

import { ClientError, ON_ITS_WAY, QuorateError, ReadDeniedError, RemovedError } from "../errors.js";
import { asU64 } from "../format/bytes.js";
import { decodeTopic, topicKey } from "../format/leaves.js";
import { topicBytes } from "../format/operations.js";
import { conclusion, saysRemoved } from "../ledger/failures.js";
import { Appends } from "./appends.js";
import { newestLeaf } from "./history.js";
import { Loops } from "./loop.js";
import { Pace } from "./pace.js";
import { DOWNLOAD_LIMIT_MS, signedEntries } from "./past.js";
import { agreedPredecessor } from "./predecessor.js";

/** @import { BytesLike } from "../format/bytes.js" */
/** @import { Core } from "../ledger/core.js" */
/** @import { Gateway } from "../ledger/gateway.js" */

const PAGE = 32n;

/**
 * An entry of a topic.
 * @typedef {object} PastEntry
 * @property {"append"} how
 * @property {bigint} place The index of the entry in its topic.
 * @property {Uint8Array} value
 * @property {bigint} height
 * @property {number} index The position of the transaction in its block.
 * @property {bigint} timeMs
 * @property {Uint8Array} sender
 * @property {Uint8Array} txid
 */

/** Read it with `for await`. A new loop goes on where the last one ended or failed. */
export class TopicHistory {
  /**
   * Why the last loop ended: it has reached the first entry; the gateways have pruned the block of the next one; or
   * that entry is from before the ledger was reopened. Null during a loop, and after `break` or an error.
   * @type {"complete" | "pruned" | "reopened" | null}
   */
  ended = null;
  /** @type {import("../wire/messages.js").Predecessor | null} After `reopened`: the ledger with the older blocks. */
  predecessor = null;
  /** @type {string[]} Has `completeness` if no quorum answered, so that the newest writes may be missing. */
  unproven = [];
  /** @type {bigint | null} The index of the oldest entry that the client has read. Null until it has begun. */
  #top = null;
  #core;
  #topic;
  #before;
  #loops;
  #appends;
  #pace;
  #height = 0n;
  /** This ends once the members have failed, since each failure takes time. */
  #asksMembers = true;
  /** Whether a gateway says that the page begins with an entry from before a reopening. */
  #isInherited = false;
  /** @type {PastEntry[]} */
  #ready = [];

  /**
   * @param {Core} core
   * @param {BytesLike} topic
   * @param {{before?: bigint | number, signal?: AbortSignal}} options
   */
  constructor(core, topic, { before, signal }) {
    this.#core = core;
    this.#pace = new Pace(core);
    this.#appends = new Appends(core, this.#pace);
    this.#topic = topicBytes(topic);
    this.#before = before === undefined ? null : asU64(before, "before");
    this.#loops = new Loops(signal, core.closed);
  }

  /** The index of the oldest entry that the client has read. Null until it has begun. */
  get completeFrom() {
    return this.#top;
  }

  [Symbol.asyncIterator]() {
    this.ended = null;
    return this.#loops.run(this.#ready, (signal) => this.#search(signal));
  }

  /** @param {AbortSignal} signal */
  async *#search(signal) {
    this.#top ??= await this.#begin(signal);
    for (let page = PAGE; this.#top > 0n;) {
      const count = this.#top < page ? this.#top : page;
      try {
        const found = await this.#read(this.#top - count, Number(count), signal);
        this.#top -= count;
        yield found.reverse();
      } catch (error) {
        signal.throwIfAborted();
        // Gateways that have pruned the page's first entry may still have its newer half.
        if (count > 1n && error instanceof PartlyRemovedError) page = count / 2n;
        else if (!(error instanceof PartlyRemovedError)) throw error;
        else if (!(error.cause instanceof RemovedError)) throw error.cause;
        else {
          this.predecessor = this.#isInherited ? await agreedPredecessor(this.#core, signal) : null;
          return void (this.ended = this.predecessor ? "reopened" : "pruned");
        }
      }
    }
    this.ended = "complete";
  }

  /** @param {AbortSignal} signal */
  async #begin(signal) {
    const { height, leaf, unproven } = await newestLeaf(this.#core, topicKey(this.#topic), signal);
    const { length } = decodeTopic(leaf);
    this.#height = height;
    this.unproven = unproven;
    return this.#before !== null && this.#before < length ? this.#before : length;
  }

  /**
   * Receipts prove the entries if too few members can sign them.
   * @param {bigint} from @param {number} count @param {AbortSignal} signal
   */
  async #read(from, count, signal) {
    try {
      if (this.#asksMembers) return await this.#signed(from, count, false, signal);
    } catch (error) {
      if (!(error instanceof QuorateError)) throw error;
    }
    this.#asksMembers = false;
    return this.#proven(from, count, signal).catch((error) => {
      if (!(error instanceof ReadDeniedError)) throw error;
      this.#asksMembers = true;
      return this.#signed(from, count, true, signal);
    });
  }

  /** @param {bigint} from @param {number} count @param {boolean} retries @param {AbortSignal} signal */
  async #signed(from, count, retries, signal) {
    /** @type {PastEntry[]} */
    const found = [];
    this.#isInherited = false;
    while (found.length < count) {
      const span = {
        topic: this.#topic,
        from: from + BigInt(found.length),
        end: from + BigInt(count),
        height: this.#height,
      };
      const read = this.#core.within({ signal }, (signal) => signedEntries(this.#core, span, retries, signal));
      const rows = await read.catch((cause) =>
        Promise.reject(cause instanceof RemovedError ? partlyRemoved(cause) : cause),
      );
      this.#isInherited = rows[0].timeMs === 0n;
      if (this.#isInherited) throw partlyRemoved(new RemovedError("the entry is from before a reopening"));
      for (const { how, place, value, height, index, timeMs, sender, txid } of rows) {
        found.push({ how, place, value, height, index, timeMs, sender, txid });
      }
    }
    return found;
  }

  /** @param {bigint} from @param {number} count @param {AbortSignal} signal */
  async #proven(from, count, signal) {
    const core = this.#core;
    let isLacking = false;
    this.#isInherited = false;
    /** @param {Gateway} gateway @param {AbortSignal} signal */
    const ask = (gateway, signal) =>
      this.#entries(gateway, from, count, signal).catch((error) => {
        isLacking ||= saysRemoved(error);
        this.#isInherited ||= saysRemoved(error) && this.#appends.saysUnprovable(error);
        throw error;
      });
    try {
      const options = { signal, timeoutMs: DOWNLOAD_LIMIT_MS };
      const result = await core.within(options, (signal) => this.#pace.step(ask, signal), core.timeoutMs);
      if ("found" in result) return result.found;
      throw conclusion(result.failures, core.gateways.length, core.faults);
    } catch (cause) {
      const isAwaited = cause instanceof ClientError && cause.code === ON_ITS_WAY;
      throw isLacking && !isAwaited ? partlyRemoved(cause) : cause;
    }
  }

  /**
   * The entries from `from` on, which one gateway must both name and prove.
   * @param {Gateway} gateway
   * @param {bigint} from
   * @param {number} count
   * @param {AbortSignal} signal
   */
  async #entries(gateway, from, count, signal) {
    const span = { topic: this.#topic, end: from + BigInt(count), height: this.#height };
    /** @type {PastEntry[]} */
    const found = [];
    while (found.length < count) {
      const run = await this.#appends.read(gateway, { ...span, from: from + BigInt(found.length) }, signal);
      for (const { place, value, by } of run) found.push({ how: "append", place, value, ...by });
    }
    return found;
  }
}

/** No gateway sends a page, and at least one says that it lacks the page's first entry. */
class PartlyRemovedError extends ClientError {}

const partlyRemoved = (/** @type {unknown} */ cause) => new PartlyRemovedError("a gateway lacks the entry", { cause });
