// The questions that pages answer, their rows, and the bytes that members sign (X8): see docs/reference/formats.md.

import { LayoutError } from "../errors.js";
import { concat, fromUtf8, utf8 } from "./bytes.js";
import { changesBytes, readChanges } from "./changes.js";
import { Reader, long, tag, u8, u32, u64 } from "./layout.js";
import { sha256 } from "./sha256.js";
import { subtle, unshared } from "./webcrypto.js";

/**
 * Asks for the live leaves whose state keys begin with `prefix` and are not less than `from`. A `limit` of 0 is none.
 * @typedef {{ prefix: Uint8Array, from: Uint8Array, limit: number, withoutValues: boolean, isExact?: boolean }} Leaves
 */
/**
 * Asks what a call would do. The answer may depend on the time, so the `nonce` keeps an old one from passing.
 * @typedef {{ nonce: Uint8Array, sender: Uint8Array, contract: string, payload: Uint8Array }} Call
 */
/** Asks for one page of a topic's entries, with their authors. @typedef {{ topic: Uint8Array, from: bigint, limit: number }} Entries */
/** @typedef {Leaves | Call | Entries | import("./changes.js").Changes} Question */
/** The block whose state a page shows. @typedef {{ height: bigint, blockTimeMs: bigint, headerHash: Uint8Array }} Anchor */
/** A list goes on at the state key `next`, which is empty at its end. @typedef {{ rows: Uint8Array, next: Uint8Array }} Page */
/** @typedef {{ key: Uint8Array, leaf: Uint8Array }} Row */

/** The first byte of the answer to a call if the ledger has no such contract. */
export const NO_CONTRACT = 255;

/**
 * @param {Uint8Array} prefix
 * @param {{ after?: Uint8Array | null, limit?: number, withoutValues?: boolean }} [range] `after` is a state key.
 * @returns {Leaves}
 */
export function leavesUnder(prefix, { after = null, limit = 0, withoutValues = false } = {}) {
  return { prefix, from: after ? concat(after, u8(0)) : prefix, limit, withoutValues };
}

/** @param {Question} question */
export function questionBytes(question) {
  if ("nonce" in question) {
    return concat(u8(2), question.nonce, question.sender, long(utf8(question.contract)), long(question.payload));
  }
  if ("topic" in question) return concat(u8(3), u32(question.limit), u64(question.from), long(question.topic));
  if ("selectors" in question) return concat(u8(4), changesBytes(question));
  const { withoutValues, isExact, limit, prefix, from } = question;
  return concat(u8(1), u8(Number(withoutValues) + (isExact ? 2 : 0)), u32(limit), long(prefix), long(from));
}

/** @param {Uint8Array} bytes @returns {Question} */
export function decodeQuestion(bytes) {
  return Reader.whole(bytes, (reader) => {
    const kind = reader.u8();
    if (kind === 4) return readChanges(reader);
    if (kind === 3) return { limit: reader.u32(), from: reader.u64(), topic: reader.long() };
    if (kind === 2) {
      const [nonce, sender, contract] = [reader.fixed(32), reader.fixed(32), fromUtf8(reader.long())];
      if (contract !== null) return { nonce, sender, contract, payload: reader.long() };
    }
    const flags = reader.u8();
    if (kind !== 1 || flags > 3) throw new LayoutError("it is no question");
    const [withoutValues, isExact] = [(flags & 1) !== 0, (flags & 2) !== 0];
    return { withoutValues, isExact, limit: reader.u32(), prefix: reader.long(), from: reader.long() };
  });
}

/** @param {Page} page The answer to anything but a `Call`. @returns {Row[]} */
export function rowsOf(page) {
  const [reader, rows] = [new Reader(page.rows), /** @type {Row[]} */ ([])];
  while (!reader.isAtEnd()) rows.push({ key: reader.long(), leaf: reader.long() });
  return rows;
}

/**
 * What the members of `epoch` sign with their transport keys.
 * @param {{ ledger: Uint8Array, epoch: bigint }} signers @param {Anchor} anchor @param {Uint8Array} question
 * @param {Page} page
 */
export async function pageBytes({ ledger, epoch }, { height, blockTimeMs, headerHash }, question, { rows, next }) {
  // For long inputs, WebCrypto is many times as fast as `sha256`.
  const rowsHash = new Uint8Array(await subtle().digest("SHA-256", unshared(rows)));
  const block = concat(u64(height), u64(blockTimeMs), headerHash);
  return concat(tag("page"), ledger, u64(epoch), block, sha256(question), rowsHash, sha256(next));
}
