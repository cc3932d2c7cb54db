// Checks the pages of lists and queries. One of f + 1 signers is correct, so a page is true and whole (X8).

import { ProofError } from "../errors.js";
import { compare, equal, startsWith } from "../format/bytes.js";
import { changesAfter } from "../format/changes.js";
import { Reader } from "../format/layout.js";
import { pageBytes, questionBytes, rowsOf } from "../format/page.js";
import { verifyStrict } from "../format/signatures.js";

/** @import { Anchor, Page, Question } from "../format/page.js" */
/** @import { Vote } from "../wire/messages.js" */
/** @import { Trust } from "./trust.js" */

/**
 * Throws unless the block of an answer is the one that was asked for, and that of the earlier answers.
 * @param {Anchor} found @param {{ atLeast: bigint, anchor: bigint | null }} asked @param {Anchor} [known]
 */
export function checkAnchor({ height, blockTimeMs, headerHash }, { atLeast, anchor }, known) {
  if (headerHash.length !== 32) throw new ProofError("its block's hash is malformed");
  const isKnown = !known || (blockTimeMs === known.blockTimeMs && equal(headerHash, known.headerHash));
  if (isKnown && height >= atLeast && height === (anchor ?? height)) return;
  throw new ProofError("its pages come from another block than was asked for", "state");
}

/**
 * Throws unless f + 1 members of the last known epoch have signed the page. A standby does not count (P2).
 * @param {Trust} trust @param {Anchor} anchor @param {Question} question @param {Page & { votes: Vote[] }} page
 */
export async function checkVotes({ ledger, epoch, members: set }, anchor, question, page) {
  if (await isSigned({ ledger, epoch, set }, anchor, question, page, set.faults + 1)) return;
  throw new ProofError("too few members have signed its page for this question and block", "statement");
}

/**
 * @param {{ ledger: Uint8Array, epoch: bigint, set: Trust["members"] }} signers @param {Anchor} anchor
 * @param {Question} question @param {Page & { votes: Vote[] }} page @param {number} needed
 */
export async function isSigned(signers, anchor, question, page, needed) {
  const [{ set }, { votes }] = [signers, page];
  const counts = votes.every(({ member }, at) => set.counts(member) && member > (votes[at - 1]?.member ?? -1));
  if (!counts || votes.length < needed) return false;
  const signed = await pageBytes(signers, anchor, questionBytes(question), page);
  const verdicts = votes.map(({ member, signature }) => verifyStrict(set.members[member].transport, signed, signature));
  return (await Promise.all(verdicts)).every(Boolean);
}

/**
 * Throws unless the keys of a page ascend within the list, and lead to a later page. Returns the question for what
 * follows: null at the end of a list, at its limit, and for a call.
 * @param {Question} question @param {Page} page
 * @returns {Question | null}
 */
export function questionAfter(question, page) {
  if ("selectors" in question) return changesAfter(question, page.next);
  if ("topic" in question && question.limit === 0 && page.next.length > 0) {
    const from = Reader.whole(page.next, (reader) => reader.u64());
    return from > question.from ? { ...question, from } : null;
  }
  if (!("prefix" in question)) return null;
  const [{ prefix, from, limit }, { next }] = [question, page];
  const keys = rowsOf(page).map(({ key }) => key);
  const left = limit - keys.length;
  if (limit > 0 && left < 0) throw new ProofError("its list has more items than requested");
  if (next.length > 0) keys.push(next);
  if (!keys.every((key) => startsWith(key, prefix))) throw new ProofError("it lists other names than requested");
  if (!keys.every((key, at) => (at > 0 ? compare(keys[at - 1], key) < 0 : compare(from, key) <= 0))) {
    throw new ProofError("its list is not in order");
  }
  if (next.length === 0) return null;
  if (equal(next, from)) throw new ProofError("its list does not advance");
  return limit > 0 && left === 0 ? null : { ...question, from: next, limit: limit && left };
}
