// Members, clients, operators and proposals, as one gateway reports them. Nothing here is proven.
import { InputError, ProofError } from "../errors.js";
import { asBytes, compare, quoted } from "../format/bytes.js";
import { REGISTRY_MODES } from "../format/genesis.js";
import { decodeAccessProposal, decodeMemberProposal } from "../format/governance.js";
import { decodeKeyRecord } from "../format/leaves.js";
import { MemberSet } from "../format/members.js";
import { isFailure } from "./failures.js";
import { TimeUp } from "./hedging.js";
import { MAX_ITEMS, asLimit } from "./lists.js";
import { asRoleName } from "./roles.js";

/** @import { Access, Members } from "../wire/messages.js" */
/** @import { Core } from "./core.js" */
/**
 * @typedef {object} AccessOptions
 * @property {"clients" | "formerClients" | "operators" | "proposals" | "holders"} [list] Without it, only the settings.
 * @property {Uint8Array | null} [after] The `next` of the previous page.
 * @property {number} [limit]
 * @property {string} [name] Only the clients with this name, or the `holders` of this role, which come as `clients`. A page
 *   can then be empty although more follow. An empty name matches all clients.
 */

const LISTS = ["clients", "formerClients", "operators", "proposals", "holders"];
// Gateways leave out the proposals that a client of these rules could not decode.
const KNOWN_RULES = 7;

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

/** @param {Core} core @param {AccessOptions} options @param {AbortSignal} signal */
export function reportedAccess(core, { list, after = null, limit = MAX_ITEMS, name = "" }, signal) {
  if (list !== undefined && !LISTS.includes(list)) {
    throw new InputError(`list must be one of ${LISTS.map(quoted).join(", ")}, not ${quoted(list)}`);
  }
  if (typeof name !== "string") throw new InputError("name must be a string");
  if (list === "holders") asRoleName(name);
  const page = { after: asBytes(after ?? "", "after"), limit: asLimit(limit, MAX_ITEMS), name };
  /** @param {Access} answer */
  function check(answer) {
    const registry = REGISTRY_MODES.find((mode) => mode === answer.registry);
    if (!registry) throw new ProofError(`it reports the unknown mode ${quoted(answer.registry)}`);
    const next = answer.next.length > 0 ? answer.next : null;
    if (next && compare(next, page.after) <= 0) throw new ProofError("its list does not advance");
    if ([...answer.clients, ...answer.operators].some(({ key }) => key.length !== 32)) {
      throw new ProofError("it lists a key that is no public key");
    }
    const clients = answer.clients.map((one) => ({
      ...one,
      record: one.record.length ? decodeKeyRecord(one.record) : null,
    }));
    const proposals = answer.proposals.map(({ id, pending }) => ({ id, ...decodeAccessProposal(pending) }));
    return { ...answer, registry, clients, proposals, next, unproven: ["*"] };
  }
  const request = { ...(list && { [list]: page }), rules: KNOWN_RULES };
  return core.firstValid((gateway, signal) => core.ask(gateway, "GetAccess", request, signal, check), signal);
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
