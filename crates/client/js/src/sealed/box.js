// Encrypts a value into a box, and checks and opens a stored one.

import { InputError, LayoutError } from "../errors.js";
import { compare, concat, equal, randomBytes } from "../format/bytes.js";
import { u32 } from "../format/layout.js";
import {
  MAX_SEALED_VALUE_BYTES,
  PADDING_BYTES,
  SALT_BYTES,
  checkBoxHash,
  commitmentOf,
  readBox,
  readSealed,
  signedContext,
  wrapInfo,
} from "../format/sealed.js";
import { subtle, unshared } from "../format/webcrypto.js";
import { unwrap, wrap } from "./keys.js";

/** @import { Reader } from "../format/readers.js" */
/** @import { Place } from "../format/sealed.js" */
/** @import { ReaderKey } from "./keys.js" */

const [KEY_BYTES, NONCE_BYTES] = [32, 12];
/** Where a padded value begins: after the salt and the length. */
const START = SALT_BYTES + 4;

/** @param {number} length */
const paddedLength = (length) => Math.ceil((START + length) / PADDING_BYTES) * PADDING_BYTES;
/** One error for all causes, since each would tell something about the plaintext. */
const wrongContents = () => new LayoutError("the box does not hold the value that the author has committed to");

/** @param {"encrypt" | "decrypt"} use @param {Uint8Array} key @param {Uint8Array} commitment @param {Uint8Array} bytes */
async function gcm(use, key, commitment, bytes) {
  const imported = await subtle().importKey("raw", unshared(key), "AES-GCM", false, [use]);
  const algorithm = { name: "AES-GCM", iv: commitment.slice(0, NONCE_BYTES) };
  return new Uint8Array(await subtle()[use](algorithm, imported, unshared(bytes)));
}

/**
 * @param {Uint8Array} value @param {Uint8Array} context @param {readonly Reader[]} readers
 * @returns {Promise<{commitment: Uint8Array, box: Uint8Array}>}
 */
export async function makeBox(value, context, readers) {
  const [salt, key] = [randomBytes(SALT_BYTES), randomBytes(KEY_BYTES)];
  const commitment = await commitmentOf(salt, context, value);
  const info = await wrapInfo(context, commitment);
  const wraps = await Promise.all(readers.map((reader) => wrap(key, reader, info)));
  const padded = concat(
    salt,
    u32(value.length),
    value,
    new Uint8Array(paddedLength(value.length) - START - value.length),
  );
  const body = await gcm("encrypt", key, commitment, padded);
  return { commitment, box: concat(u32(wraps.length), ...wraps.sort(compare), body) };
}

/** @param {Uint8Array} padded */
function unpad(padded) {
  const length = new DataView(padded.buffer, padded.byteOffset).getUint32(SALT_BYTES);
  if (length > MAX_SEALED_VALUE_BYTES || paddedLength(length) !== padded.length) throw wrongContents();
  if (padded.subarray(START + length).some((byte) => byte !== 0)) throw wrongContents();
  // Copies, so that the value's buffer does not hold the salt.
  return { salt: padded.slice(0, SALT_BYTES), value: padded.slice(START, START + length) };
}

/**
 * Returns nothing before all checks have passed.
 * @param {Uint8Array} stored
 * @param {readonly ReaderKey[]} keys
 * @param {{place: Place, ledgers: readonly Uint8Array[], box: Uint8Array | null}} where `box` is for a detached value.
 * @returns {Promise<{salt: Uint8Array, value: Uint8Array, author: Uint8Array, commitment: Uint8Array}>}
 */
export async function open(stored, keys, { place, ledgers, box: given }) {
  try {
    const sealed = readSealed(stored);
    const { context } = await signedContext(sealed, ledgers, place);
    const [{ author, commitment }, box] = [sealed, sealed.box ?? given];
    if (!box) throw new LayoutError("the value is detached: pass its `box`");
    await checkBoxHash(sealed, box);
    const { wraps, body } = readBox(box);
    const key = await unwrap(wraps, keys, await wrapInfo(context, commitment));
    const padded = await gcm("decrypt", key, commitment, body).catch((error) => {
      throw error.name === "OperationError" ? wrongContents() : error;
    });
    const { salt, value } = unpad(padded);
    if (!equal(await commitmentOf(salt, context, value), commitment)) throw wrongContents();
    return { salt, value, author: author.slice(), commitment: commitment.slice() };
  } catch (error) {
    throw error instanceof LayoutError ? new InputError(error.message) : error;
  }
}
