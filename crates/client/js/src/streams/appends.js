// A run of a topic's entries from one gateway. Its page only says which transactions to ask for. Their receipts or
// blocks prove each entry with its index and its author.

import { ProofError } from "../errors.js";
import { equal } from "../format/bytes.js";
import { askBlock } from "../ledger/blocks.js";
import { hasStatus, isFailure, saysReadDenied, saysRemoved } from "../ledger/failures.js";
import { MAX_ITEMS, caughtUp } from "../ledger/lists.js";
import { provenReceipt } from "../ledger/receipts.js";
import { askLocal } from "../ledger/state.js";
import { Scope, progress } from "../wire/waiting.js";
import { committedOperations } from "./effects.js";
import { callsAtOnce } from "./past.js";

/** @import { Header } from "../format/header.js" */
/** @import { Core } from "../ledger/core.js" */
/** @import { Gateway } from "../ledger/gateway.js" */
/** @import { ReadLocalResponse, TopicEntry } from "../wire/messages.js" */
/**
 * @typedef {{ topic: Uint8Array, from: bigint, end: bigint, height: bigint }} Span The entries from `from` to before
 *   `end`, which the state after the block `height` proves to exist.
 * @typedef {{ height: bigint, index: number, timeMs: bigint, sender: Uint8Array, txid: Uint8Array }} Author
 * @typedef {{ place: bigint, value: Uint8Array, by: Author }} Append
 * @typedef {{ txid: Uint8Array | null, height: bigint, last: bigint }} Source A transaction, or without `txid` a whole
 *   block, that is said to have the entries up to `last`.
 */

// With this many of a page's transactions, a block is cheaper than their receipts.
const BLOCK_FROM = 16;
// A run ends after this many proofs, or with the proof that takes it beyond this size.
const MAX_PROOFS = 64;
export const RUN_BYTES = 3 << 20;

/**
 * A page with the first entries of a span, at least one, on the gateway's word.
 * @param {Core} core @param {Gateway} gateway @param {Span} span @param {AbortSignal} signal
 */
export async function listedPage(core, gateway, { topic, from, end, height }, signal, most = MAX_ITEMS) {
  const limit = Math.min(Number(end - from), most);
  /** @param {ReadLocalResponse} page */
  function check(page) {
    const listed = page.topicEntries;
    if (listed.length > limit || listed.some(({ index }, at) => index !== from + BigInt(at))) {
      throw new ProofError("it sends other entries than requested");
    }
    if (listed.some((one) => one.txid.length !== 32 || one.height === 0n || one.height > height)) {
      throw new ProofError("it names a transaction that cannot have appended the entry");
    }
    // A node lists an entry a moment after it has executed the block.
    return { page, height: listed.length > 0 ? height : page.height < height ? page.height : height - 1n };
  }
  const read = () => askLocal(core, gateway, { topicRead: { topic, from, limit } }, signal, check);
  const { page } = await caughtUp(gateway, height, signal, read).catch((error) => {
    // The entry exists, so the gateway has pruned its block or has given it up.
    throw hasStatus(error, "NOT_FOUND") ? Object.assign(error, { reason: "ENTRY_PRUNED" }) : error;
  });
  return page;
}

/** Reads runs of one topic, and fits its requests to how the topic was written. */
export class Appends {
  #core;
  #pace;
  #limit = MAX_ITEMS;
  /** @type {Set<Gateway>} Those that refuse blocks to the key, which may still read receipts. */
  #withoutBlocks = new Set();
  /** @type {WeakSet<Error>} */
  #unprovable = new WeakSet();

  /** @param {Core} core @param {import("./pace.js").Pace} pace */
  constructor(core, pace) {
    this.#core = core;
    this.#pace = pace;
  }

  /**
   * Whether a failure of `read` says that the gateway has the first entry, but no proof for this client: the key may
   * not read one, or the entry is from before a reopening.
   * @param {Error} failure
   */
  saysUnprovable(failure) {
    return this.#unprovable.has(failure);
  }

  /**
   * The first entries of a span, at least one.
   * @param {Gateway} gateway @param {Span} span @param {AbortSignal} signal
   * @returns {Promise<Append[]>}
   */
  async read(gateway, span, signal) {
    const page = await listedPage(this.#core, gateway, span, signal, this.#limit);
    progress(signal);
    const sources = sourcesOf(page.topicEntries, !this.#withoutBlocks.has(gateway)).slice(0, MAX_PROOFS);
    /** @type {Append[]} */
    const found = [];
    let [next, bytes] = [span.from, 0];
    try {
      for await (const { last, appends } of proofs(this.#core, gateway, span.topic, sources, signal)) {
        for (const append of appends) {
          if (append.place !== next || next === span.end) continue;
          found.push(append);
          this.#pace.note(append.value);
          next++;
          bytes += append.value.length;
        }
        await this.#core.judge(gateway, "ReadLocal", page, () => {
          if (next <= last)
            throw new ProofError(`the transaction that it names did not append entry ${next}`, "inclusion");
        });
        progress(signal);
        if (bytes >= RUN_BYTES || found.length >= page.topicEntries.length) break;
      }
    } catch (error) {
      if (!isFailure(error)) throw error;
      if (found.length > 0) return found;
      if (saysReadDenied(error) && sources[0].txid === null) {
        this.#withoutBlocks.add(gateway);
        return this.read(gateway, span, signal);
      }
      if (saysReadDenied(error) || saysRemoved(error)) this.#unprovable.add(error);
      throw error;
    }
    // If one receipt holds about a page, listing all its entries would only double the bytes.
    const each = Math.ceil(found.length / sources.length);
    this.#limit = each > MAX_ITEMS / 2 && sources[0].txid ? 1 : Math.min(each * MAX_PROOFS, MAX_ITEMS);
    return found;
  }
}

/**
 * @param {TopicEntry[]} listed
 * @param {boolean} mayReadBlocks
 * @returns {Source[]}
 */
function sourcesOf(listed, mayReadBlocks) {
  /** @type {Source[][]} */
  const blocks = [];
  for (const [at, { txid, height, index }] of listed.entries()) {
    if (listed[at + 1] && equal(listed[at + 1].txid, txid)) continue;
    if (blocks.at(-1)?.[0].height !== height) blocks.push([]);
    blocks[blocks.length - 1].push({ txid, height, last: index });
  }
  return blocks.flatMap((all) =>
    mayReadBlocks && all.length >= BLOCK_FROM ? { ...all[all.length - 1], txid: null } : all,
  );
}

/**
 * What each source has appended to the topic, in order. Several proofs are on their way at once.
 * @param {Core} core @param {Gateway} gateway @param {Uint8Array} topic @param {Source[]} sources
 * @param {AbortSignal} outer
 */
async function* proofs(core, gateway, topic, sources, outer) {
  const scope = new Scope(outer);
  const { signal } = scope;
  /** @type {{ height: bigint, appends: Promise<Append[]> } | undefined} Its transactions may all lack a receipt. */
  let lastBlock;
  /** @param {bigint} height */
  async function ofBlock(height) {
    const { header, transactions } = await askBlock(core, gateway, height, signal);
    return transactions.flatMap((one, index) => appendsOf(topic, header, index, one));
  }
  /** @param {Uint8Array} txid */
  const ofReceipt = (txid) =>
    core.ask(gateway, "GetOutcome", { txid }, signal, async (answer) => {
      if (!answer.receipt) return null;
      const { proven } = await provenReceipt(core, gateway, answer.receipt, signal);
      return appendsOf(topic, proven.header, proven.index, proven);
    });
  /** @param {Source} source */
  async function prove({ txid, height, last }) {
    const appends = txid && (await ofReceipt(txid));
    if (appends) return { last, appends };
    if (lastBlock?.height !== height) lastBlock = { height, appends: ofBlock(height) };
    return { last, appends: await lastBlock.appends };
  }
  try {
    const asked = [];
    for (const source of sources) {
      const proving = prove(source);
      // Its error is thrown in its turn, unless the loop ends before.
      proving.catch(() => {});
      if (asked.push(proving) === callsAtOnce(core)) yield await asked.splice(0, 1)[0];
    }
    for (const proving of asked) yield await proving;
  } finally {
    scope.end();
  }
}

/**
 * @param {Uint8Array} topic @param {Header} header @param {number} index
 * @param {Parameters<typeof committedOperations>[0]} executed
 */
function appendsOf(topic, { height, timeMs }, index, executed) {
  const by = { height, index, timeMs, sender: executed.transaction.sender, txid: executed.transaction.id };
  /** @type {Append[]} */
  const found = [];
  for (const { operation, output } of committedOperations(executed)) {
    if (operation.kind !== "append" || output.kind !== "appended" || !equal(operation.topic, topic)) continue;
    // A copy, since a view would keep the whole transaction in memory.
    found.push({ place: output.index, value: operation.entry.slice(), by });
  }
  return found;
}
