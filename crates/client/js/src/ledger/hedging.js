// Gets one valid answer from gateways that may be down, slow or lying.
import { ClientError } from "../errors.js";
import { Inbox, Scope, onProgress, progress, stepLimitMs } from "../wire/waiting.js";
import { conclusion, hasStatus, isFailure } from "./failures.js";
import { PATIENCE_MS } from "./gateway.js";

/** @import { Failure } from "./failures.js" */
/** @import { Gateway } from "./gateway.js" */
/**
 * @typedef {object} Hedging
 * @property {number} [hedgeMs] After this time without an answer, the next gateway is asked too.
 * @property {number} [waitMs] For how long the question lets a gateway wait for a block.
 * @property {Gateway} [prefer] The gateway to ask first, unless it has lied more often than another.
 * @property {() => number} [due] The `performance.now()` from which progress no longer keeps rivals away.
 */

const HEDGE_MS = 300;
/** A gateway that has delivered a part of a long answer gets this long for the next. */
export const DELIVERING_HEDGE_MS = 5_000;

/** The reason of a signal whose call has run out of time. */
export class TimeUp extends ClientError {}

/** The gateways with the fewest false answers first, and among equals a pair's primary first and the silent ones last. */
export function honestFirst(/** @type {Gateway[]} */ gateways, /** @type {Gateway | undefined} */ prefer = undefined) {
  const rank = (/** @type {Gateway} */ one) => (one === prefer ? -2 : one.isSilent ? 1 : one.isPrimary ? -1 : 0);
  return gateways.toSorted((a, b) => a.falseAnswers - b.falseAnswers || rank(a) - rank(b));
}

/**
 * Like `race`, but returns the answer itself, or throws what the failures amount to.
 * @template T
 * @param {{ gateways: Gateway[], faults: number }} known
 * @param {(gateway: Gateway, signal: AbortSignal) => Promise<T>} ask
 * @param {AbortSignal} signal
 * @param {Hedging} [hedging]
 */
export async function firstValid(known, ask, signal, hedging) {
  const result = await race(known, ask, signal, hedging);
  if ("found" in result) return result.found;
  throw conclusion(result.failures, known.gateways.length, known.faults);
}

/**
 * Asks one gateway, and another whenever an answer is slow or invalid, until `ask` accepts one.
 * @template T
 * @param {{ gateways: Gateway[], faults: number }} known
 * @param {(gateway: Gateway, signal: AbortSignal) => Promise<T>} ask
 * @param {AbortSignal} signal
 * @param {Hedging} [hedging]
 * @returns {Promise<{ gateway: Gateway, found: T } | { failures: Failure[] }>}
 */
export async function race({ gateways, faults }, ask, signal, { hedgeMs = HEDGE_MS, waitMs = 0, prefer, due } = {}) {
  const [others, scope] = [honestFirst(gateways, prefer), new Scope(signal)];
  /** @type {Inbox<{ gateway: Gateway, found: T } | { gateway: Gateway, error: unknown }>} */
  const inbox = new Inbox();
  /** @type {Set<Gateway>} */
  const asked = new Set();
  /** @type {Failure[]} */
  const failures = [];
  let [end, patientUntil] = [Infinity, 0];
  // A rival needs time too before the call ends.
  const capped = (/** @type {number} */ ms) => Math.min(ms, stepLimitMs(signal) / 2);
  const onStep = () => {
    patientUntil = Math.min(performance.now() + capped(DELIVERING_HEDGE_MS), due?.() ?? Infinity);
    progress(signal);
  };
  onProgress(scope.signal, onStep, stepLimitMs(signal));
  try {
    for (let next; (next = others.shift()) || asked.size > 0;) {
      const gateway = next;
      if (gateway) {
        asked.add(gateway);
        ask(gateway, scope.signal).then(
          (found) => inbox.put({ gateway, found }),
          (error) => inbox.put({ gateway, error }),
        );
      } else if (failures.filter(isRefusal).length > faults) {
        // Otherwise a gateway that sends an endless answer could hold back the refusal.
        end = Math.min(end, performance.now() + waitMs + PATIENCE_MS);
      }
      let result = await inbox.next(gateway ? capped(hedgeMs) : end - performance.now(), signal);
      while (!result && performance.now() < patientUntil)
        result = await inbox.next(patientUntil - performance.now(), signal);
      if (!result && hedgeMs > 0) for (const late of asked) late.isSilent = true;
      if (!result && !gateway) break;
      if (!result) continue;
      if ("found" in result) return result;
      if (!isFailure(result.error)) throw result.error;
      asked.delete(result.gateway);
      if (asked.size === 0) patientUntil = 0;
      failures.push(result.error);
    }
  } catch (error) {
    if (!(error instanceof TimeUp)) throw error;
  } finally {
    scope.end();
  }
  for (const late of asked) failures.push(late.silence("its answer did not arrive in time"));
  return { failures };
}

/** @param {Failure} failure */
function isRefusal(failure) {
  return hasStatus(failure, "NOT_FOUND", "OUT_OF_RANGE", "FAILED_PRECONDITION", "UNAUTHENTICATED");
}

/**
 * How much longer to wait for slow gateways, if enough others have answered since `begun`.
 * @param {number} begun
 */
export function stragglerWaitMs(begun) {
  return Math.min(Math.max(4 * (performance.now() - begun), 20), 500);
}
