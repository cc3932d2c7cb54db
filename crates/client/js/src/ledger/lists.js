// Lists of keys, topics and leases. They are one gateway's word: nothing proves an item, or that none is missing.
import { InputError, ProofError } from "../errors.js";
import { asBytes, compare, quoted, startsWith } from "../format/bytes.js";
import { Reader } from "../format/layout.js";
import { readLease } from "../format/leaves.js";
import { withJson } from "../json-form.js";
import { sleep } from "../wire/waiting.js";
import { DELIVERING_HEDGE_MS } from "./hedging.js";
import { checkEcho } from "./state.js";

/** @import { BytesLike } from "../format/bytes.js" */
/** @import { KvEntry, ReadLocalResponse, TopicInfo } from "../wire/messages.js" */
/** @import { CallOptions, Core } from "./core.js" */
/** @import { Gateway } from "./gateway.js" */
/**
 * @typedef {object} Items
 * @property {{ key: Uint8Array, value: Uint8Array | null, revision: { height: bigint, index: number },
 *   expiresMs: bigint | null }} keys `value` is null unless values were asked for.
 * @property {{ name: Uint8Array, length: bigint, hash: Uint8Array }} topics
 * @property {{ name: Uint8Array } & import("../format/leaves.js").Lease} leases
 */
/**
 * @template T
 * @typedef {object} Page
 * @property {T[]} items It can be empty although more follow, after many keys have expired.
 * @property {Uint8Array | null} next The `after` of the next page; null after the last one.
 * @property {bigint} height The page is from the state after this block.
 * @property {boolean} [mayBeNewer] Whether an agreed page may be from a later block than `height`.
 * @property {number} gateway The index of the gateway that sent it.
 * @property {string[]} unproven
 */
/** @typedef {{ prefix?: BytesLike, after?: BytesLike | null, limit?: number, values?: boolean }} PageOptions */
/** @typedef {{ prefix: Uint8Array, after: Uint8Array | null, limit: number, withoutValues: boolean }} Scan */

export const MAX_ITEMS = 1_000;
// A page can have megabytes, so a second gateway is asked later than for other reads.
export const LIST_HEDGE_MS = 1_000;
const [BEHIND_LIMIT_MS, BEHIND_RETRY_MS] = [2_000, 50];

/** @param {number} limit @param {number} most */
export function asLimit(limit, most, what = "limit") {
  if (Number.isInteger(limit) && limit >= 1 && limit <= most) return limit;
  throw new InputError(`${what} must be a whole number from 1 to ${most}, not ${String(limit)}`);
}

/** @param {keyof Items} kind @param {PageOptions & { pageSize?: number }} options @returns {Scan} */
export function asScan(kind, { prefix = "", after = null, limit = MAX_ITEMS, pageSize, values = false }) {
  if (!["keys", "topics", "leases"].includes(kind)) {
    throw new InputError(`the list must be "keys", "topics" or "leases", not ${quoted(kind)}`);
  }
  return {
    prefix: asBytes(prefix, "the prefix"),
    after: after === null ? null : asBytes(after, "after"),
    limit: asLimit(pageSize ?? limit, MAX_ITEMS, pageSize === undefined ? "limit" : "pageSize"),
    withoutValues: kind === "keys" && !values,
  };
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
 * @param {Core} core
 * @param {Kind} kind
 * @param {Scan} scan
 * @param {AbortSignal} signal
 * @param {{ atLeast?: bigint, previous?: Page<unknown> }} [from] The state of the previous page is asked for again.
 * @returns {Promise<Page<Items[Kind]>>}
 */
export function readPage(core, kind, scan, signal, { atLeast = 0n, previous } = {}) {
  /** @param {Gateway} gateway @param {AbortSignal} signal */
  const ask = (gateway, signal) =>
    caughtUp(gateway, atLeast, signal, async () => {
      const check = (/** @type {ReadLocalResponse} */ page) => ({
        ...checked(kind, scan, page),
        gateway: gateway.index,
        unproven: ["*"],
      });
      const request = { [kind]: scan, height: previous?.height, askedMs: BigInt(Date.now()) };
      return core.ask(gateway, "ReadList", request, signal, ({ page }) => check(checkEcho(request, page)));
    });
  return fromHolder(core, ask, signal, previous);
}

/**
 * The first valid page. Only the gateway of the previous page holds its state, so that one gets more time.
 * @template T
 * @param {Core} core @param {(gateway: Gateway, signal: AbortSignal) => Promise<T>} ask @param {AbortSignal} signal
 * @param {Page<unknown>} [previous]
 */
export function fromHolder(core, ask, signal, previous) {
  const hedgeMs = previous ? DELIVERING_HEDGE_MS : LIST_HEDGE_MS;
  return core.firstValid(ask, signal, { hedgeMs, prefer: previous && core.listed[previous.gateway] });
}

/**
 * @template {keyof Items} Kind
 * @param {Kind} kind @param {Scan} scan
 * @param {Pick<ReadLocalResponse, "entries" | "topics" | "more" | "next" | "height">} page
 */
export function checked(kind, scan, page) {
  const names = kind === "topics" ? page.topics.map((one) => one.topic) : page.entries.map((one) => one.key);
  // Some queries take an empty `after` for the start of the list, and so repeat the empty name.
  const skipped = scan.after?.length === 0 && names[0]?.length === 0 ? 1 : 0;
  if (names.length > Math.max(scan.limit, 2)) throw new ProofError("its list has more items than requested");
  if (!names.every((name) => startsWith(name, scan.prefix)))
    throw new ProofError("it lists other names than requested");
  const ordered = [...(scan.after && !skipped ? [scan.after] : []), ...names];
  if (ordered.some((name, at) => at > 0 && compare(ordered[at - 1], name) >= 0)) {
    throw new ProofError("its list is not in order");
  }
  const last = names.at(-1) ?? page.next;
  const next = !(page.more ?? last.length > 0) ? null : page.next.length > 0 ? page.next : last;
  if (next && (compare(next, last) < 0 || (scan.after && compare(next, scan.after) <= 0))) {
    throw new ProofError("its list does not advance");
  }
  const items = kind === "topics" ? page.topics.map(topicItem) : page.entries.map((one) => entryItem(kind, scan, one));
  return { items: /** @type {Items[Kind][]} */ (items.slice(skipped)), next, height: page.height };
}

const topicItem = (/** @type {TopicInfo} */ { topic, length, hash }) => ({ name: topic, length, hash });

/** @param {keyof Items} kind @param {Scan} scan @param {KvEntry} entry */
function entryItem(kind, scan, { key, value, height, index, expiresMs }) {
  if (kind === "leases") return { name: key, ...Reader.whole(value, readLease) };
  return { key, value: scan.withoutValues ? null : value, revision: { height, index }, expiresMs };
}

/** @template T @param {AsyncIterable<T>} items */
export async function collected(items) {
  const all = [];
  for await (const item of items) all.push(item);
  return withJson(all);
}

/**
 * How a `Listing` gets its pages.
 * @template Item
 * @typedef {object} Pages
 * @property {(scan: Scan, signal: AbortSignal, from: { atLeast: bigint, previous?: Page<Item> }) => Promise<Page<Item>>} read
 * @property {string[]} unproven
 * @property {(signal: AbortSignal) => Promise<bigint>} [lowest] The lowest block to accept. By default the read index.
 */

/**
 * @template {keyof Items} Kind
 * @param {Core} core @param {Kind} kind
 * @returns {Pages<Items[Kind]>}
 */
export function reportedPages(core, kind) {
  return { read: (scan, signal, from) => readPage(core, kind, scan, signal, from), unproven: ["*"] };
}

/**
 * A whole list, which is read page by page as the program iterates. It includes every write that was acknowledged
 * before the iteration began. The timeout applies to each page.
 * @template Item
 * @template T
 */
export class Listing {
  /** The height of the newest state that a page came from. In an agreed list, pages may be newer. */
  height = 0n;
  /** Whether all pages so far are from one state. A gateway holds it for 30 s between two pages. */
  isSnapshot = true;
  #iterate;

  /**
   * @param {Core} core
   * @param {Pages<Item>} pages
   * @param {Scan} scan
   * @param {CallOptions} options
   * @param {(item: Item) => T} pick
   */
  constructor(core, pages, scan, options, pick) {
    this.unproven = pages.unproven;
    this.#iterate = () => this.#items(core, pages, scan, options, pick);
    withJson(this);
  }

  [Symbol.asyncIterator]() {
    return this.#iterate();
  }

  async toArray() {
    return collected(this.#iterate());
  }

  /**
   * @param {Core} core
   * @param {Pages<Item>} pages
   * @param {Scan} scan
   * @param {CallOptions} options
   * @param {(item: Item) => T} pick
   */
  async *#items(core, pages, scan, options, pick) {
    const atLeast = await core.within(options, pages.lowest ?? ((signal) => core.readIndex.height(signal)));
    /** @type {Page<Item> | undefined} */
    let previous;
    // Empty pages share one timeout, or a gateway could send them for ever.
    const nextItems = async (/** @type {AbortSignal} */ signal) => {
      do {
        const asked = { ...scan, after: previous?.next ?? scan.after };
        const page = await pages.read(asked, signal, { atLeast, previous });
        const isSameState = page.height === previous?.height && !page.mayBeNewer && !previous.mayBeNewer;
        this.isSnapshot = !previous || (this.isSnapshot && isSameState);
        if (!previous || page.height > this.height) this.height = page.height;
        previous = page;
      } while (previous.next && previous.items.length === 0);
      return previous;
    };
    for (;;) {
      const { items, next } = await core.within(options, nextItems);
      for (const item of items) yield withJson(pick(item));
      if (!next) return;
    }
  }
}
