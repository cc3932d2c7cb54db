// Reads the rows of past blocks and the entries of topics from the members, and finds a block by its time.

import { ProofError, QuorateError, ReadDeniedError } from "../errors.js";
import { decodeRow, selects, userName } from "../format/changes.js";
import { rowsOf } from "../format/page.js";
import { checkedBlock, provenHeader } from "../ledger/blocks.js";
import { MAX_ITEMS } from "../ledger/lists.js";
import { Pages, asLevel } from "../ledger/pages.js";
import { rowsOfBlock } from "./effects.js";
import { checkHash } from "./feed.js";

/** @import { Selector } from "../format/changes.js" */
/** @import { Block } from "../ledger/blocks.js" */
/** @import { Core } from "../ledger/core.js" */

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
 * The first of the entries from `from` to before `end`, at least one. The topic has them after the block at `height`.
 * @param {Core} core @param {{ topic: Uint8Array, from: bigint, end: bigint, height: bigint }} span
 * @param {boolean} retries @param {AbortSignal} signal
 */
export async function signedEntries(core, { topic, from, end, height }, retries, signal) {
  const question = { topic, from, limit: Math.min(Number(end - from), MAX_ITEMS) };
  const pages = new Pages(core, [question], asLevel({ since: height }), { retries });
  const page = await pages.next(signal);
  return pages.decode(page, () => {
    const found = (page ? rowsOf(page).map(decodeRow) : []).flatMap((row) => (row.how === "append" ? [row] : []));
    // Otherwise a faulty primary of a pair could keep the caller's loop going.
    if (found.length === 0) throw new ProofError("it sends no entry");
    return found;
  });
}

/**
 * Reads rows from the members. If too few of them can sign, as when only one keeps the old blocks, whole blocks prove
 * the same rows to a client that may read them.
 */
export class PastRows {
  #core;
  #selector;
  /** This ends once the members have failed, since each failure takes time. */
  #asksMembers = true;

  /** @param {Core} core @param {Selector} selector */
  constructor(core, selector) {
    this.#core = core;
    this.#selector = selector;
  }

  /** The rows of the blocks `from` to `to`, oldest first. @param {bigint} from @param {bigint} to @param {AbortSignal} signal */
  async read(from, to, signal) {
    if (userName(this.#selector.key).app !== "kv") return this.#signed(from, to, true, signal);
    try {
      if (this.#asksMembers) return await this.#signed(from, to, false, signal);
    } catch (error) {
      if (!(error instanceof QuorateError)) throw error;
    }
    try {
      this.#asksMembers = false;
      const found = [];
      for await (const block of backwards(this.#core, to, Number(to - from) + 1, signal)) {
        found.push(rowsOfBlock(block).filter((row) => selects(this.#selector, row)));
      }
      return found.reverse().flat();
    } catch (error) {
      if (!(error instanceof ReadDeniedError)) throw error;
      this.#asksMembers = true;
      return this.#signed(from, to, true, signal);
    }
  }

  /** @param {bigint} from @param {bigint} to @param {boolean} retries @param {AbortSignal} signal */
  #signed(from, to, retries, signal) {
    const question = { selectors: [this.#selector], from, skip: 0, to };
    const pages = new Pages(this.#core, [question], asLevel({ since: to }), { retries });
    return this.#core.within({ signal }, async (signal) => {
      /** @type {import("../format/page.js").Page[]} */
      const found = [];
      for (let page; (page = await pages.next(signal));) found.push(page);
      return pages.decode(found, () => found.flatMap(rowsOf).map(decodeRow));
    });
  }
}

/**
 * The header of the first block from `low` to `high` that is at least as late as `timeMs`, if there is one.
 * @param {Core} core @param {bigint} timeMs @param {bigint} low @param {bigint} high @param {AbortSignal} signal
 */
export async function firstBlockAt(core, timeMs, low, high, signal) {
  let found = null;
  for (let tried = high; low <= high; tried = (low + high) / 2n) {
    const { header } = await core.within({ signal }, (signal) => provenHeader(core, tried, signal));
    if (header.timeMs >= timeMs) [found, high] = [header, tried - 1n];
    else low = tried + 1n;
  }
  return found;
}

/**
 * Yields `count` proven blocks, from `top` down. A block without a certificate is proven by the block above it.
 * @param {Core} core
 * @param {bigint} top
 * @param {number} count
 * @param {AbortSignal} signal
 */
async function* backwards(core, top, count, signal) {
  /** @type {Promise<Block>[]} */
  const asked = [];
  let provenHash = async () => (await provenHeader(core, top, signal)).header.hash;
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
