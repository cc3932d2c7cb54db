// Lists of keys, topics and leases, and of a contract's keys.
import { InputError } from "../errors.js";
import { asBytes, asU64, concat, quoted } from "../format/bytes.js";
import { Reader } from "../format/layout.js";
import { appKey, decodeTopic, kvKey, leaseKey, readLease, readStored, topicKey } from "../format/leaves.js";
import { leavesUnder, rowsOf } from "../format/page.js";
import { withJson } from "../json-form.js";
import { sleep } from "../wire/waiting.js";
import { Pages, asLevel } from "./pages.js";

/** @import { BytesLike } from "../format/bytes.js" */
/** @import { Leaves } from "../format/page.js" */
/** @import { CallOptions, Core } from "./core.js" */
/** @import { Gateway } from "./gateway.js" */
/** @import { ListLevel } from "./pages.js" */
/**
 * @typedef {object} Items
 * @property {{ key: Uint8Array, value: Uint8Array | null, revision: { height: bigint, index: number },
 *   expiresMs: bigint | null }} keys `value` is null unless values were asked for.
 * @property {{ name: Uint8Array, length: bigint, hash: Uint8Array }} topics
 * @property {{ name: Uint8Array } & import("../format/leaves.js").Lease} leases
 */
/** @typedef {{ key: Uint8Array, value: Uint8Array }} ContractEntry */
/**
 * @template T
 * @typedef {object} Page
 * @property {T[]} items
 * @property {Uint8Array | null} next The `after` of the next page; null after the last one.
 * @property {bigint} height The page is from the state after this block.
 * @property {bigint} timeMs
 * @property {number} gateway The index of the gateway that sent it.
 * @property {string[]} unproven
 */
/**
 * `at` is the `height` of the previous page, to go on in its state. Members keep that for a few minutes.
 * @typedef {ListLevel & { prefix?: BytesLike, after?: BytesLike | null, limit?: number, values?: boolean,
 *   at?: bigint | number }} PageOptions
 */
/**
 * A listing yields all items, and reads up to 64 MiB ahead. With `pageSize`, it asks for only so many at a time. `limit`
 * is another name for that, and does NOT end the list: for the first few items, call `page`.
 * @typedef {CallOptions & ListLevel & { after?: BytesLike | null, pageSize?: number, limit?: number }} ListOptions
 */
/**
 * A part of the state: the bytes with which its state keys begin, and how its rows become items.
 * @template T
 * @typedef {{ begin: Uint8Array, withoutValues?: boolean, item: (name: Uint8Array, leaf: Uint8Array) => T }} Space
 */

export const MAX_ITEMS = 1_000;
const [BEHIND_LIMIT_MS, BEHIND_RETRY_MS] = [2_000, 50];
const NO_NAME = new Uint8Array();

/** @param {number} limit @param {number} most */
export function asLimit(limit, most, what = "limit") {
  if (Number.isInteger(limit) && limit >= 1 && limit <= most) return limit;
  throw new InputError(`${what} must be a whole number from 1 to ${most}, not ${String(limit)}`);
}

/**
 * @template {keyof Items} Kind
 * @param {Kind} kind @param {boolean} values Whether keys come with their values.
 * @returns {Space<Items[Kind]>}
 */
export function spaceOf(kind, values = false) {
  /** @type {{ [Name in keyof Items]: Space<Items[Name]> }} */
  const spaces = {
    keys: {
      begin: kvKey(NO_NAME),
      withoutValues: !values,
      item(key, leaf) {
        const { value, revision, expiresMs } = Reader.whole(leaf, readStored);
        return { key, value: values ? value : null, revision, expiresMs };
      },
    },
    topics: { begin: topicKey(NO_NAME), item: (name, leaf) => ({ name, ...decodeTopic(leaf) }) },
    leases: { begin: leaseKey(NO_NAME), item: (name, leaf) => ({ name, ...Reader.whole(leaf, readLease) }) },
  };
  if (Object.hasOwn(spaces, kind)) return spaces[kind];
  throw new InputError(`the list must be "keys", "topics" or "leases", not ${quoted(kind)}`);
}

/** @param {string} contract @returns {Space<ContractEntry>} */
export const contractSpace = (contract) => ({
  begin: appKey(contract, NO_NAME),
  item: (key, value) => ({ key, value }),
});

/** @param {Space<unknown>} space @param {BytesLike} prefix @param {BytesLike | null} after @param {number} limit */
function questionOf({ begin, withoutValues }, prefix, after, limit) {
  const range = { after: after === null ? null : concat(begin, asBytes(after, "after")), limit, withoutValues };
  return leavesUnder(concat(begin, asBytes(prefix, "the prefix")), range);
}

/** @template T @param {Pages} pages @param {Space<T>} space @param {import("../format/page.js").Page} page */
function itemsOf(pages, { begin, item }, page) {
  return pages.decode(page, () => rowsOf(page).map(({ key, leaf }) => item(key.subarray(begin.length), leaf)));
}

/**
 * Repeats `ask` for a short while, until the gateway has executed the block at `height`.
 * @template {{ height: bigint }} T
 * @param {Gateway} gateway @param {bigint} height @param {AbortSignal} signal @param {() => Promise<T>} ask
 */
export async function caughtUp(gateway, height, signal, ask) {
  for (const end = performance.now() + BEHIND_LIMIT_MS; ; await sleep(BEHIND_RETRY_MS, signal)) {
    const found = await ask();
    if (found.height >= height) return found;
    if (performance.now() < end) continue;
    throw gateway.error("FAILED_PRECONDITION", `its last executed block is ${found.height}, not yet ${height}`);
  }
}

/**
 * @template {keyof Items} Kind
 * @param {Core} core @param {Kind} kind @param {PageOptions} options @param {AbortSignal} signal
 * @returns {Promise<Page<Items[Kind]>>}
 */
export async function readPage(core, kind, options, signal) {
  const { prefix = "", after = null, limit = MAX_ITEMS, values, at } = options;
  const [space, level] = [spaceOf(kind, values), asLevel(options)];
  const question = questionOf(space, prefix, after, asLimit(limit, MAX_ITEMS));
  const pages = new Pages(core, [question], level, { at: at === undefined ? null : asU64(at, "at") });
  const items = [];
  let goesOn = false;
  for (let page; (page = await pages.next(signal)); goesOn = page.next.length > 0) {
    items.push(...(await itemsOf(pages, space, page)));
  }
  /** @type {Items[keyof Items]} */
  const last = items[items.length - 1];
  const [next, { height, timeMs, gateway }] = [goesOn ? ("key" in last ? last.key : last.name) : null, pages.source];
  return { items, next, height, timeMs, gateway: gateway.index, unproven: level.unproven };
}

/** @template T @param {AsyncIterable<T>} items */
export async function collected(items) {
  const all = [];
  for await (const item of items) all.push(item);
  return withJson(all);
}

/**
 * A whole list, which is the state after one block. The timeout applies to each page. If the members no longer keep that
 * state after the first item, the loop fails with the code Q0511.
 * @template Item
 * @template T
 */
export class Listing {
  /** The block whose state the list shows, once a loop has begun. To follow the keys, watch from the next block. */
  height = 0n;
  #iterate;

  /**
   * @param {Core} core @param {Space<Item>} space @param {BytesLike} prefix @param {ListOptions} options
   * @param {(item: Item, unproven: string[]) => T} pick
   */
  constructor(core, space, prefix, options, pick) {
    const { after = null, limit, pageSize = limit } = options;
    const size = pageSize === undefined ? 0 : asLimit(pageSize, MAX_ITEMS, pageSize === limit ? "limit" : "pageSize");
    const [question, level] = [questionOf(space, prefix, after, size), asLevel(options)];
    this.unproven = [...level.unproven];
    const picked = {
      ...space,
      item: (/** @type {Uint8Array} */ name, /** @type {Uint8Array} */ leaf) =>
        withJson(pick(space.item(name, leaf), level.unproven)),
    };
    this.#iterate = () => this.#items(core, new Pages(core, [question], level), picked, question, options);
    withJson(this);
  }

  [Symbol.asyncIterator]() {
    return this.#iterate();
  }

  async toArray() {
    return collected(this.#iterate());
  }

  /** @param {Core} core @param {Pages} pages @param {Space<T>} space @param {Leaves} question @param {CallOptions} options */
  async *#items(core, pages, space, question, options) {
    let count = 0;
    // Empty pages share one timeout, or a gateway could send them for ever.
    const nextItems = async (/** @type {AbortSignal} */ signal) => {
      for (let page; (page = await pages.next(signal));) {
        this.height = pages.source.height;
        const items = await itemsOf(pages, space, page);
        if (items.length === 0) continue;
        count += items.length;
        const isFull = question.limit > 0 && count % question.limit === 0;
        if (isFull && page.next.length > 0) pages.goOn({ ...question, from: page.next });
        return items;
      }
      return null;
    };
    for (let items; (items = await core.within(options, nextItems));) {
      for (const item of items) {
        options.signal?.throwIfAborted();
        yield item;
      }
    }
  }
}
