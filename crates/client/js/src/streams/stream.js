// Streams of blocks, changes, entries and calls, without gaps or repetitions, whatever the gateways do.

import { InputError } from "../errors.js";
import { asU64, equal, quoted } from "../format/bytes.js";
import { EXPIRIES, WRITES, selectorOf, selects, userName } from "../format/changes.js";
import { kvKey } from "../format/leaves.js";
import { Loops } from "./loop.js";
import { sharedBlocks } from "./shared.js";
import { readRows } from "./signed-rows.js";
import { nextHeight } from "./strays.js";
import { watchedRows } from "./watching.js";

/** @import { ChangeRow, Selector } from "../format/changes.js" */
/** @import { Block } from "../ledger/blocks.js" */
/** @import { Core } from "../ledger/core.js" */
/**
 * @typedef {object} StreamOptions
 * @property {AbortSignal} [signal] Ends the stream: its loop throws the signal's reason.
 * @property {"current" | "agreed" | "proven"} [guarantee] By default, f + 1 members sign the changes. With `proven`,
 *   they come from whole blocks, which one gateway proves. That works with an archive, and with nodes of release 0.4.
 *   But it needs the right to read everything, and shows NO EXPIRIES, and no keys of contracts.
 */
/** @typedef {StreamOptions & { from?: bigint | number }} WatchOptions */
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
 */
/**
 * @typedef {{topic: Uint8Array, place: bigint, entry: Uint8Array, txid: Uint8Array}} AppendedEntry
 * @typedef {AppendedEntry & {height: bigint, timeMs: bigint, index: number, sender: Uint8Array}} WatchedEntry
 * @typedef {Block & {changes: Change[], appended: AppendedEntry[]}} FollowedBlock A proven block with its effects.
 *   `changes` begins with the keys that expired since the previous block. `signers` is empty if the certificate of a
 *   later block proves this one.
 */

/**
 * Read it with `for await`. Leaving the loop closes the calls that no other stream needs, and a new loop goes on where
 * the last one ended, also after a `BlocksError`.
 * @template T
 */
export class Stream {
  #core;
  #next;
  #read;
  #loops;
  /** @type {T[]} */
  #ready = [];
  /** @type {Promise<bigint> | null} */
  #begun = null;

  /**
   * @param {Core} core
   * @param {WatchOptions} options
   * @param {(from: bigint, signal: AbortSignal) => AsyncIterable<{ items: T[], next: bigint }>} read
   */
  constructor(core, { from, signal }, read) {
    this.#core = core;
    this.#next = from === undefined ? null : asU64(from, "from");
    this.#read = read;
    this.#loops = new Loops(signal, core.closed);
  }

  /**
   * Fixes the stream's first block, and returns its height. The first loop does this too. Await it before a write
   * that a watch without `from` must see.
   */
  begin() {
    return (this.#begun ??= this.#begin().catch((error) => {
      this.#begun = null;
      throw error;
    }));
  }

  async #begin() {
    const scope = this.#loops.scope();
    try {
      return (this.#next = (this.#next ?? (await nextHeight(this.#core, scope.signal))) || 1n);
    } finally {
      scope.end();
    }
  }

  [Symbol.asyncIterator]() {
    return this.#loops.run(this.#ready, (signal) => this.#follow(signal));
  }

  /** @param {AbortSignal} signal */
  async *#follow(signal) {
    const first = await this.begin();
    for await (const { items, next } of this.#read(this.#next ?? first, signal)) {
      this.#next = next;
      yield items;
    }
  }
}

/** @param {StreamOptions} options */
function isProven({ guarantee = "current" }) {
  if (["current", "agreed", "proven"].includes(guarantee)) return guarantee === "proven";
  throw new InputError(`the guarantee must be "current" or "proven", not ${quoted(guarantee)}`);
}

/**
 * The items that `itemsOf` makes of each row of `selector`. Other watches get the same rows, so it must copy their bytes.
 * @template T
 * @param {Core} core @param {Selector} selector @param {WatchOptions} options @param {(row: ChangeRow) => T[]} itemsOf
 */
export function watch(core, selector, options, itemsOf) {
  const fromBlocks = isProven(options);
  if (fromBlocks && selector.kinds & WRITES && userName(selector.key).app !== "kv") {
    throw new InputError('blocks do not show the keys of a contract: leave out the guarantee "proven"');
  }
  return new Stream(core, options, async function* (from, signal) {
    if (!fromBlocks) {
      for await (const { rows, next } of watchedRows(core, selector, from, signal)) {
        yield { items: rows.flatMap(itemsOf), next };
      }
    }
    for await (const { block, rows } of sharedBlocks(core, from, signal)) {
      yield { items: rows.filter((row) => selects(selector, row)).flatMap(itemsOf), next: block.header.height + 1n };
    }
  });
}

/** @param {ChangeRow} row @returns {Change[]} */
export function changesOf(row) {
  if (row.how !== "expire" && !("created" in row)) return [];
  const [key, { height, timeMs }] = [userName(row.key).name.slice(), row];
  if (row.how === "expire") return [{ key, value: null, expired: true, height, timeMs, txid: null, index: null }];
  return [{ key, value: row.value?.slice() ?? null, expired: false, height, timeMs, txid: row.txid, index: row.index }];
}

/** @param {ChangeRow} row @returns {WatchedEntry[]} */
export function entriesOf(row) {
  if (row.how !== "append") return [];
  const { key, place, value, txid, height, timeMs, index, sender } = row;
  return [{ topic: userName(key).name.slice(), place, entry: value.slice(), txid, height, timeMs, index, sender }];
}

/**
 * @param {Core} core @param {bigint | number} from @param {StreamOptions} options
 * @returns {Stream<FollowedBlock>}
 */
export function blocks(core, from, options) {
  const selectors = isProven(options) ? null : [{ ...selectorOf(kvKey(new Uint8Array()), false), kinds: EXPIRIES }];
  return new Stream(core, { ...options, from: asU64(from, "the first height") }, async function* (first, signal) {
    /** @type {import("./signed-rows.js").Read} */
    let expiries = { rows: [], after: { next: first } };
    for await (const { block, rows } of sharedBlocks(core, first, signal)) {
      const { header, signers, transactions } = block;
      core.observe(header);
      while (selectors && expiries.after.next <= header.height) {
        expiries = await readRows(core, selectors, expiries.after, true, signal);
      }
      const changes = [...expiries.rows.filter((row) => row.height === header.height), ...rows].flatMap(changesOf);
      const appended = rows.flatMap(entriesOf).map(({ topic, place, entry, txid }) => ({ topic, place, entry, txid }));
      // The program may reorder these lists without disturbing another stream.
      const own = { signers: [...signers], transactions: transactions.map((one) => ({ ...one })) };
      yield { items: [{ header, ...own, changes, appended }], next: header.height + 1n };
    }
  });
}

/**
 * Calls `listener` for each block in which the holder or the operators may have ended a lease. Ends only by an error.
 * @param {Core} core @param {Uint8Array} name @param {bigint} from @param {AbortSignal} signal
 * @param {() => void} listener
 */
export async function onRelease(core, name, from, signal, listener) {
  for await (const { block, operations } of sharedBlocks(core, from, signal)) {
    const isReleased = operations.some(({ operation }) => operation.kind === "release" && equal(operation.name, name));
    if (isReleased || block.transactions.some(({ transaction }) => transaction.app === "members")) listener();
  }
}
