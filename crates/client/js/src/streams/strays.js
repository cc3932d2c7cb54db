// Gateways that serve another ledger, as after a reopening, or after a testnet was made anew on the same ports.
//
// A request for blocks names no ledger, so such a gateway would just wait for a height that it lacks. Its status names
// the ledger, and needs no key.

import { ClientError, OTHER_LEDGER } from "../errors.js";
import { equal, hex } from "../format/bytes.js";
import { newestBlock } from "../ledger/blocks.js";
import { isAgreed, isFailure, summary } from "../ledger/failures.js";
import { PATIENCE_MS } from "../ledger/gateway.js";
import { NoAnswerError } from "../wire/grpc.js";

/** @import { Core } from "../ledger/core.js" */
/** @import { Gateway } from "../ledger/gateway.js" */

const STRAY = "OTHER_LEDGER";

/**
 * Whether a gateway has said that it serves another ledger.
 * @param {unknown} error
 * @returns {error is NoAnswerError & { reason: "OTHER_LEDGER" }}
 */
export function isStray(error) {
  return error instanceof NoAnswerError && error.reason === STRAY;
}

/**
 * Whether the ledger was replaced, if `strays` gateways serve another one, and `own` gateways this one.
 * @param {Core} core @param {number} strays @param {number} own
 */
export function isOutvoted({ gateways, faults }, strays, own) {
  return isAgreed(strays, gateways.length, faults) && strays > own;
}

/**
 * The height up to which a gateway says that it has certified blocks of the client's ledger.
 * @param {Core} core @param {Gateway} gateway @param {AbortSignal} signal
 */
export async function certifiedHeight({ trust }, gateway, signal) {
  const { ledgerId, certified } = await gateway.call("GetStatus", {}, signal);
  if (equal(ledgerId, trust.ledger)) return certified;
  const why = `it serves the ledger ${hex(ledgerId.subarray(0, 32))}, but the genesis is of ${hex(trust.ledger)}`;
  throw Object.assign(gateway.error("ABORTED", why), { reason: STRAY, code: OTHER_LEDGER });
}

/**
 * What the gateways of another ledger say, if the ledger was replaced; otherwise null. Another ledger can cause any
 * error: it lacks the block, refuses the token, or has other signers.
 * @param {Core} core @param {AbortSignal} signal
 */
export async function outvotingStrays(core, signal) {
  const ask = (/** @type {AbortSignal} */ signal) =>
    Promise.all(core.gateways.map((one) => certifiedHeight(core, one, signal).catch((failure) => failure)));
  const answers = await core.within({ signal, timeoutMs: PATIENCE_MS }, ask);
  const strays = answers.filter(isStray);
  return isOutvoted(core, strays.length, answers.filter((one) => typeof one === "bigint").length) ? strays : null;
}

/**
 * The height after that of the newest block, where a stream begins unless the caller chooses.
 * @param {Core} core @param {AbortSignal} signal
 */
export async function nextHeight(core, signal) {
  try {
    return (await core.within({ signal }, (signal) => newestBlock(core, signal))).height + 1n;
  } catch (error) {
    if (!(error instanceof ClientError || isFailure(error))) throw error;
    const strays = await outvotingStrays(core, signal);
    if (!strays) throw error;
    throw new ClientError(`the gateways serve another ledger: ${summary(strays)}`, { code: OTHER_LEDGER });
  }
}
