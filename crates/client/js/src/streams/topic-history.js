// Lists who appended to a topic, newest first. Nodes know which transaction appended each entry, so the client asks
// for the receipts of those transactions.

import { ClientError, ProofError, RemovedError } from "../errors.js";
import { asU64, equal, hex } from "../format/bytes.js";
import { decodeTopic, topicKey } from "../format/leaves.js";
import { topicBytes } from "../format/operations.js";
import { hasStatus } from "../ledger/failures.js";
import { LIST_HEDGE_MS, caughtUp } from "../ledger/lists.js";
import { provenOutcome } from "../ledger/receipts.js";
import { askLocal } from "../ledger/state.js";
import { committedOperations } from "./effects.js";
import { DOWNLOAD_LIMIT_MS, callsAtOnce, newestLeaf } from "./history.js";
import { Loops } from "./loop.js";
import { agreedPredecessor } from "./predecessor.js";

/** @import { BytesLike } from "../format/bytes.js" */
/** @import { Core } from "../ledger/core.js" */
/** @import { Gateway } from "../ledger/gateway.js" */

const PAGE = 32n;
// How long a gateway may take to find the certificate of an old block.
const RECEIPT_WAIT_MS = 2_000;

/**
 * An entry of a topic, proven by a receipt.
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
  /** @type {bigint | null} The index of the oldest entry that the client has read. Null until it has begun. */
  #top = null;
  #core;
  #topic;
  #before;
  #loops;
  #height = 0n;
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
    const { height, leaf } = await newestLeaf(this.#core, topicKey(this.#topic), signal);
    const { length } = decodeTopic(leaf);
    this.#height = height;
    return this.#before !== null && this.#before < length ? this.#before : length;
  }

  /**
   * @param {bigint} from
   * @param {number} count
   * @param {AbortSignal} signal
   */
  async #read(from, count, signal) {
    const core = this.#core;
    let isLacking = false;
    this.#isInherited = false;
    /** @param {Gateway} gateway @param {AbortSignal} signal */
    const ask = (gateway, signal) =>
      this.#entries(gateway, from, count, signal).catch((error) => {
        if (!hasStatus(error, "NOT_FOUND")) throw error;
        // The entry exists, so the gateway has pruned its block or has joined after it.
        isLacking = true;
        throw gateway.error("OUT_OF_RANGE", error.why);
      });
    try {
      const options = { signal, timeoutMs: DOWNLOAD_LIMIT_MS };
      return await core.within(options, (signal) => core.firstValid(ask, signal, { hedgeMs: LIST_HEDGE_MS }));
    } catch (cause) {
      throw isLacking ? new PartlyRemovedError("a gateway lacks the entry", { cause }) : cause;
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
    const core = this.#core;
    /** @type {PastEntry[]} */
    const found = [];
    while (found.length < count) {
      const [first, limit] = [from + BigInt(found.length), count - found.length];
      const query = { topicRead: { topic: this.#topic, from: first, limit } };
      const read = () => askLocal(core, gateway, query, signal, (page) => page);
      const page = await caughtUp(gateway, this.#height, signal, read);
      const listed = page.topicEntries.slice(0, limit);
      if (listed.length === 0) throw gateway.error("NOT_FOUND", `it lacks entry ${first}`);
      if (found.length === 0) await this.#checkOwn(gateway, first, listed[0].height, signal);
      const txids = [...new Map(listed.map(({ txid }) => [hex(txid), txid])).values()];
      /** @type {PastEntry[]} */
      const proven = [];
      while (txids.length > 0) {
        const asked = txids.splice(0, callsAtOnce(core)).map((txid) => this.#appendedBy(gateway, txid, signal));
        proven.push(...(await Promise.all(asked)).flat());
      }
      await core.judge(gateway, "ReadLocal", page, () => {
        for (let place = first; place < first + BigInt(listed.length); place++) {
          const entry = proven.find((one) => one.place === place);
          if (!entry) throw new ProofError(`the transaction that it names did not append entry ${place}`, "inclusion");
          found.push(entry);
        }
      });
    }
    return found;
  }

  /**
   * An entry from before a reopening has no receipt, so a gateway that sends one counts as lacking it.
   * @param {Gateway} gateway
   * @param {bigint} place
   * @param {bigint} height
   * @param {AbortSignal} signal
   */
  async #checkOwn(gateway, place, height, signal) {
    const { predecessor } = await gateway.call("GetStatus", {}, signal);
    if (!predecessor || height > predecessor.endHeight) return;
    this.#isInherited = true;
    throw gateway.error("NOT_FOUND", `entry ${place} was appended before the ledger was reopened`);
  }

  /**
   * @param {Gateway} gateway
   * @param {Uint8Array} txid
   * @param {AbortSignal} signal
   * @returns {Promise<PastEntry[]>}
   */
  async #appendedBy(gateway, txid, signal) {
    const request = { txid, waitMs: RECEIPT_WAIT_MS };
    const outcome = await this.#core.ask(gateway, "GetOutcome", request, signal, ({ receipt }) => {
      if (!receipt) throw gateway.error("UNKNOWN", `it has no receipt for transaction ${hex(txid.subarray(0, 32))}`);
      return provenOutcome(this.#core, gateway, receipt, signal, txid);
    });
    const { height, index, timeMs, result, signed } = outcome;
    const by = { height, index, timeMs, sender: signed.transaction.sender.slice(), txid: outcome.txid };
    return committedOperations({ transaction: signed.transaction, result }).flatMap(({ operation, output }) =>
      operation.kind === "append" && output.kind === "appended" && equal(operation.topic, this.#topic)
        ? [{ how: /** @type {const} */ ("append"), place: output.index, value: operation.entry.slice(), ...by }]
        : [],
    );
  }
}

/** No gateway sends a page, and at least one says that it lacks the page's first entry. */
class PartlyRemovedError extends ClientError {}
