// Guards a signer outside the process: keeps to its limit, and verifies its signatures.
import { InputError, SignerError } from "../errors.js";
import { isBytes } from "./bytes.js";
import { Key } from "./keys.js";
import { verifyStrict } from "./signatures.js";

/** @import { Signer } from "./keys.js" */

/** @param {Signer} key */
export const isInMemory = (key) => key.sign === Key.prototype.sign;

/** Whether it is an `AgentKey`, whose module needs Node.js. @param {Signer} key */
export const isAgent = (key) => key instanceof Key && "agent" in key;

/** @param {Signer} key */
export const nameOf = (key) => key.name ?? "the signer";

/** @param {Signer} key @param {number} size The length of a message. */
export function checkSize(key, size) {
  if (size <= (key.maxBytes ?? Infinity)) return;
  const why = `${nameOf(key)} signs at most ${key.maxBytes} bytes, but this message has ${size}`;
  throw new InputError(why, { code: "Q0404" });
}

/**
 * A signature that is valid by the strict rule. What the signer throws passes unchanged.
 * @param {Signer} key
 * @param {Uint8Array} message
 * @param {AbortSignal} [signal] Ends the wait for an agent.
 */
export async function signChecked(key, message, signal) {
  if (isInMemory(key)) return key.sign(message);
  checkSize(key, message.length);
  const copy = message.slice();
  const signature = await (isAgent(key) ? /** @type {any} */ (key).sign(copy, signal) : key.sign(copy));
  if (!isBytes(signature) || signature.length !== 64)
    throw new InputError("`sign` must return 64 bytes in a Uint8Array");
  if (await verifyStrict(key.publicKey, message, signature)) return signature;
  throw new SignerError(`${nameOf(key)} has made an invalid signature, perhaps with another key`);
}
