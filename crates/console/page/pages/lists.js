// Reads a list as well as the cluster allows, and says how well that was.

import { notice, reported, verified } from "../ui/parts.js";
import { causeOf, lacksMembers } from "../ui/task.js";
import { currentOrProven, outOfDate } from "./subjects.js";

/** @typedef {{ found: { unproven: string[] }, whyNotCurrent: unknown }} List */

/**
 * A current list; without a quorum, an older one that members sign; and without those, one replica's word.
 * @template T
 * @param {(options: { guarantee: "current" | "proven" | "local", signal: AbortSignal }) => Promise<T>} read
 * @param {AbortSignal} signal
 * @returns {Promise<{ found: T, whyNotCurrent: unknown }>}
 */
export async function readList(read, signal) {
  try {
    return await currentOrProven(read, signal);
  } catch (whyNotCurrent) {
    if (!lacksMembers(whyNotCurrent)) throw whyNotCurrent;
    return { found: await read({ guarantee: "local", signal }), whyNotCurrent };
  }
}

/** @param {List | undefined} list */
export const listTag = (list) => list && (list.found.unproven.length > 0 ? reported() : verified());

/** @param {List} list */
export function listWarning({ found, whyNotCurrent }) {
  if (found.unproven.length === 0) return whyNotCurrent !== null && outOfDate(whyNotCurrent);
  return notice("warning", "This is one replica’s word, and may be old or false.", causeOf(whyNotCurrent));
}
