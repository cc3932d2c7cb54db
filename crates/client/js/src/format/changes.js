// The question for what blocks have done, and the rows that answer it (X9): see docs/reference/formats.md.

import { LayoutError } from "../errors.js";
import { concat, concatAll, equal, fromUtf8, startsWith } from "./bytes.js";
import { Reader, long, u8, u32, u64 } from "./layout.js";

/** The kinds of row that a selector can name. */
export const [WRITES, EXPIRIES, LIFETIMES, CALLS, FAILED_CALLS] = [1, 2, 4, 8, 16];
export const MAX_SELECTORS = 256;

/** Selects the rows of some `kinds` for a state key, or for a prefix. @typedef {{ kinds: number, isExact: boolean, key: Uint8Array }} Selector */
/**
 * Asks for the rows of the blocks `from` to `to`, or to the anchor, without the first `skip` of the first block.
 * @typedef {{ selectors: Selector[], from: bigint, skip: number, to: bigint }} Changes
 */
/** @typedef {{ index: number, txid: Uint8Array, sender: Uint8Array }} By */
/** @typedef {"put" | "putIfAbsent" | "cas" | "delete"} WriteKind */
/**
 * @typedef {By & ({ how: WriteKind, created: boolean, value: Uint8Array | null }
 *   | { how: "append", place: bigint, value: Uint8Array }
 *   | { how: "committed" | "failed", payload: Uint8Array, output: Uint8Array }
 *   | { how: "lifetime", expiresMs: bigint })} Deed
 */
/** One thing that a block has done to a state key. @typedef {{ key: Uint8Array, height: bigint, timeMs: bigint } & (Deed | { how: "expire" })} ChangeRow */

/** @type {WriteKind[]} */
const WRITE_KINDS = ["put", "putIfAbsent", "cas", "delete"];
/** @type {Partial<Record<ChangeRow["how"], number>>} */
const KINDS = { expire: EXPIRIES, lifetime: LIFETIMES, committed: CALLS, failed: FAILED_CALLS };

/** @param {Selector} selector @param {ChangeRow} row */
export function selects({ kinds, isExact, key }, row) {
  return (kinds & (KINDS[row.how] ?? WRITES)) !== 0 && (isExact ? equal : startsWith)(row.key, key);
}

/** The application of a state key, and the key, topic or lease that users know. @param {Uint8Array} key */
export function userName(key) {
  const app = fromUtf8(key.subarray(1, 1 + key[0])) ?? "";
  return { app, name: key.subarray(1 + key[0] + Number(app === "kv")) };
}

/** The writes of a state key or prefix, and for `kv` also the rows of `ofKv`. @param {Uint8Array} key @param {boolean} isExact */
export function selectorOf(key, isExact, ofKv = EXPIRIES) {
  return { kinds: WRITES | (userName(key).app === "kv" && key[3] === 1 ? ofKv : 0), isExact, key };
}

/** @param {Selector} selector */
export const selectorBytes = ({ kinds, isExact, key }) => concat(u8(kinds), u8(Number(isExact)), long(key));

/** @param {Changes} asked */
export function changesBytes({ selectors, from, skip, to }) {
  return concatAll([u64(from), u32(skip), u64(to), u32(selectors.length), ...selectors.map(selectorBytes)]);
}

/** @param {Reader} reader @returns {Changes} */
export function readChanges(reader) {
  const [from, skip, to] = [reader.u64(), reader.u32(), reader.u64()];
  const selector = () => ({ kinds: reader.u8(), isExact: reader.flag(), key: reader.long() });
  return { from, skip, to, selectors: reader.list(MAX_SELECTORS, selector) };
}

/** The question that goes on at a page's `next`; null at the end. @param {Changes} asked @param {Uint8Array} next */
export function changesAfter(asked, next) {
  if (next.length === 0) return null;
  const rest = Reader.whole(next, (reader) => ({ ...asked, from: reader.u64(), skip: reader.u32() }));
  if (rest.from > asked.from || (rest.from === asked.from && rest.skip > asked.skip)) return rest;
  throw new LayoutError("its rows do not advance");
}

/** The row has copies, since a view would keep the whole page in memory. @param {{ key: Uint8Array, leaf: Uint8Array }} row */
export function decodeRow({ key, leaf }) {
  /** @param {Reader} reader @returns {ChangeRow} */
  function read(reader) {
    const place = { key: key.slice(), height: reader.u64(), timeMs: reader.u64() };
    if (reader.isAtEnd()) return { ...place, how: "expire" };
    const by = { ...place, index: reader.u32(), txid: reader.fixed(32).slice(), sender: reader.fixed(32).slice() };
    const [kind, bytes] = [reader.u8(), () => reader.long().slice()];
    const how = WRITE_KINDS[kind - 1];
    if (how) return { ...by, how, created: reader.flag(), value: how === "delete" ? null : bytes() };
    if (kind === 5) return { ...by, how: "append", place: reader.u64(), value: bytes() };
    if (kind === 6) return { ...by, how: reader.u8() ? "failed" : "committed", payload: bytes(), output: bytes() };
    if (kind === 7) return { ...by, how: "lifetime", expiresMs: reader.u64() };
    throw new LayoutError("a row has an unknown kind");
  }
  return Reader.whole(leaf, read);
}
