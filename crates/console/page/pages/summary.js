// One line about a block, for lists of blocks.

import { oneLine } from "../proof/operations.js";
import { ReadDeniedError } from "../sdk/index.js";
import { h } from "../ui/dom.js";
import { count } from "../ui/words.js";

/** A full block takes about 10,000 hashes to verify, so a list reads only small ones. */
const [MAX_TRANSACTIONS, MAX_BYTES] = [32, 32 * 1024];

/** What the header alone says. @param {import("../live/chain.js").Certified} block */
export function counted({ header: { transactionCount } }) {
  return h("span.soft", null, transactionCount ? count(transactionCount, "transaction") : "no transactions");
}

/**
 * Names the first operation of a small block. If that is not to be had in time, counts its transactions.
 * @param {import("../sdk/index.js").Ledger} ledger @param {import("../live/chain.js").Certified} block
 * @param {{ signal: AbortSignal, timeoutMs?: number }} options
 * @param {(error: ReadDeniedError) => void} [onForbidden]
 */
export async function summaryOf(ledger, block, options, onForbidden) {
  const { height, transactionCount } = block.header;
  if (transactionCount === 0 || transactionCount > MAX_TRANSACTIONS || block.blockBytes > MAX_BYTES)
    return counted(block);
  const whole = await ledger.block(height, options).catch((error) => {
    if (error instanceof ReadDeniedError) onForbidden?.(error);
  });
  if (!whole) return counted(block);
  const failed = whole.transactions.filter(({ result }) => result.kind !== "committed").length;
  const failures = failed > 0 && h("span.soft", null, transactionCount > 1 ? ` (${failed} failed)` : " (failed)");
  return [oneLine(whole.transactions[0], transactionCount - 1), failures];
}
