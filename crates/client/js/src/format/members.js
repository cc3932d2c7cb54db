// The members of an epoch.

import { withJson } from "../json-form.js";
import { concatAll, utf8 } from "./bytes.js";
import { Reader, optional, short, tag, u16, u32, u64 } from "./layout.js";
import { sha256 } from "./sha256.js";

/**
 * No signature covers the addresses `peer` and `api`, so they are only hints.
 * @typedef {object} Member
 * @property {string} name
 * @property {Uint8Array} vote
 * @property {Uint8Array} transport
 * @property {Uint8Array | null} store
 * @property {string} peer
 * @property {string} api
 * @property {string[]} [unproven] Names the addresses, if they are from a gateway or a proof.
 */

export const MAX_MEMBERS = 100;

/**
 * The size of a quorum. Two quorums share a correct member.
 * @param {number} members
 * @param {number} faults
 */
export const strongQuorum = (members, faults) => Math.floor((members + faults) / 2) + 1;

/**
 * The most faulty members that a ledger of this size can tolerate.
 * @param {number} members
 */
export const mostFaults = (members) => Math.floor((members - 1) / 3);

/** @param {Member} member */
const identity = ({ name, vote, transport, store }) => [short(utf8(name)), vote, transport, optional(store)];

/**
 * Says in each member that whoever sent it could choose its addresses.
 * @template {{ members: readonly Member[] }} T
 * @param {T} set
 */
export function withUnprovenAddresses(set) {
  for (const member of set.members) member.unproven = ["peer", "api"];
  return set;
}

export class MemberSet {
  /**
   * @param {bigint} after The height of the last block before the epoch.
   * @param {number} faults
   * @param {readonly Member[]} members
   * @param {boolean} [standby] That of the genesis.
   */
  constructor(after, faults, members, standby = false) {
    this.after = after;
    this.faults = faults;
    this.members = members;
    /** Whether the first member is a primary that signs alone, and the second its standby. */
    this.isPair = standby && members.length === 2;
    this.quorum = this.isPair ? 1 : strongQuorum(members.length, faults);
    withJson(this);
  }

  /**
   * These members on the ledger of `genesis`. A leaf does not say whether two members are a pair.
   * @param {{ standby: boolean }} genesis
   */
  on({ standby }) {
    return new MemberSet(this.after, this.faults, this.members, standby);
  }

  /**
   * Whether a signature of the member with this index counts. A standby's does not (P2).
   * @param {number} member
   */
  counts(member) {
    return this.isPair ? member === 0 : this.members[member] !== undefined;
  }

  /** @param {Uint8Array} leaf */
  static fromLeaf(leaf) {
    return Reader.whole(leaf, (reader) => {
      const member = () => ({
        name: reader.text(),
        vote: reader.fixed(32),
        transport: reader.fixed(32),
        store: reader.optional(() => reader.fixed(16)),
        peer: reader.text(),
        api: reader.text(),
      });
      return new MemberSet(reader.u64(), reader.u16(), reader.list(MAX_MEMBERS, member));
    });
  }

  leaf() {
    const seats = this.members.flatMap((one) => [...identity(one), short(utf8(one.peer)), short(utf8(one.api))]);
    return concatAll([u64(this.after), u16(this.faults), u32(this.members.length), ...seats]);
  }

  /**
   * The hash by which a header names these members.
   * @param {Uint8Array} ledger
   * @param {bigint} epoch
   */
  hash(ledger, epoch) {
    const head = [tag("members"), ledger, u64(epoch), u16(this.faults), u16(this.members.length)];
    return sha256(...head, ...this.members.flatMap(identity));
  }
}
