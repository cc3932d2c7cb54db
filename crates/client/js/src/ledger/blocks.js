// Reads one block, and verifies its transactions, its results and its place in the ledger.
import { ClientError, ProofError, TooOldError } from "../errors.js";
import { equal } from "../format/bytes.js";
import { REGISTRY_KEY } from "../format/leaves.js";
import { blockFromMessage } from "../proof/block.js";
import { sleep } from "../wire/waiting.js";
import { firstKept, saysRemoved } from "./failures.js";
import { PATIENCE_MS } from "./gateway.js";
import { certify, readHeaders } from "./headers.js";
import { currentState, proveState } from "./state.js";

/** @import { BlockContents } from "../proof/block.js" */
/** @import { Block as BlockMessage } from "../wire/messages.js" */
/** @import { Core } from "./core.js" */
/** @import { Gateway } from "./gateway.js" */
/** @typedef {Omit<BlockContents, "certificate"> & { signers: number[] }} Block */

// A block gets its certificate a moment after it is executed.
const CERTIFICATE_RETRY_MS = 100;

/**
 * Checks a gateway's block at `height`. If it has no certificate, `signers` is empty and the block is NOT proven.
 * @param {Core} core
 * @param {Gateway} gateway
 * @param {BlockMessage} answer
 * @param {bigint} height
 * @param {AbortSignal} signal
 * @returns {Promise<Block>}
 */
export async function checkedBlock(core, gateway, answer, height, signal) {
  const { header, certificate, transactions } = blockFromMessage(answer);
  core.trust.checkLedger(header.ledger);
  if (header.height !== height) throw new ProofError(`it sends block ${header.height} for block ${height}`, "links");
  const signers = certificate ? await certify(core, gateway, [header], certificate, signal) : [];
  return { header, signers, transactions };
}

/**
 * The proven header at `height`, if it has a certificate soon.
 * @param {Core} core
 * @param {bigint} height
 * @param {AbortSignal} signal
 */
export async function provenHeader(core, height, signal) {
  for (const end = performance.now() + PATIENCE_MS; ; await sleep(CERTIFICATE_RETRY_MS, signal)) {
    const [found] = (await readHeaders(core, { from: height, limit: 1 }, signal)).headers;
    if (found) return found;
    if (performance.now() > end) throw new TooOldError(`no certificate proves block ${height} yet`);
  }
}

/**
 * The height of a block that includes every acknowledged write. If no quorum answers soon, it is the newest one that a
 * gateway proves, and `isCurrent` is false. 0 if there is no block.
 * @param {Core} core @param {AbortSignal} signal
 */
export async function newestBlock(core, signal) {
  try {
    const timeoutMs = Math.min(PATIENCE_MS, core.timeoutMs / 2);
    const read = await core.briefly(signal, timeoutMs, (signal) => currentState(core, [REGISTRY_KEY], signal));
    return { height: read?.state.header.height ?? 0n, isCurrent: true };
  } catch (error) {
    if (!(error instanceof ClientError || error instanceof ProofError)) throw error;
    const [newest] = (await readHeaders(core, { from: 0n, limit: 1 }, signal).catch(orEarlierLie(error))).headers;
    if (newest) return { height: newest.header.height, isCurrent: false };
    // An empty page proves nothing, so the gateways must have no state either.
    const read = await proveState(core, [REGISTRY_KEY], {}, signal).catch((later) =>
      later instanceof TooOldError ? null : Promise.reject(later),
    );
    return { height: read?.state.header.height ?? 0n, isCurrent: false };
  }
}

/** @param {Error} earlier */
const orEarlierLie = (earlier) => (/** @type {unknown} */ later) =>
  Promise.reject(earlier instanceof ProofError && later instanceof ClientError ? earlier : later);

/**
 * One gateway's block, proven by its own certificate or a later one.
 * @param {Core} core @param {Gateway} gateway @param {bigint} height @param {AbortSignal} signal
 * @returns {Promise<Block>}
 */
export async function askBlock(core, gateway, height, signal) {
  const answer = await gateway.call("GetBlock", { height }, signal).catch((error) => {
    // A program that went on from such a block would never get past the gap.
    if (saysRemoved(error)) error.firstKept = firstKept([error], height);
    throw error;
  });
  return core.judge(gateway, "GetBlock", answer, async () => {
    const block = await checkedBlock(core, gateway, answer, height, signal);
    if (block.signers.length > 0) return block;
    const { header, signers } = await provenHeader(core, height, signal).catch((error) => {
      if (error instanceof ProofError) throw error;
      throw gateway.error("FAILED_PRECONDITION", `its block has no certificate: ${error?.message}`);
    });
    if (equal(header.hash, block.header.hash)) return { ...block, signers };
    throw new ProofError("it sends another block than the certified one", "links");
  });
}

/** @param {Core} core @param {bigint} wanted 0 for the newest. @param {AbortSignal} signal @returns {Promise<Block>} */
export async function readBlock(core, wanted, signal) {
  const height = wanted || (await newestBlock(core, signal)).height;
  if (height === 0n) throw new TooOldError("the ledger has no block yet", { code: "Q0506" });
  return core.firstValid((gateway, signal) => askBlock(core, gateway, height, signal), signal);
}
