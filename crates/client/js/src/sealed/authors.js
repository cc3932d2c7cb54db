// Proves that the author of a sealed value could send at the block that wrote it: see docs/reference/formats.md#authors.

import { InputError, ReadDeniedError, RemovedError } from "../errors.js";
import { concat, equal } from "../format/bytes.js";
import { Reader } from "../format/layout.js";
import { kvKey } from "../format/leaves.js";
import { readBlock } from "../ledger/blocks.js";
import { readHeaders } from "../ledger/headers.js";
import { askLocal, proveState } from "../ledger/state.js";
import { provenRights, provenValue } from "../ledger/values.js";
import { authoredEntry } from "../streams/entries.js";
import { KeyHistory } from "../streams/history.js";
import { progress } from "../wire/waiting.js";

/** @import { Place } from "../format/sealed.js" */
/** @import { Core } from "../ledger/core.js" */
/** The proven block of a write, and its sender if that is proven too. @typedef {{height: bigint, sender?: Uint8Array}} Write */

/** How many entries of a topic are searched at once. */
const PAGE = 64;
const REGISTRY_DECIDED = Uint8Array.of(0, 26, 6);
/** @param {Uint8Array} key */
const freezeDecided = (key) => concat(Uint8Array.of(0, 26, 9), key);
/** Where the last search of a topic has ended. @type {WeakMap<Core, bigint>} */
const foundAt = new WeakMap();

const revoked = () => new InputError("the value does not open: its author's key could not send when it was written");
const undated = () =>
  new InputError(
    "the value does not open: its author's key has been unable to send, and nothing proves that it could when the value was written",
  );

/** Null if the blocks are pruned, or the client may not read them. @template T @param {Promise<T>} read */
function unlessMissing(read) {
  return read.catch((error) => {
    if (error instanceof RemovedError || error instanceof ReadDeniedError) return null;
    throw error;
  });
}

/**
 * The last of these decisions up to the block `last`, or -1.
 * @param {Core} core @param {Uint8Array[]} keys @param {bigint} atLeast @param {bigint} last @param {AbortSignal} signal
 */
async function decided(core, keys, atLeast, last, signal) {
  const { leaves } = (await proveState(core, keys, { atLeast }, signal)).state;
  const heights = leaves.map(({ value }) => (value ? Reader.whole(value, (reader) => reader.u64()) : -1n));
  return heights.reduce((most, one) => (one > most && one <= last ? one : most), -1n);
}

/**
 * Null if the state tells that the key could send at `height`, as far as freezes and its registration go. Otherwise
 * whether the value is presumed valid if that block cannot be read.
 * @param {Core} core @param {Awaited<ReturnType<typeof provenRights>>} rights @param {bigint} height
 * @param {AbortSignal} signal
 */
async function doubtOf(core, rights, height, signal) {
  const { key, record, height: atLeast } = rights;
  if (record && height <= record.changed) {
    const first = await provenRights(core, record.first, { guarantee: "proven", atLeast }, signal);
    // A decision is recorded under the key that its proposal has named, which is any of the client's.
    const named = [key, record.first, record.previous ?? key, first.record?.newest ?? key];
    const freeze = await decided(core, named.map(freezeDecided), atLeast, record.changed, signal);
    // A removal overwrites the height of the freeze in the record.
    if (record.removed && record.frozen && height > freeze) return false;
    // The state does not say when a lifted freeze began.
    const lifted = freeze < 0n && !record.removed && record.endsMs === null ? record.changed : freeze;
    if (!record.frozen && lifted >= height) return true;
  }
  if (rights.name !== null || rights.registry === "open") return null;
  const wasOpen = core.trust.genesis.registry === "open";
  return wasOpen && (await decided(core, [REGISTRY_DECIDED], atLeast, atLeast, signal)) >= height;
}

/**
 * Throws unless `author` could send at the block of a write.
 * @param {Core} core @param {Uint8Array} author @param {Write} write @param {AbortSignal} signal
 */
export async function checkWrite(core, author, { height, sender }, signal) {
  if (sender && equal(sender, author)) return;
  const rights = await provenRights(core, author, { guarantee: "proven", atLeast: height }, signal);
  const { record, operatorRecord } = rights;
  const isAdmitted = rights.client !== null || record?.name || rights.registry === "open";
  if (!isAdmitted && height > (operatorRecord?.removed ?? height)) throw revoked();
  // The state before a block decides, so a change does not affect its own block (A1).
  if (record && height > record.changed) {
    if (record.removed || record.frozen) throw revoked();
    if (record.endsMs !== null && record.endsMs <= rights.timeMs) {
      const header = (await unlessMissing(readHeaders(core, { from: height, limit: 1 }, signal)))?.headers[0]?.header;
      if (!header) throw undated();
      if (header.timeMs >= record.endsMs) throw revoked();
    }
  }
  const isPresumed = await doubtOf(core, rights, height, signal);
  if (isPresumed === null) return;
  const block = await unlessMissing(readBlock(core, height, signal));
  const hasSent = block?.transactions.some(
    ({ transaction, result }) => equal(transaction.sender, author) && result.kind === "committed",
  );
  if (!(hasSent ?? (isPresumed && !sender))) throw undated();
}

/**
 * A gateway's word on where `stored` is. Begins at the last find, since programs open entries in order.
 * @param {Core} core @param {Uint8Array} topic @param {Uint8Array} stored @param {AbortSignal} signal
 */
async function indexOf(core, topic, stored, signal) {
  const last = foundAt.get(core) ?? 0n;
  for (const start of new Set([last, 0n])) {
    for (let from = start; start === last || from < last;) {
      const query = { topicRead: { topic, from, limit: PAGE } };
      const page = await core.firstValid(
        (gateway, signal) => askLocal(core, gateway, query, signal, (answer) => answer.topicEntries),
        signal,
      );
      if (page.length === 0) break;
      const at = page.findIndex(({ entry }) => equal(entry, stored));
      from += BigInt(at < 0 ? page.length : at);
      if (at < 0) continue;
      foundAt.set(core, from);
      return from;
    }
  }
  return null;
}

/**
 * @param {Core} core @param {Place} place @param {Uint8Array} stored @param {bigint | null} index
 * @param {AbortSignal} signal
 * @returns {Promise<Write | null>}
 */
async function pastWrite(core, { kind, name }, stored, index, signal) {
  if (kind === "topic") {
    const at = index ?? (await indexOf(core, name, stored, signal));
    const entry = at === null ? null : await authoredEntry(core, name, at, signal);
    return entry && equal(entry.entry, stored) ? entry : null;
  }
  for await (const write of new KeyHistory(core, kvKey(name), { signal })) {
    if (write.value && equal(write.value, stored)) return write;
    progress(signal);
  }
  return null;
}

/**
 * Like `checkWrite`, for bytes whose write the caller does not know. Unless they are the key's present value, they count
 * if their author may still send, or if a search finds a valid write.
 * @param {Core} core @param {Uint8Array} author
 * @param {{place: Place, stored: Uint8Array, index: bigint | null}} value @param {AbortSignal} signal
 */
export async function checkStored(core, author, { place, stored, index }, signal) {
  if (place.kind === "key") {
    const { value, revision } = await provenValue(core, place.name, { guarantee: "proven" }, signal);
    if (value && revision && equal(value, stored)) return checkWrite(core, author, { height: revision.height }, signal);
  }
  const rights = await provenRights(core, author, {}, signal);
  // The entry at an index may be from a freeze that is lifted.
  if (rights.maySend && (index === null || !rights.record)) return;
  // Anybody can make a key, so a stranger's value must not cost a search.
  const isSought = index !== null || rights.name !== null;
  const write = isSought ? await unlessMissing(pastWrite(core, place, stored, index, signal)) : null;
  if (!write) throw undated();
  await checkWrite(core, author, write, signal);
}
