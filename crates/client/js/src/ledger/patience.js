// Decides how long a client waits for gateways that have not answered.
//
// A connection that is slow to open looks like a dead gateway. So the client gives up early on a gateway only if
// enough others answer. Otherwise only the caller's timeout ends the wait.

/** @import { Gateway } from "./gateway.js" */
/** @typedef {{ gateways: Gateway[], faults: number, timeoutMs: number }} Known */

const CHECK_MS = 250;
// If enough gateways have begun to answer during a wait, the rest get this long to follow.
const GRACE_MS = 500;

/**
 * Whether fewer than f + 1 gateways answer. A client that knows at most 2f cannot count on so many.
 * @param {Known} known
 */
export function hasTooFew({ gateways, faults }) {
  return gateways.filter((one) => one.isAnswering).length < Math.max(Math.min(faults + 1, gateways.length - faults), 1);
}

/**
 * For `Scope.limit`: prolongs a wait while `isNeeded`, but not beyond the `performance.now()` of `end`.
 * @param {() => boolean} isNeeded
 * @param {number} end
 */
export function prolongation(isNeeded, end) {
  let graceMs = 0;
  return () => {
    const [ms, next] = isNeeded() ? [CHECK_MS, GRACE_MS] : [graceMs, 0];
    graceMs = next;
    return Math.min(ms, end - performance.now());
  };
}

/**
 * An error for each gateway whose connection is still opening.
 * @param {Gateway[]} gateways
 */
export const stalls = (gateways) => gateways.filter((one) => one.isOpening).map((one) => one.silence());
