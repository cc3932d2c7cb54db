// Publishes a client's reader key, and looks up those of others: see docs/reference/formats.md#reader-keys.
import { ClientError, InputError, KeyFileError } from "../errors.js";
import { equal, hex, utf8 } from "../format/bytes.js";
import { asPublicKey, publicKeyText } from "../format/key-text.js";
import { decodeKeyRecord, decodeRights, decodeValue, keyRecordKey, kvKey, rightsKeys } from "../format/leaves.js";
import { op } from "../format/operations.js";
import { Reader, readerStatement } from "../format/readers.js";
import { verifyStrict } from "../format/signatures.js";
import { committed } from "./outcome.js";
import { currentState } from "./state.js";

/** @import { CallOptions, Core } from "./core.js" */
/** @import { PublicKeyLike } from "./reader.js" */
/** @import { Sender } from "./sender.js" */

const CACHE_MS = 60_000;
const MAX_CACHED = 1_024;
/** By the client's key in hex. @type {WeakMap<Core, Map<string, { reader: Reader, began: number[] }>>} */
const caches = new WeakMap();

/** The monotonic clock may stop while the machine sleeps, and the time of day may be set back. */
const clocks = () => [performance.now(), Date.now()];

/** @param {Uint8Array} first @param {"key" | "signature"} leaf */
const published = (first, leaf) => utf8(`readers/${publicKeyText(first)}/${leaf}`);

/** @param {Uint8Array} client @param {string} why */
const noReader = (client, why) => new ClientError(`the client ${publicKeyText(client)} ${why}`, { code: "Q0301" });

/** @param {Core} core @param {Uint8Array} key @param {AbortSignal} signal */
async function provenRecord(core, key, signal) {
  const leaf = (await currentState(core, [keyRecordKey(key)], signal))?.state.leaves[0].value;
  return leaf ? decodeKeyRecord(leaf) : { first: key, newest: key };
}

/** @param {Core} core @param {Uint8Array} client @param {AbortSignal} signal */
async function provenReader(core, client, signal) {
  const { first, newest: named } = await provenRecord(core, client, signal);
  // Only the first key's record is sure to name the newest key. The read repeats until it has that key's rights.
  for (let newest = named; ;) {
    const own = [kvKey(published(first, "key")), kvKey(published(first, "signature")), keyRecordKey(first)];
    const read = await currentState(core, [...own, ...rightsKeys(newest)], signal);
    if (!read) throw noReader(client, "has published no reader key");
    const { header, leaves } = read.state;
    const [keyLeaf, signatureLeaf, record, ...rights] = leaves.map(({ value }) => value);
    const proven = record ? decodeKeyRecord(record).newest : first;
    if (!equal(proven, newest)) {
      newest = proven;
      continue;
    }
    if (!decodeRights(newest, header, core.trust.genesis.registry, rights).maySend)
      throw noReader(client, "is frozen, removed or not registered, so its reader key does not count");
    const [key, signature] = [keyLeaf, signatureLeaf].map((leaf) => decodeValue(leaf, header.timeMs));
    if (!key) throw noReader(client, "has published no reader key");
    const statement = readerStatement(core.trust.ledger, first, key.revision.height, key.value);
    if (!signature || !(await verifyStrict(newest, statement, signature.value)))
      throw noReader(client, "has not signed its reader key with its newest key, and must publish it again");
    try {
      return new Reader(key.value);
    } catch (error) {
      throw error instanceof KeyFileError ? noReader(client, "has published a malformed or weak reader key") : error;
    }
  }
}

/** @param {Core} core @param {PublicKeyLike} given @param {CallOptions} options */
export async function cachedReader(core, given, options) {
  const [client, began] = [new Uint8Array(asPublicKey(given)), clocks()];
  const cache = caches.get(core) ?? new Map();
  caches.set(core, cache);
  const known = cache.get(hex(client));
  if (known && began.every((now, clock) => now - known.began[clock] < CACHE_MS)) return known.reader;
  const reader = await core.within(options, (signal) => provenReader(core, client, signal));
  if (cache.size >= MAX_CACHED) cache.clear();
  cache.set(hex(client), { reader, began });
  return reader;
}

/** @param {Core} core @param {Sender} sender @param {Reader} reader @param {CallOptions} options */
export async function publishReader(core, sender, reader, options) {
  if (!(reader instanceof Reader)) throw new InputError("publishReader takes a Reader, such as a ReaderKey's `public`");
  const { signingKey } = sender;
  const { first, newest } = await core.within(options, (signal) => provenRecord(core, signingKey.publicKey, signal));
  if (!equal(newest, signingKey.publicKey))
    throw noReader(signingKey.publicKey, "has replaced this key: publish with its newest one");
  /** @param {"key" | "signature"} leaf @param {Uint8Array} value */
  const put = async (leaf, value) =>
    committed(await sender.attempt(sender.operations([op.put(published(first, leaf), value)]), options));
  try {
    const { height } = await put("key", reader.bytes);
    const statement = readerStatement(core.trust.ledger, first, height, reader.bytes);
    return await put("signature", await sender.signMessage(statement, options));
  } finally {
    // A look-up that is under way keeps the old cache, so its answer is dropped too.
    caches.delete(core);
  }
}
