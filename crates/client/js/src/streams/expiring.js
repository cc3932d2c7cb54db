// Asks the gateways which keys have an expiry time, for a stream that begins at some block.
//
// Nothing proves that such a list is complete, so the client joins the lists of f + 1 gateways. It believes an entry
// that all of them have, and checks every other with a proof.

import { ProofError, QuorateError } from "../errors.js";
import { compare, hex, startsWith } from "../format/bytes.js";
import { decodeValue, kvKey } from "../format/leaves.js";
import { provenHeader } from "../ledger/blocks.js";
import { TimeUp } from "../ledger/hedging.js";
import { caughtUp } from "../ledger/lists.js";
import { askLocal, checkEcho, proveState } from "../ledger/state.js";
import { Inbox, progress } from "../wire/waiting.js";

/** @import { Core } from "../ledger/core.js" */
/** @import { Gateway } from "../ledger/gateway.js" */

/** How many blocks a stream reads before its first, unless the caller chooses. */
export const LOOK_BACK = 1_024n;
// How many blocks before its start a new watch would rather read than ask again.
const NEAR = 16n;
const PAGE = 1_000;
// How much of its list the client takes from one gateway, and what an entry costs besides its key.
const [MAX_BYTES, ENTRY_BYTES] = [128 << 20, 128];
// A proof includes the keys' values, which can be large.
const KEYS_AT_ONCE = 8;

/**
 * @typedef {{key: Uint8Array, written: bigint, expiresMs: bigint, isHearsay?: boolean}} Claim `written` is the block
 *   that set the key. Hearsay is the word of all gateways of a client that knows fewer than f + 1.
 * @typedef {{height: bigint, timeMs: bigint}} Moment
 *
 * @typedef {object} Report What one gateway says. Together with the blocks after `base`, its claims show every key
 *   that expires after the block at `highest`.
 * @property {bigint} base
 * @property {bigint} highest
 * @property {bigint} timeMs The ledger time at its first page.
 * @property {Map<string, Claim>} claims
 *
 * @typedef {object} ExpiryTimes
 * @property {Claim[]} claims
 * @property {bigint | null} base A stream that adds the blocks after this one misses no key. Null if it may.
 * @property {bigint} timeMs Keys that expired by this time are no news for the stream's first block.
 */

/**
 * Returns `otherwise` if the gateways fail `work`, or if the client's timeout ends it.
 * @template T, U
 * @param {Core} core
 * @param {AbortSignal} signal
 * @param {(signal: AbortSignal) => Promise<T>} work
 * @param {U} otherwise
 */
async function tried(core, signal, work, otherwise) {
  try {
    return await core.within({ signal }, work);
  } catch (error) {
    signal.throwIfAborted();
    if (error instanceof QuorateError || error instanceof TimeUp) return otherwise;
    throw error;
  }
}

/** @param {Core} core */
function witnesses(core) {
  return Math.min(core.faults + 1, core.gateways.length);
}

/**
 * The reports of the first f + 1 gateways, or of fewer if no more come within the client's timeout.
 * @param {Core} core
 * @param {Uint8Array} prefix
 * @param {Moment | null} since
 * @param {AbortSignal} signal
 */
export async function reports(core, prefix, since, signal) {
  /** @type {Report[]} */
  const found = [];
  const collect = async (/** @type {AbortSignal} */ signal) => {
    /** @type {Inbox<Report | null>} */
    const inbox = new Inbox();
    const asked = core.gateways.map(async (gateway) =>
      inbox.put(await report(core, gateway, prefix, since, signal).catch(() => null)),
    );
    for (let left = asked.length; left > 0 && found.length < witnesses(core); left--) {
      const next = await inbox.next(Infinity, signal);
      if (next) found.push(next);
    }
  };
  await tried(core, signal, collect, null);
  return found;
}

/**
 * @param {Core} core
 * @param {Uint8Array} prefix
 * @param {bigint} start The stream's first block.
 * @param {Report[]} early Reports that were asked for before `start` was chosen.
 * @param {AbortSignal} signal
 * @returns {Promise<ExpiryTimes>}
 */
export async function expiryTimes(core, prefix, start, early, signal) {
  let [found, base] = [early, baseOf(core, early, start, NEAR)];
  let since = null;
  if (base === null) {
    since = await tried(core, signal, async (signal) => (await provenHeader(core, start - 1n, signal)).header, null);
    found = await reports(core, prefix, since, signal);
    base = baseOf(core, found, start, LOOK_BACK);
  }
  /** @type {Claim[][]} */
  const [claims, doubted] = [[], []];
  for (const [id, claim] of new Map(found.flatMap((one) => [...one.claims]))) {
    const isAgreed = found.filter((one) => one.claims.has(id)).length >= witnesses(core);
    if (claim.written < start)
      (isAgreed ? claims : doubted).push({ ...claim, isHearsay: witnesses(core) <= core.faults });
  }
  const atLeast = base ?? start - 1n;
  if (!(await tried(core, signal, (signal) => prove(core, doubted, atLeast, claims, signal), false))) base = null;
  return { claims, base, timeMs: since?.timeMs ?? lowest(found.map((one) => one.timeMs)) ?? 0n };
}

/** @param {bigint[]} numbers */
function lowest(numbers) {
  return numbers.length === 0 ? null : numbers.reduce((a, b) => (b < a ? b : a));
}

/**
 * The block after which a stream must begin to miss nothing, if that is at most `most` blocks before `start`.
 * @param {Core} core
 * @param {Report[]} found
 * @param {bigint} start
 * @param {bigint} most
 */
function baseOf(core, found, start, most) {
  const usable = found.filter(({ base, highest }) => highest < start && start <= base + 1n + most);
  return usable.length >= witnesses(core) ? lowest(usable.map((one) => one.base)) : null;
}

/**
 * @param {Core} core
 * @param {Gateway} gateway
 * @param {Uint8Array} prefix
 * @param {Moment | null} since
 * @param {AbortSignal} signal
 * @returns {Promise<Report>}
 */
async function report(core, gateway, prefix, since, signal) {
  /** @type {Report | undefined} */
  let found;
  /** @type {Uint8Array} */
  let after = new Uint8Array();
  let [bytes, mayLack] = [0, false];
  do {
    const keys = { prefix, after, limit: PAGE };
    const page = await caughtUp(gateway, since?.height ?? 0n, signal, () => pageOf(core, gateway, keys, since, signal));
    found ??= { base: page.height, highest: page.height, timeMs: page.blockTimeMs, claims: new Map() };
    if (page.height < found.base) found.base = page.height;
    if (page.height > found.highest) found.highest = page.height;
    mayLack ||= page.mayLack;
    for (const { key, height, expiresMs } of page.entries) {
      bytes += 3 * key.length + ENTRY_BYTES;
      if (expiresMs === null || !startsWith(key, prefix)) continue;
      found.claims.set(`${hex(key)} ${height} ${expiresMs}`, { key: key.slice(), written: height, expiresMs });
    }
    if (bytes > MAX_BYTES || (page.next.length > 0 && compare(page.next, after) <= 0)) {
      throw new ProofError("its list has no end");
    }
    after = page.next;
    if (page.entries.length >= PAGE) progress(signal);
  } while (after.length > 0);
  return since === null || mayLack ? found : { ...found, base: since.height, highest: since.height };
}

/**
 * A page, and whether it may lack a key that has expired after the block `since`.
 * @param {Core} core
 * @param {Gateway} gateway
 * @param {{prefix: Uint8Array, after: Uint8Array, limit: number}} keys
 * @param {Moment | null} since
 * @param {AbortSignal} signal
 */
async function pageOf(core, gateway, keys, since, signal) {
  if (since === null) {
    return askLocal(core, gateway, { kvExpiring: keys }, signal, (page) => ({ ...page, mayLack: true }));
  }
  const request = { expiring: { keys, height: since.height, blockTimeMs: since.timeMs }, askedMs: BigInt(Date.now()) };
  return core.ask(gateway, "ReadList", request, signal, ({ page, mayLack }) => ({
    ...checkEcho(request, page),
    mayLack,
  }));
}

/**
 * Adds what the state shows of the doubted keys to `claims`. Returns false if one may have expired and gone.
 * @param {Core} core
 * @param {Claim[]} doubted
 * @param {bigint} atLeast
 * @param {Claim[]} claims
 * @param {AbortSignal} signal
 */
async function prove(core, doubted, atLeast, claims, signal) {
  let isSettled = true;
  for (let at = 0; at < doubted.length; at += KEYS_AT_ONCE) {
    const some = doubted.slice(at, at + KEYS_AT_ONCE);
    const keys = some.map((claim) => kvKey(claim.key));
    const { header, leaves } = (await proveState(core, keys, { atLeast }, signal)).state;
    for (const [index, { key, written, expiresMs }] of some.entries()) {
      // The time 0 also shows a key that has expired, but whose leaf remains.
      const now = decodeValue(leaves[index].value, 0n);
      if (now !== null && now.expiresMs !== null)
        claims.push({ key, written: now.revision.height, expiresMs: now.expiresMs });
      if (now?.revision.height === written && now.expiresMs === expiresMs) progress(signal);
      isSettled &&= now?.revision.height === written || expiresMs > header.timeMs;
    }
  }
  return isSettled;
}
