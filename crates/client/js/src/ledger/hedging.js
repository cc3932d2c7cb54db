// Gets one valid answer from gateways that may be down, slow or lying.
import { ClientError } from "../errors.js";
import { Inbox, Scope, onProgress, progress, sleep, stepLimitMs } from "../wire/waiting.js";
import { conclusion, isFailure, isOnItsWay, isRefusal } from "./failures.js";
import { PATIENCE_MS } from "./gateway.js";

/** @import { Failure } from "./failures.js" */
/** @import { Gateway } from "./gateway.js" */
/** @import { Known } from "./patience.js" */
/**
 * @typedef {object} Hedging
 * @property {number} [hedgeMs] After this time without an answer, the next gateway is asked too.
 * @property {number} [waitMs] For how long the question lets a gateway wait for a block.
 * @property {Gateway} [prefer] The gateway to ask first, unless it has lied more often than another.
 * @property {() => number} [due] The `performance.now()` from which progress no longer keeps rivals away.
 */

const HEDGE_MS = 300;
/** A page can have megabytes, so a second gateway is asked later than for other reads. */
export const LIST_HEDGE_MS = 1_000;
/** The pause before gateways are asked again for a block that is on its way. It doubles each time. */
export const [MIN_PAUSE_MS, MAX_PAUSE_MS] = [200, 2_000];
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
 * @param {Known} known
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
 * Asks one gateway, and another whenever an answer is slow or invalid, until `ask` accepts one. While a block is on
 * its way, it asks them all again, until the call's time is up.
 * @template T
 * @param {Known} known
 * @param {(gateway: Gateway, signal: AbortSignal) => Promise<T>} ask
 * @param {AbortSignal} signal
 * @param {Hedging} [hedging]
 */
export async function race(known, ask, signal, hedging) {
  // The timeout behind `signal` would not do: each round may make the same progress, which restarts it.
  const end = performance.now() + stepLimitMs(signal, known.timeoutMs);
  let result = await round(known, ask, signal, hedging);
  for (let pauseMs = MIN_PAUSE_MS; ; pauseMs = Math.min(2 * pauseMs, MAX_PAUSE_MS)) {
    const leftMs = end - performance.now();
    if ("found" in result || !isOnItsWay(result.failures, known.faults) || leftMs <= 0) return result;
    try {
      await sleep(Math.min(pauseMs, leftMs), signal);
    } catch (error) {
      if (error instanceof TimeUp) return result;
      throw error;
    }
    const next = await round(known, ask, signal, hedging);
    // A round that the timeout has cut short has not heard all gateways.
    if ("failures" in next && signal.aborted) return result;
    result = next;
  }
}

/**
 * Asks each gateway at most once.
 * @template T
 * @param {Known} known
 * @param {(gateway: Gateway, signal: AbortSignal) => Promise<T>} ask
 * @param {AbortSignal} signal
 * @param {Hedging} [hedging]
 * @returns {Promise<{ gateway: Gateway, found: T } | { failures: Failure[] }>}
 */
async function round({ gateways, faults }, ask, signal, { hedgeMs = HEDGE_MS, waitMs = 0, prefer, due } = {}) {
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

/**
 * How much longer to wait for slow gateways, if enough others have answered since `begun`.
 * @param {number} begun
 */
export function stragglerWaitMs(begun) {
  return Math.min(Math.max(4 * (performance.now() - begun), 20), 500);
}
