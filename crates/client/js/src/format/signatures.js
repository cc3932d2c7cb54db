// The ledger's two rules for Ed25519 signatures. WebCrypto implements neither exactly, so each has a correction.

import { concat, hex } from "./bytes.js";
import { hasReducedScalar, hasSmallOrder, holdsWithCofactor } from "./curve.js";
import { ED25519, subtle, unshared, withEd25519 } from "./webcrypto.js";

const MAX_IMPORTED = 1_024;
/** @type {Map<string, CryptoKey>} */
const imported = new Map();

/**
 * Null if WebCrypto finds that the bytes are no key.
 * @param {Uint8Array} key
 */
async function importKey(key) {
  const name = hex(key);
  const known = imported.get(name);
  if (known) return known;
  try {
    const found = await withEd25519((api) => api.importKey("raw", unshared(key), ED25519, false, ["verify"]));
    if (imported.size >= MAX_IMPORTED) imported.clear();
    imported.set(name, found);
    return found;
  } catch (error) {
    if (/** @type {Error} */ (error).name === "DataError") return null;
    throw error;
  }
}

/**
 * @param {Uint8Array} key
 * @param {Uint8Array} signature
 */
const isWellFormed = (key, signature) => key.length === 32 && signature.length === 64 && hasReducedScalar(signature);

/**
 * Verifies by strict RFC 8032, the rule for certificates. WebCrypto alone accepts an R or a key of small order.
 * @param {Uint8Array} key
 * @param {Uint8Array} message
 * @param {Uint8Array} signature
 */
export async function verifyStrict(key, message, signature) {
  if (!isWellFormed(key, signature) || hasSmallOrder(key) || hasSmallOrder(signature.subarray(0, 32))) return false;
  const verifier = await importKey(key);
  return verifier !== null && subtle().verify(ED25519, verifier, unshared(signature), unshared(message));
}

/**
 * Verifies by ZIP-215, the rule for transactions. It accepts more than the strict rule, though no honest signer needs
 * that. So the slow check runs only for a signature that the strict rule refuses.
 * @param {Uint8Array} key
 * @param {Uint8Array} message
 * @param {Uint8Array} signature
 */
export async function verifyClient(key, message, signature) {
  if (!isWellFormed(key, signature)) return false;
  if (await verifyStrict(key, message, signature)) return true;
  const challenge = await subtle().digest("SHA-512", unshared(concat(signature.subarray(0, 32), key, message)));
  return holdsWithCofactor(key, signature, new Uint8Array(challenge));
}
