// The ledger from which a ledger was reopened. Older blocks and receipts belong to that one.

import { equal } from "../format/bytes.js";
import { withJson } from "../json-form.js";
import { race } from "../ledger/hedging.js";

/** @import { Core } from "../ledger/core.js" */
/** @import { Gateway } from "../ledger/gateway.js" */
/** @import { Predecessor } from "../wire/messages.js" */

const STATUS_TIMEOUT_MS = 2_000;

/** @param {Predecessor} a @param {Predecessor} b */
const isSame = (a, b) =>
  equal(a.ledgerId, b.ledgerId) && a.endHeight === b.endHeight && a.openingHeight === b.openingHeight;

/**
 * The predecessor that f + 1 gateways name, or all that the client knows.
 * @param {Core} core
 * @param {AbortSignal} signal
 * @returns {Promise<Predecessor | null>}
 */
export async function agreedPredecessor(core, signal) {
  const needed = Math.min(core.faults + 1, core.gateways.length);
  /** @type {Predecessor[]} */
  const named = [];
  let left = core.gateways.length;
  /** @param {Gateway} gateway @param {AbortSignal} signal */
  async function ask(gateway, signal) {
    const { predecessor } = await gateway.call("GetStatus", {}, signal).finally(() => left--);
    if (predecessor) named.push(predecessor);
    if (predecessor && named.filter((other) => isSame(other, predecessor)).length >= needed) return predecessor;
    if (named.length + left < needed) return null;
    throw gateway.error("UNKNOWN", "too few gateways agree with it");
  }
  const options = { signal, timeoutMs: STATUS_TIMEOUT_MS };
  const result = await core.within(options, (signal) => race(core, ask, signal, { hedgeMs: 0 }));
  return "found" in result ? withJson(result.found) : null;
}
