// Verifies the votes in the replicas' records. A record with one false vote is discarded whole, and its gateway named.

import { Members } from "../live/members.js";
import { ProofError, decodeStatement, hex, verifyStatement } from "../sdk/index.js";

/** @typedef {{ member: number, statement: Uint8Array, signature: Uint8Array, atUs: bigint }} Seen */
/** `us` is the reported time of sending or receipt. @typedef {import("../sdk/index.js").Statement & { member: number, us: number }} Vote */

/** A slot has at most this many votes of each member: in two epochs, one of each kind. A liar can sign any number. */
export const VOTES_OF_MEMBER = 10;

/** Checks each signature once, although every replica's record repeats it. */
export class Votes {
  /** @type {Map<string, Promise<import("../sdk/index.js").Statement>>} */
  #checked = new Map();
  #live;
  #epoch;

  /** @param {import("../live/live.js").Live} live @param {bigint} epoch Votes of other epochs are left out. */
  constructor(live, epoch) {
    this.#live = live;
    this.#epoch = epoch;
  }

  /** @param {number} gateway @param {readonly Seen[]} record @returns {Promise<Vote[] | null>} */
  async verified(gateway, record) {
    /** @type {Vote[]} */
    const votes = [];
    const members = new Members(this.#live.ledger.trust, this.#epoch);
    // One after the other, so that a liar causes the work of one false vote at most.
    for (const seen of record) {
      try {
        if (decodeStatement(seen.statement).epoch !== this.#epoch) continue;
        if (votes.filter(({ member }) => member === seen.member).length === VOTES_OF_MEMBER) continue;
        votes.push({ ...(await this.#check(seen)), member: seen.member, us: Number(seen.atUs) });
      } catch (error) {
        if (!(error instanceof ProofError)) throw error;
        this.#live.lies.add({ gateway: { index: gateway }, method: "GetActivity", check: error.message, answer: seen });
        return null;
      }
    }
    // A backup can sign a proposal too, and a standby any vote, but that means nothing.
    return votes.filter(
      ({ kind, view, member }) =>
        (kind !== "pre-prepare" && kind !== "new-view" && !members.isPair) || member === members.primary(view ?? 0n),
    );
  }

  /** @param {Seen} seen */
  #check(seen) {
    const name = `${seen.member} ${hex(seen.signature)} ${hex(seen.statement)}`;
    const checked = this.#checked.get(name) ?? verifyStatement(this.#live.ledger.trust, seen);
    this.#checked.set(name, checked);
    return checked;
  }
}

/** The first item of each member, in order of time. @template {{ member: number, us: number }} T @param {readonly T[]} items */
export const firstOfEach = (items) =>
  items
    .toSorted((a, b) => a.us - b.us)
    .filter((item, at, all) => all.findIndex(({ member }) => member === item.member) === at);

/** The members that occur in `items`. @param {readonly { member: number }[]} items */
export const sendersOf = (items) => [...new Set(items.map(({ member }) => member))].sort((a, b) => a - b);
