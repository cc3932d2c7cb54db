// Seals, opens and discloses values for a client.

import { InputError } from "../errors.js";
import { asBytes, asU64, equal, hex } from "../format/bytes.js";
import { decodeOperations, keyBytes, topicBytes } from "../format/operations.js";
import { CALL, checkOptions } from "../format/options.js";
import { Reader } from "../format/readers.js";
import { readOutputs } from "../format/results.js";
import {
  MAX_READERS,
  MAX_SEALED_VALUE_BYTES,
  contextOf,
  isSealed,
  ledgersToTry,
  writeSealed,
} from "../format/sealed.js";
import { withJson } from "../json-form.js";
import { senderOf } from "../ledger/client.js";
import { Disclosure, carriedValues, heldValue, undisclosed } from "../proof/disclosure.js";
import { Receipt } from "../proof/receipt.js";
import { Trust } from "../proof/trust.js";
import { checkStored, checkWrite } from "./authors.js";
import { makeBox, open as openBox } from "./box.js";
import { ReaderKey } from "./keys.js";

/** @import { BytesLike } from "../format/bytes.js" */
/** @import { LedgerId, Place } from "../format/sealed.js" */
/** @import { LedgerClient } from "../ledger/client.js" */
/** @import { CallOptions } from "../ledger/core.js" */
/** @import { PublicKeyLike } from "../ledger/reader.js" */
/** What the value is stored under. @typedef {{key: BytesLike, topic?: undefined} | {topic: BytesLike, key?: undefined}} Name */
/** A client's public key stands for its published reader key. @typedef {Name & CallOptions & {readers: readonly (Reader | PublicKeyLike)[]}} SealOptions */
/**
 * @typedef {object} OpenOptions
 * @property {Uint8Array | null} [box] Used only if the value is detached.
 * @property {readonly LedgerId[]} [sealedOn] Further ledgers on which the value may have been sealed.
 */

/** @param {LedgerClient} ledger */
function trustOf(ledger) {
  if (ledger?.trust?.ledger) return ledger.trust;
  throw new InputError("the first argument must be a client, from `await connect(…)`");
}

/** @param {Name} name @returns {Place} */
function placeOf({ key, topic }) {
  if (key !== undefined && topic === undefined) return { kind: "key", name: keyBytes(key) };
  if (topic !== undefined && key === undefined) return { kind: "topic", name: topicBytes(topic) };
  throw new InputError("pass either the `key` or the `topic` under which the value is stored");
}

/** @param {LedgerClient} ledger @param {readonly ReaderKey[]} keys @param {OpenOptions} options */
function toOpen(ledger, keys, { box = null, sealedOn }) {
  const ledgers = ledgersToTry(trustOf(ledger).ledger, sealedOn);
  if (!Array.isArray(keys) || !keys.every((key) => key instanceof ReaderKey))
    throw new InputError("the keys must be a list of ReaderKey; a signing key opens nothing", { code: "Q0301" });
  return { ledgers, box: box === null ? null : asBytes(box, "the box") };
}

/** Each reader once. @param {LedgerClient} ledger @param {SealOptions} options */
async function readersOf(ledger, { readers, signal, timeoutMs }) {
  if (!Array.isArray(readers)) throw new InputError("`readers` must be a list of Readers or clients' public keys");
  if (readers.some((one) => one instanceof ReaderKey)) throw new InputError("seal for a ReaderKey's `public`");
  const found = await Promise.all(
    [...new Set(readers)].map((one) => (one instanceof Reader ? one : ledger.reader(one, { signal, timeoutMs }))),
  );
  const distinct = [...new Map(found.map((reader) => [hex(reader.bytes), reader])).values()];
  if (distinct.length >= 1 && distinct.length <= MAX_READERS) return distinct;
  throw new InputError(`a value is sealed for 1 to ${MAX_READERS} readers, not ${distinct.length}`);
}

/** @param {LedgerClient} ledger @param {BytesLike} given @param {SealOptions} options @param {boolean} isDetached */
async function sealAs(ledger, given, options, isDetached) {
  const { ledger: id } = trustOf(ledger);
  checkOptions(options, ["key", "topic", "readers", ...CALL]);
  const [value, signer] = [asBytes(given, "the value"), senderOf(ledger).signingKey];
  if (value.length > MAX_SEALED_VALUE_BYTES)
    throw new InputError(`the value has ${value.length} bytes, and may have ${MAX_SEALED_VALUE_BYTES >> 20} MiB`);
  const context = contextOf(id, placeOf(options), signer.publicKey);
  const { commitment, box } = await makeBox(value, context, await readersOf(ledger, options));
  const parts = { author: signer.publicKey, context, commitment, box, isDetached };
  const stored = await writeSealed(parts, (message) => senderOf(ledger).signMessage(message, options));
  return withJson({ stored, box });
}

/**
 * The bytes to write under a key or to a topic, which only `readers` can open, and only there. It writes nothing, and
 * gives other bytes each time.
 * @param {LedgerClient} ledger @param {BytesLike} value @param {SealOptions} options
 */
export async function seal(ledger, value, options) {
  return (await sealAs(ledger, value, options, false)).stored;
}

/**
 * Like `seal`, but `stored` has only 178 bytes. Save the `box` before you write them, and hand it to the readers.
 * @param {LedgerClient} ledger @param {BytesLike} value @param {SealOptions} options
 */
export function sealDetached(ledger, value, options) {
  return sealAs(ledger, value, options, true);
}

/**
 * Reads the current value of `key`, and opens it with any of `keys` if its author could send at the block that wrote it.
 * Null if the key is absent. Anybody can seal, so check that you expect the `author`.
 * @param {LedgerClient} ledger @param {BytesLike} key @param {readonly ReaderKey[]} keys
 * @param {OpenOptions & CallOptions} [options]
 */
export async function open(ledger, key, keys, options = {}) {
  checkOptions(options, ["box", "sealedOn", ...CALL]);
  const [where, core] = [{ ...toOpen(ledger, keys, options), place: placeOf({ key }) }, ledger["core"]];
  const { value: stored, revision } = await ledger.get(key, { signal: options.signal, timeoutMs: options.timeoutMs });
  if (!stored || !revision) return null;
  const { value, author, commitment } = await openBox(stored, keys, where);
  await core.within(options, (signal) => checkWrite(core, author, { height: revision.height }, signal));
  return withJson({ value, author, commitment });
}

/**
 * Like `open`, for a value that you have from a list, a topic, a watch or a history. Name the key or topic that you have
 * asked for, not one that an answer names. The `index` of an entry saves a search if its author has been revoked since.
 * @param {LedgerClient} ledger
 * @param {Uint8Array | null} stored Null, the value of an absent key, is an error.
 * @param {readonly ReaderKey[]} keys
 * @param {Name & OpenOptions & CallOptions & {index?: bigint | number}} options
 */
export async function unseal(ledger, stored, keys, options) {
  checkOptions(options, ["key", "topic", "index", "box", "sealedOn", ...CALL]);
  const { index = null, signal, timeoutMs, ...others } = options;
  const [place, core] = [placeOf(options), ledger?.["core"]];
  if (index !== null && place.kind !== "topic") throw new InputError("`index` is only for the entry of a topic");
  const opened = await unsealUnchecked(ledger, stored, keys, others);
  const bytes = asBytes(/** @type {Uint8Array} */ (stored), "the stored value");
  const value = { place, stored: bytes, index: index === null ? null : asU64(index, "index") };
  await core.within({ signal, timeoutMs }, (signal) => checkStored(core, opened.author, value, signal));
  return opened;
}

/**
 * Like `unseal`, but asks no gateway, and so also opens what a revoked key has sealed.
 * @param {LedgerClient} ledger @param {Uint8Array | null} stored @param {readonly ReaderKey[]} keys
 * @param {Name & OpenOptions} options
 */
export async function unsealUnchecked(ledger, stored, keys, options) {
  checkOptions(options, ["key", "topic", "box", "sealedOn"]);
  const where = { ...toOpen(ledger, keys, options), place: placeOf(options) };
  if (stored === null) throw new InputError("there is no value to open");
  const { value, author, commitment } = await openBox(asBytes(stored, "the stored value"), keys, where);
  return withJson({ value, author, commitment });
}

/**
 * How many operations beside the disclosed one show data. A fence, or the value's own lifetime, does not.
 * @param {Uint8Array} payload @param {number} operation @param {Place} place
 */
function othersIn(payload, operation, { kind, name }) {
  return decodeOperations(payload).filter(
    (one, at) =>
      at !== operation && one.kind !== "guard" && !(one.kind === "expire" && kind === "key" && equal(one.key, name)),
  ).length;
}

/** @param {import("../proof/receipt.js").VerifiedReceipt} receipt */
function onlySealed(receipt) {
  const found = carriedValues(receipt).flatMap((one, at) => (one && isSealed(one.stored) ? [at] : []));
  if (found.length === 1) return found[0];
  throw undisclosed(
    found.length
      ? `${found.length} operations have a sealed value: pass \`operation\``
      : "no operation has a sealed value",
  );
}

/**
 * The proof of what a transaction has written or read, for someone without a reader key. It shows the whole transaction,
 * so one with other operations needs `wholeTransaction`.
 * @param {LedgerClient} ledger
 * @param {Receipt} receipt That of a write, or of an `ordered` read.
 * @param {readonly ReaderKey[]} keys
 * @param {OpenOptions & CallOptions & {operation?: number | null, wholeTransaction?: boolean}} [options]
 *   Without `operation`, exactly one must have a sealed value.
 */
export async function disclose(ledger, receipt, keys, options = {}) {
  checkOptions(options, ["operation", "wholeTransaction", "box", "sealedOn", ...CALL]);
  const where = toOpen(ledger, keys, options);
  if (!(receipt instanceof Receipt)) throw undisclosed("a disclosure needs the Receipt of a write or an ordered read");
  // Whoever gets the disclosure may know only the genesis.
  const trust = Trust.of(ledger.trust.genesis);
  const proven = await receipt.verify(trust);
  const operation = options.operation == null ? onlySealed(proven) : Number(asU64(options.operation, "operation"));
  const { stored, ...place } = heldValue(proven, operation);
  if (!isSealed(stored)) throw undisclosed(`the value of operation ${operation} is not sealed`);
  const { salt, value, author } = await openBox(stored, keys, { ...where, place });
  const others = othersIn(proven.transaction.payload, operation, place);
  if (others > 0 && options.wholeTransaction !== true)
    throw undisclosed(
      `the receipt would also show ${others} other operations: to allow that, pass \`wholeTransaction\``,
    );
  const [output, core] = [
    place.isRead && "output" in proven.result && readOutputs(proven.result.output)[operation],
    ledger["core"],
  ];
  const write =
    output && output.kind === "value"
      ? { height: output.height }
      : { height: proven.height, sender: proven.transaction.sender };
  await core.within(options, (signal) => checkWrite(core, author, write, signal));
  const disclosure = new Disclosure({ receipt, operation, salt, value });
  await disclosure.verify(trust, { sealedOn: options.sealedOn });
  return disclosure;
}
