// The stored form of a sealed value, and all checks that need no reader key: see docs/reference/formats.md#sealed-values.

import { InputError, LayoutError } from "../errors.js";
import { withJson } from "../json-form.js";
import { compare, concat, equal, fromHex, isBytes, startsWith } from "./bytes.js";
import { Reader, long, short, tag, u8 } from "./layout.js";
import { verifyStrict } from "./signatures.js";
import { subtle, unshared } from "./webcrypto.js";

/** What a value is stored under. @typedef {{kind: "key" | "topic", name: Uint8Array}} Place */
/** The id of a ledger: 32 bytes, or 64 hexadecimal digits. @typedef {Uint8Array | string} LedgerId */
/** @typedef {ReturnType<typeof readSealed>} Sealed */

export const MAX_SEALED_VALUE_BYTES = 16 << 20;
export const MAX_READERS = 32;
export const SALT_BYTES = 32;
/** A padded value has a multiple of this many bytes. */
export const PADDING_BYTES = 256;
const [HEAD_BYTES, WRAP_BYTES, GCM_BYTES] = [178, 1_168, 16];
const [SEALED, VALUE, KEY] = ["sealed", "sealed-value", "sealed-key"].map(tag);

/** WebCrypto's SHA-256, since the inputs may be secret or large. @param {...Uint8Array} parts */
const digest = async (...parts) => new Uint8Array(await subtle().digest("SHA-256", unshared(concat(...parts))));

/** @param {Uint8Array} ledger @param {Place} place @param {Uint8Array} author */
export const contextOf = (ledger, { kind, name }, author) =>
  concat(ledger, u8(kind === "key" ? 1 : 2), short(name), author);

/** @param {Uint8Array} salt @param {Uint8Array} context @param {Uint8Array} value */
export const commitmentOf = (salt, context, value) => digest(VALUE, salt, context, long(value));

/** HPKE's `info` for each wrap. @param {Uint8Array} context @param {Uint8Array} commitment */
export const wrapInfo = (context, commitment) => digest(KEY, context, commitment);

/** @param {Uint8Array} context @param {Uint8Array} commitment @param {Uint8Array} boxHash @param {boolean} isDetached */
const signedBytes = (context, commitment, boxHash, isDetached) =>
  concat(SEALED, context, commitment, boxHash, u8(Number(isDetached)));

/**
 * The bytes to store.
 * @param {{author: Uint8Array, context: Uint8Array, commitment: Uint8Array, box: Uint8Array, isDetached: boolean}} parts
 * @param {(message: Uint8Array) => Promise<Uint8Array>} sign
 */
export async function writeSealed({ author, context, commitment, box, isDetached }, sign) {
  const boxHash = await digest(box);
  const signature = await sign(signedBytes(context, commitment, boxHash, isDetached));
  return concat(SEALED, author, commitment, boxHash, signature, ...(isDetached ? [] : [box]));
}

/**
 * Whether bytes begin as a sealed value does. Anybody can write such bytes, so they may not open.
 * @param {Uint8Array | null} bytes Null is the value of an absent key.
 */
export const isSealed = (bytes) => isBytes(bytes) && bytes.length >= HEAD_BYTES && startsWith(bytes, SEALED);

/** `box` is null if the value is detached. @param {Uint8Array} stored */
export function readSealed(stored) {
  const reader = new Reader(stored);
  if (!reader.skip(SEALED)) throw new LayoutError("the value is not sealed");
  if (stored.length < HEAD_BYTES) throw new LayoutError("the sealed value is cut off");
  const [author, commitment, boxHash, signature] = [32, 32, 32, 64].map((length) => reader.fixed(length));
  return { author, commitment, boxHash, signature, box: reader.isAtEnd() ? null : reader.rest() };
}

/** @param {Uint8Array} box */
export function readBox(box) {
  const reader = new Reader(box);
  const count = box.length < 4 ? 0 : reader.u32();
  if (count < 1 || count > MAX_READERS) throw new LayoutError(`the box does not have 1 to ${MAX_READERS} readers`);
  const padded = box.length - 4 - count * WRAP_BYTES - GCM_BYTES;
  if (padded <= 0 || padded % PADDING_BYTES) throw new LayoutError("the box has an impossible length");
  const wraps = Array.from({ length: count }, () => reader.fixed(WRAP_BYTES));
  if (wraps.some((wrap, at) => at > 0 && compare(wraps[at - 1], wrap) >= 0))
    throw new LayoutError("the box's wraps are not in order");
  return { wraps, body: reader.rest() };
}

/** @param {Sealed} sealed @param {Uint8Array} box */
export async function checkBoxHash({ boxHash }, box) {
  if (!equal(await digest(box), boxHash)) throw new LayoutError("the box is not the one that the author signed");
}

/**
 * The first of `ledgers` for which the author has signed the value under this name, and the context there.
 * @param {Sealed} sealed @param {readonly Uint8Array[]} ledgers @param {Place} place
 */
export async function signedContext({ author, commitment, boxHash, signature, box }, ledgers, place) {
  for (const ledger of ledgers) {
    const context = contextOf(ledger, place, author);
    if (await verifyStrict(author, signedBytes(context, commitment, boxHash, !box), signature))
      return { ledger, context };
  }
  throw new LayoutError(
    `the author's signature is not valid: the value is damaged, or was sealed for another ${place.kind} or ledger`,
  );
}

/**
 * The ledgers on which a value may have been sealed: the caller's own, and then those that it names.
 * @param {Uint8Array} own @param {readonly LedgerId[]} [sealedOn]
 */
export function ledgersToTry(own, sealedOn = []) {
  const mistake = () => new InputError("sealedOn must be a list of ledger ids, of 32 bytes or 64 hexadecimal digits");
  if (!Array.isArray(sealedOn)) throw mistake();
  return [own, ...sealedOn].map((id) => {
    if (typeof id === "string" && /^[\da-f]{64}$/i.test(id)) return fromHex(id);
    if (isBytes(id) && id.length === 32) return new Uint8Array(id);
    throw mistake();
  });
}

/**
 * What a sealed value says about itself, UNVERIFIED. `readers` is their number, or null if the value is detached.
 * Null if the bytes do not have the form of a sealed value.
 * @param {Uint8Array | null} stored
 */
export function describeSealed(stored) {
  if (!stored || !isSealed(stored)) return null;
  try {
    const { author, box } = readSealed(stored);
    return withJson({ author: author.slice(), readers: box && readBox(box).wraps.length, unproven: ["*"] });
  } catch (error) {
    if (error instanceof LayoutError) return null;
    throw error;
  }
}
