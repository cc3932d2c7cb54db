// What the answers of a statement mean to users.

import { compare, equal, startsWith } from "../format/bytes.js";
import { LIFETIMES, decodeRow, selectorBytes, selectorOf, userName } from "../format/changes.js";
import { Reader } from "../format/layout.js";
import { appKey, kvKey, readStored, topicKey } from "../format/leaves.js";
import { NO_CONTRACT, rowsOf } from "../format/page.js";

/** @import { Selector } from "../format/changes.js" */
/** @import { Row } from "../format/page.js" */
/** @import { Answer } from "./statement.js" */
/**
 * One row of `Stated`. A field is null if the statement does not have it.
 * @typedef {object} StatedRow
 * @property {Uint8Array} name The key, topic or lease.
 * @property {Uint8Array | null} value The value, entry or output. For a list of topics or leases, the encoded leaf.
 * @property {string | null} how As in a history, or `lifetime`. For a query, `committed` or `failed`.
 * @property {bigint | null} height
 * @property {number | null} index
 * @property {bigint | null} timeMs
 * @property {Uint8Array | null} txid
 * @property {Uint8Array | null} sender
 * @property {bigint | null} expiresMs
 */
/**
 * What members have stated. Check that it is about what you expect, and look at its bounds.
 * @typedef {object} Stated
 * @property {"keys" | "topics" | "leases" | "entries" | "query" | "history" | "value"} kind
 * @property {string} app
 * @property {Uint8Array} name The prefix of a list, the topic, the request of a query, or the key.
 * @property {bigint} height
 * @property {bigint} timeMs
 * @property {Uint8Array | null} from The name at which a list begins, if it leaves out earlier ones.
 * @property {Uint8Array | null} rest The name with which a list goes on, if it has ended at a limit.
 * @property {bigint | null} first The first block of a history, or the index of the first entry.
 * @property {bigint | null} untilMs For a value: the time of the next block, if the statement has it.
 * @property {StatedRow[]} rows All rows within these bounds. A query has one, and so has a value unless it was absent.
 */

const NO_NAME = new Uint8Array();
/** @type {StatedRow} */
// prettier-ignore
const EMPTY = {
  name: NO_NAME, value: null, how: null, height: null, index: null, timeMs: null, txid: null, sender: null, expiresMs: null,
};
const KV_LISTS = /** @type {const} */ ([undefined, "keys", "topics", "leases"]);

const allRows = (/** @type {Answer} */ { pages }) => pages.flatMap(rowsOf);
const isSame = (/** @type {Selector} */ a, /** @type {Selector} */ b) => equal(selectorBytes(a), selectorBytes(b));

/** @param {Answer} answer @returns {StatedRow[]} */
function changesIn(answer) {
  return allRows(answer).map((encoded) => {
    const row = { ...EMPTY, ...decodeRow(encoded) };
    const { value, how, height, index, timeMs, txid, sender, expiresMs } = row;
    // An entry from before a reopening has no position and no time.
    const place = timeMs === 0n ? { index: null, timeMs: null } : { index, timeMs };
    return { name: userName(row.key).name, value, how, height, ...place, txid, sender, expiresMs };
  });
}

/** @param {Row} row @param {boolean} hasValue @returns {StatedRow} */
function ofLeaf({ key, leaf }, hasValue) {
  const { name } = userName(key);
  if (!startsWith(key, kvKey(NO_NAME))) return { ...EMPTY, name, value: hasValue ? leaf : null };
  const { value, revision, expiresMs } = Reader.whole(leaf, readStored);
  return { ...EMPTY, name, value: hasValue ? value : null, ...revision, expiresMs };
}

/** @param {Answer} answer @param {Stated["kind"]} kind @param {Uint8Array} key @param {StatedRow[]} rows @returns {Stated} */
function about({ anchor: { height, blockTimeMs } }, kind, key, rows) {
  return {
    kind,
    ...userName(key),
    height,
    timeMs: blockTimeMs,
    from: null,
    rest: null,
    first: null,
    untilMs: null,
    rows,
  };
}

/** The only selector and the blocks of a question for changes. @param {Answer} answer */
function rangeOf({ question, anchor: { height } }) {
  if (!("selectors" in question) || question.selectors.length !== 1 || question.skip > 0) return null;
  return { selector: question.selectors[0], from: question.from, to: question.to < height ? question.to : height };
}

/** @param {Selector} selector */
function isHistory(selector) {
  const { app, name } = userName(selector.key);
  return isSame(selector, selectorOf(app === "kv" ? kvKey(name) : appKey(app, name), true, LIFETIMES));
}

/** @param {Answer} answer @returns {Stated | null} */
function single(answer) {
  const [{ question }, { rows, next }] = [answer, answer.pages[answer.pages.length - 1]];
  if ("prefix" in question) {
    const [{ prefix, from, withoutValues, isExact }, { app, name }] = [question, userName(question.prefix)];
    const [kind, space] = [
      app === "kv" ? KV_LISTS[prefix[3]] : "keys",
      prefix.subarray(0, prefix.length - name.length),
    ];
    const isCut = compare(from, prefix) > 0;
    if (!kind || isExact || !(prefix.length > prefix[0]) || (isCut && !startsWith(from, space))) return null;
    const found = allRows(answer).map((row) => ofLeaf(row, !withoutValues));
    const bounds = { from: isCut ? userName(from).name : null, rest: next.length > 0 ? userName(next).name : null };
    return { ...about(answer, kind, prefix, found), ...bounds };
  }
  if ("topic" in question) {
    const stated = about(answer, "entries", topicKey(question.topic), changesIn(answer));
    return next.length > 0 ? null : { ...stated, first: question.from };
  }
  if ("nonce" in question) {
    if ((rows[0] ?? NO_CONTRACT) === NO_CONTRACT) return null;
    const row = { ...EMPTY, how: rows[0] ? "failed" : "committed", value: rows.subarray(1), sender: question.sender };
    return { ...about(answer, "query", appKey(question.contract, NO_NAME), [row]), name: question.payload };
  }
  const range = rangeOf(answer);
  if (!range || !isHistory(range.selector) || range.to !== answer.anchor.height || range.from > range.to) return null;
  return { ...about(answer, "history", range.selector.key, changesIn(answer)), first: range.from };
}

/**
 * The first answer names the key and the block. The others lead back to the key's last write, or show a later leaf and
 * that nothing has changed before it. One may be anchored at the next block, for its time.
 * @param {Answer[]} answers @returns {Stated | null}
 */
function pastValue([first, ...others]) {
  const history = first && rangeOf(first)?.selector;
  if (!history || !isHistory(history)) return null;
  const [stated, { key }, { height }] = [about(first, "value", history.key, []), history, first.anchor];
  /** The changes, newest first, of the blocks above `below`. @type {StatedRow[]} */
  let earlier = [];
  let [below, unchangedTo, later] = [height, height, /** @type {{ at: bigint, leaves: StatedRow[] } | null} */ (null)];
  for (const answer of others) {
    const [{ question, anchor }, range] = [answer, rangeOf(answer)];
    if (anchor.height === height + 1n) stated.untilMs = anchor.blockTimeMs;
    if (range && isSame(range.selector, history) && range.to === below) {
      earlier = earlier.concat(changesIn(answer).reverse());
      if (range.from <= below) below = range.from > 0n ? range.from - 1n : 0n;
    } else if (range && isSame(range.selector, selectorOf(key, true)) && range.from === height + 1n) {
      if (allRows(answer).length > 0) return null;
      unchangedTo = range.to;
    } else if ("prefix" in question) {
      const { prefix, from, limit, withoutValues, isExact } = question;
      if (!isExact || !equal(prefix, key) || from.length || limit || withoutValues || anchor.height < height)
        return null;
      later = { at: anchor.height, leaves: allRows(answer).map((row) => ofLeaf(row, true)) };
    } else if (!("selectors" in question) || question.selectors.length > 0) return null;
  }
  const write = earlier.find((row) => row.expiresMs === null);
  if (write) {
    const { expiresMs } = earlier[0];
    return write.value && (expiresMs === null || expiresMs > stated.timeMs) ? { ...stated, rows: [write] } : stated;
  }
  if (below === 0n) return stated;
  if (!later || (unchangedTo < later.at && (later.leaves[0]?.height ?? height + 1n) > height)) return null;
  // A later transaction may have set the lifetime.
  return { ...stated, rows: later.leaves.map((leaf) => ({ ...leaf, expiresMs: null })) };
}

/** Null if the answers do not amount to a whole one. @param {Answer[]} answers @param {boolean} isPastValue */
export function statedBy(answers, isPastValue) {
  return isPastValue ? pastValue(answers) : answers.length === 1 ? single(answers[0]) : null;
}
