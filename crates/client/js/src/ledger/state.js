// Reads leaves of the state: proven at a certified block, or on one node's word.
import { InputError, ProofError } from "../errors.js";
import { asU64, quoted } from "../format/bytes.js";
import { ProvenState } from "../proof/state.js";
import { asDuration } from "./core.js";
import { sleep } from "../wire/waiting.js";
import { isTooOld } from "./failures.js";

/** @import { ReadLocalResponse } from "../wire/messages.js" */
/** @import { Core } from "./core.js" */
/** @import { Gateway, Request } from "./gateway.js" */
/**
 * How new a proven state must be.
 * @typedef {object} Freshness
 * @property {"current" | "proven"} [guarantee] A `current` state includes every write that was acknowledged before the
 *   call, which needs answers from a quorum. A `proven` one is that of some certified block.
 * @property {bigint | number} [atLeast] The lowest height of the block.
 * @property {number} [maxAgeMs] For `proven`. An idle ledger makes no blocks, so the read may fall back to `current`.
 */
/** @typedef {{ state: ProvenState, signers: number[], silentMs: bigint }} Read */

// How long a gateway may wait for a block that is new enough.
const BLOCK_WAIT_MS = 500;
const RETRY_MS = 50;

/**
 * Returns an answer if it repeats the time of the request. Otherwise it may be a replay (X4).
 * @template {{ askedMs: bigint }} T
 * @param {{ askedMs: bigint }} request
 * @param {T | null} answer
 */
export function checkEcho(request, answer) {
  if (answer?.askedMs !== request.askedMs) throw new ProofError("it answers another request");
  return answer;
}

/**
 * @template T
 * @param {Core} core @param {Gateway} gateway @param {Request<"ReadLocal">} query @param {AbortSignal} signal
 * @param {(answer: ReadLocalResponse) => T} check
 */
export function askLocal(core, gateway, query, signal, check) {
  const request = { ...query, askedMs: BigInt(Date.now()) };
  return core.ask(gateway, "ReadLocal", request, signal, (answer) => check(checkEcho(request, answer)));
}

/**
 * One gateway's proof of `keys`.
 * @param {Core} core
 * @param {Gateway} gateway
 * @param {Uint8Array[]} keys
 * @param {{ atLeast?: bigint, notBeforeMs?: bigint }} block
 * @param {AbortSignal} signal
 * @returns {Promise<Read>}
 */
export function askState(core, gateway, keys, { atLeast = 0n, notBeforeMs = 0n }, signal) {
  const request = { keys, atLeast, notBeforeMs, waitMs: BLOCK_WAIT_MS, askedMs: BigInt(Date.now()) };
  return core.ask(gateway, "ProveState", request, signal, async (answer) => {
    const state = ProvenState.fromMessage(checkEcho(request, answer));
    await core.learnSigners(gateway, state, signal);
    const { signers, header } = await state.verify(core.trust, keys);
    if (header.height < atLeast || header.timeMs < notBeforeMs) {
      throw new ProofError("its block is older than the request allows", "state");
    }
    core.observe(header);
    return { state: state.withHandovers(core.trust), signers, silentMs: answer.silentMs };
  });
}

/**
 * The first valid proof of `keys`. Throws a `TooOldError` if no gateway has a block that is new enough.
 * @param {Core} core
 * @param {Uint8Array[]} keys
 * @param {{ atLeast?: bigint, notBeforeMs?: bigint }} block
 * @param {AbortSignal} signal
 */
export function proveState(core, keys, block, signal) {
  return core.firstValid((gateway, signal) => askState(core, gateway, keys, block, signal), signal, {
    waitMs: BLOCK_WAIT_MS,
  });
}

/**
 * A linearizable read (X1). Null if a quorum says that there is no block yet, so that a genesis of format 1 or 2 is
 * the state.
 * @param {Core} core @param {Uint8Array[]} keys @param {AbortSignal} signal
 */
export async function currentState(core, keys, signal, atLeast = 0n) {
  for (let isLast = core.readIndex.waitsForAll; ; isLast = true) {
    const index = await core.readIndex.height(signal);
    if (index === 0n && atLeast === 0n) return null;
    try {
      return await proveState(core, keys, { atLeast: index > atLeast ? index : atLeast }, signal);
    } catch (error) {
      if (index <= atLeast || !isTooOld(error)) throw error;
      if (core.trust.members.isPair && !signal.aborted) {
        // The primary's mark is true, but the block's certificate may wait for the standby (P4).
        await sleep(RETRY_MS, signal);
        continue;
      }
      if (isLast) throw error;
      // No gateway has reached the index, so a member may have overstated its height.
      core.readIndex.waitsForAll = true;
    }
  }
}

/**
 * @param {Core} core @param {Uint8Array[]} keys @param {Freshness} freshness @param {AbortSignal} signal
 * @returns {Promise<Read | null>}
 */
export async function readState(core, keys, { guarantee = "current", atLeast = 0n, maxAgeMs = Infinity }, signal) {
  const lowest = asU64(atLeast, "atLeast");
  const notBeforeMs = BigInt(Math.floor(Math.max(core.clock.now() - asDuration(maxAgeMs, "maxAgeMs"), 0)));
  if (guarantee === "current") return currentState(core, keys, signal, lowest);
  if (guarantee !== "proven") throw new InputError(`this read has no guarantee ${quoted(guarantee)}`);
  try {
    return await proveState(core, keys, { atLeast: lowest, notBeforeMs }, signal);
  } catch (error) {
    // The newest block may be old, or there may be none.
    if (!isTooOld(error) || (lowest > 0n && notBeforeMs === 0n)) throw error;
    return currentState(core, keys, signal, lowest).catch((later) =>
      Promise.reject(later === signal.reason || later instanceof ProofError ? later : error),
    );
  }
}
