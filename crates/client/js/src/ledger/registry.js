// The members of an epoch, and what gateways report of the members and of themselves.
import { decodeMemberProposal } from "../format/governance.js";
import { MemberSet } from "../format/members.js";
import { isFailure } from "./failures.js";
import { TimeUp } from "./hedging.js";

/** @import { Members } from "../wire/messages.js" */
/** @import { Core } from "./core.js" */

/** @param {Core} core @param {AbortSignal} signal */
export function reportedMembers(core, signal) {
  /** @param {Members} answer */
  function check({ epoch, height, approvals, members, nextMembers, proposals }) {
    const read = (/** @type {Uint8Array} */ leaf) => MemberSet.fromLeaf(leaf).on(core.trust.genesis);
    const next = nextMembers.length > 0 ? read(nextMembers) : null;
    const pending = proposals.map(({ id, pending }) => ({ id, ...decodeMemberProposal(pending) }));
    return { epoch, height, approvals, ...read(members), next, proposals: pending, unproven: ["*"] };
  }
  return core.firstValid((gateway, signal) => core.ask(gateway, "GetMembers", {}, signal, check), signal);
}

/**
 * Each gateway's status, or why it sends none.
 * @param {Core} core
 * @param {AbortSignal} signal
 */
export function reportedStatus(core, signal) {
  const asked = core.gateways.map(async (gateway) => {
    const { index, address } = gateway;
    try {
      return { index, address, status: await gateway.call("GetStatus", {}, signal), error: null, unproven: ["*"] };
    } catch (error) {
      if (!isFailure(error) && !(error instanceof TimeUp)) throw error;
      return { index, address, status: null, error: error.message, unproven: ["*"] };
    }
  });
  return Promise.all(asked);
}

/**
 * The proven members of an epoch.
 * @param {Core} core
 * @param {bigint} epoch
 * @param {AbortSignal} signal
 */
export async function provenMembers(core, epoch, signal) {
  if (epoch > core.trust.epoch) await core.firstValid((gateway, signal) => core.learn(gateway, epoch, signal), signal);
  return core.trust.sets[Number(epoch)];
}
