// Access to WebCrypto, with errors that say what to do where it is missing.

import { QuorateError } from "../errors.js";

export const ED25519 = { name: "Ed25519" };

export function subtle() {
  if (globalThis.crypto?.subtle) return crypto.subtle;
  throw new QuorateError("WebCrypto is not available: browsers offer it only to pages on https or on localhost");
}

/**
 * Runs a call of WebCrypto that needs Ed25519.
 * @template T
 * @param {(subtle: SubtleCrypto) => Promise<T>} call
 */
export async function withEd25519(call) {
  try {
    return await call(subtle());
  } catch (cause) {
    if (/** @type {Error} */ (cause).name !== "NotSupportedError") throw cause;
    const fix = "use Chrome 137, Firefox 129, Safari 17.5, Node.js 20 or a later version";
    throw new QuorateError(`this browser cannot check or make Ed25519 signatures: ${fix}`, { cause });
  }
}

/**
 * The bytes in a form that WebCrypto takes. It refuses views of shared memory.
 * @param {Uint8Array} bytes
 */
export function unshared(bytes) {
  return bytes.buffer instanceof ArrayBuffer ? /** @type {Uint8Array<ArrayBuffer>} */ (bytes) : new Uint8Array(bytes);
}
