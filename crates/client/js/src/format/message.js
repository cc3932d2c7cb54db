// Checks of the fields of a gateway's answer, for the `fromMessage` functions.

import { LayoutError } from "../errors.js";

/** @typedef {Record<string, any>} Message A decoded protobuf message, with its fields in camelCase. */

/**
 * @param {Message | null | undefined} message
 * @param {string} what
 */
export function present(message, what) {
  if (!message) throw new LayoutError(`${what} is missing`);
  return message;
}

/**
 * @param {Uint8Array | undefined} bytes
 * @param {number} length
 * @param {string} what
 */
export function exactly(bytes, length, what) {
  if (bytes?.length !== length) throw new LayoutError(`${what} has ${bytes?.length ?? 0} bytes instead of ${length}`);
  return bytes;
}

/**
 * @param {any[] | undefined} items
 * @param {number} most
 * @param {string} what
 */
export function atMost(items = [], most, what) {
  if (items.length > most) throw new LayoutError(`there are ${items.length} ${what}, but at most ${most} are possible`);
  return items;
}

/**
 * @param {Uint8Array[] | undefined} hashes
 * @param {number} most
 */
export function siblingsFrom(hashes, most) {
  return atMost(hashes, most, "hashes in a path").map((hash) => exactly(hash, 32, "a hash in a path"));
}
