// The last calls of a contract. A gateway lists them, and must then prove each with a receipt.
import { ProofError } from "../errors.js";
import { hex } from "../format/bytes.js";
import { conclusion } from "../ledger/failures.js";
import { LIST_HEDGE_MS, race } from "../ledger/hedging.js";
import { provenOutcome } from "../ledger/receipts.js";
import { progress } from "../wire/waiting.js";

/** @import { Core } from "../ledger/core.js" */
/** @import { Gateway } from "../ledger/gateway.js" */
/** @import { Committed, Failed } from "../ledger/outcome.js" */
/**
 * Only each `outcome` is proven.
 * @typedef {object} RecentCalls
 * @property {{ outcome: Committed | Failed, fuel: bigint, unproven: string[] }[]} calls The newest first.
 * @property {number} unproven How many more it lists without a receipt, as it does for a pruned block.
 * @property {string[]} unprovenFields What other results have in `unproven`.
 * @property {{ committed: bigint, failed: bigint, fuel: bigint }} totals Since the gateway's start.
 * @property {{ index: number, address: string }} gateway
 */

/** As many as a node keeps. */
export const MAX_RECENT = 100;
/** The newest call may have no certificate yet. */
const RECEIPT_WAIT_MS = 500;

/**
 * @param {Core} core @param {Gateway} gateway @param {string} name @param {number} limit @param {AbortSignal} signal
 * @returns {Promise<RecentCalls>}
 */
async function reportOf(core, gateway, name, limit, signal) {
  const answer = await gateway.call("GetContractCalls", { name }, signal);
  const { recent, ...totals } = answer;
  const [listed, calls] = [recent.slice(0, limit), /** @type {RecentCalls["calls"]} */ ([])];
  for (const [at, { txid, fuel }] of listed.entries()) {
    const request = { txid, waitMs: at === 0 ? RECEIPT_WAIT_MS : 0 };
    await core.ask(gateway, "GetOutcome", request, signal, async ({ receipt, refused, unknown }) => {
      if (refused || unknown) return;
      if (!receipt) throw new ProofError("it sends no outcome for a call that it lists");
      calls.push({ outcome: await provenOutcome(core, gateway, receipt, signal, txid), fuel, unproven: ["fuel"] });
    });
    progress(signal);
  }
  await core.judge(gateway, "GetContractCalls", answer, () => {
    if (new Set(listed.map(({ txid }) => hex(txid))).size < listed.length)
      throw new ProofError("it lists a call twice");
    if (calls.some(({ outcome }) => outcome.signed.transaction.app !== name)) {
      throw new ProofError("it lists a transaction that is no call of this contract");
    }
  });
  calls.sort(({ outcome: a }, { outcome: b }) => Number(b.height - a.height) || b.index - a.index);
  const { index, address } = gateway;
  const unprovenFields = ["totals", "unproven", "completeness"];
  return { calls, unproven: listed.length - calls.length, unprovenFields, totals, gateway: { index, address } };
}

/**
 * The first report that has calls and proves them all. A node forgets its calls at a restart, and loses receipts when
 * it prunes. So if no report is whole, returns the one that proves the most.
 * @param {Core} core @param {string} name @param {number} limit @param {AbortSignal} signal
 */
export async function recentCalls(core, name, limit, signal) {
  /** @type {RecentCalls[]} */
  const partial = [];
  /** @param {Gateway} gateway @param {AbortSignal} signal */
  async function ask(gateway, signal) {
    const report = await reportOf(core, gateway, name, limit, signal);
    if (report.calls.length > 0 && report.unproven === 0) return report;
    partial.push(report);
    throw gateway.error("NOT_FOUND", "it lacks calls or their receipts");
  }
  const result = await race(core, ask, signal, { hedgeMs: LIST_HEDGE_MS });
  if ("found" in result) return result.found;
  if (partial.length === 0) throw conclusion(result.failures, core.gateways.length, core.faults);
  return partial.sort((a, b) => b.calls.length - a.calls.length || a.unproven - b.unproven)[0];
}
