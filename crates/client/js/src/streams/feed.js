// One gateway's blocks from a height on, by a stream or by polling. Each block is verified.

import { ProofError } from "../errors.js";
import { equal } from "../format/bytes.js";
import { checkedBlock, provenHeader } from "../ledger/blocks.js";
import { hasStatus, isFailure } from "../ledger/failures.js";
import { sleep } from "../wire/waiting.js";
import { certifiedHeight, isStray } from "./strays.js";

/** @import { Block } from "../ledger/blocks.js" */
/** @import { Gateway } from "../ledger/gateway.js" */
/** @import { Core } from "../ledger/core.js" */

const POLL_INTERVAL_MS = 250;
// How many blocks a polling client asks for at once. A browser has few connections.
const POLLED_AT_ONCE = 3;
// Anyone can invent blocks without a certificate. Beyond these amounts, the client asks for a proof of the last one.
const [MAX_UNPROVEN_BYTES, MAX_UNPROVEN_BLOCKS] = [32 << 20, 256];

/**
 * Yields runs of linked blocks, of which the last is proven, and with it all others. It ends only by an error.
 * @param {Core} core
 * @param {Gateway} gateway
 * @param {bigint} height
 * @param {AbortSignal} signal
 * @returns {AsyncGenerator<Block[], Block[]>}
 */
export async function* provenRuns(core, gateway, height, signal) {
  try {
    return yield* runs(core, gateway, height, signal);
  } catch (error) {
    if (!isFailure(error) || isStray(error) || hasStatus(error, "UNAVAILABLE", "DEADLINE_EXCEEDED", "DATA_LOSS"))
      throw error;
    // A call outlasts a broken connection, so another ledger may have refused it, or sent its own blocks.
    const later = await certifiedHeight(core, gateway, signal).catch((failure) => failure);
    throw isStray(later) ? later : error;
  }
}

/**
 * @param {Core} core @param {Gateway} gateway @param {bigint} height @param {AbortSignal} signal
 * @returns {AsyncGenerator<Block[], Block[]>}
 */
async function* runs(core, gateway, height, signal) {
  const method = core.transport.streams === false ? "GetBlock" : "Subscribe";
  const answers =
    method === "Subscribe" ? subscribed(core, gateway, height, signal) : polled(core, gateway, height, signal);
  /** @type {Block[]} */
  let run = [];
  let bytes = 0;
  for await (const answer of answers) {
    const block = await core.judge(gateway, method, answer, async () => {
      const found = await checkedBlock(core, gateway, answer, height, signal);
      const previous = run.at(-1);
      if (previous && !equal(previous.header.hash, found.header.parent)) {
        throw new ProofError(`its block ${height} does not follow the previous one`, "links");
      }
      return found;
    });
    height += 1n;
    run.push(block);
    for (const { tx, result } of answer.txs) bytes += (tx?.payload.length ?? 0) + result.length + 512;
    if (block.signers.length === 0) {
      if (bytes < MAX_UNPROVEN_BYTES && run.length < MAX_UNPROVEN_BLOCKS) continue;
      const { header } = await provenHeader(core, block.header.height, signal).catch((error) => {
        if (error instanceof ProofError) throw error;
        throw gateway.error("UNAVAILABLE", "it sends blocks that no certificate proves");
      });
      await core.judge(gateway, method, answer, async () => checkHash(block, header.hash));
    }
    yield run;
    [run, bytes] = [[], 0];
  }
  throw gateway.error("UNAVAILABLE", "it ended the stream");
}

/**
 * @param {Block} block
 * @param {Uint8Array} proven
 */
export function checkHash({ header }, proven) {
  if (!equal(header.hash, proven)) throw new ProofError(`its block ${header.height} is not the certified one`, "links");
}

/** @param {Core} core @param {Gateway} gateway @param {bigint} height @param {AbortSignal} signal */
async function* subscribed(core, gateway, height, signal) {
  await certifiedHeight(core, gateway, signal);
  yield* gateway.stream("Subscribe", { fromHeight: height }, signal);
}

/** @param {Core} core @param {Gateway} gateway @param {bigint} height @param {AbortSignal} signal */
async function* polled(core, gateway, height, signal) {
  for (;;) {
    const certified = await certifiedHeight(core, gateway, signal);
    while (height <= certified) {
      const asked = [];
      while (height <= certified && asked.length < POLLED_AT_ONCE) {
        asked.push(gateway.call("GetBlock", { height: height++ }, signal));
      }
      yield* await Promise.all(asked);
    }
    await sleep(POLL_INTERVAL_MS, signal);
  }
}
