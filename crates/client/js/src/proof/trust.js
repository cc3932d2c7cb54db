// The root of all trust: the genesis, and the members of the later epochs that handovers have proven.

import { ProofError } from "../errors.js";
import { equal, hex, quoted } from "../format/bytes.js";
import { u16, u64 } from "../format/layout.js";
import { MemberSet, mostFaults } from "../format/members.js";
import { sha256 } from "../format/sha256.js";
import { verifyClient, verifyStrict } from "../format/signatures.js";
import { decodeStatement, statementBytes } from "../format/statement.js";
import { withJson } from "../json-form.js";

/** @typedef {import("../format/genesis.js").Genesis} Genesis */
/** @typedef {import("../format/header.js").Header} Header */
/** @typedef {import("../format/header.js").Certificate} Certificate */
/** @typedef {import("../format/header.js").Handover} Handover */

/** A later block's certificate proves an earlier block that is at most this many windows away. */
export const MAX_LINKED_WINDOWS = 4;
/** The same for the largest window. */
export const MAX_LINKS = MAX_LINKED_WINDOWS * 256;
const MAX_REMEMBERED = 512;

/** The genesis and the known members of each epoch. A `Trust` never changes: `follow` returns a new one. */
export class Trust {
  /** @type {Map<string, Promise<number[]>>} The valid signers of recent certificates, which many receipts share. */
  #checked = new Map();
  /** @type {Uint8Array[]} */
  #hashes = [];

  /**
   * Call `Trust.of`, which believes nothing but the genesis.
   * @private
   * @param {Genesis} genesis
   * @param {readonly MemberSet[]} sets
   * @param {readonly Handover[]} handovers
   */
  constructor(genesis, sets, handovers) {
    this.genesis = genesis;
    this.sets = sets;
    this.handovers = handovers;
    /** The ledger id. */
    this.ledger = genesis.id;
    /** The last epoch whose members are known. */
    this.epoch = BigInt(sets.length - 1);
    /** The members of that epoch. */
    this.members = sets[sets.length - 1];
    withJson(this);
  }

  /** @param {Genesis} genesis */
  static of(genesis) {
    return new Trust(genesis, [new MemberSet(0n, genesis.faults, genesis.members, genesis.standby)], []);
  }

  /**
   * Null if the members are not known.
   * @param {bigint | number} epoch
   * @returns {MemberSet | null}
   */
  membersOf(epoch) {
    return this.sets[Number(epoch)] ?? null;
  }

  /**
   * The handovers that a proof file of `epoch` needs.
   * @param {bigint} epoch
   */
  handoversTo(epoch) {
    return this.handovers.slice(0, Number(epoch));
  }

  /**
   * The epoch of the block at `height`, by the handovers known so far.
   * @param {bigint} height
   */
  owner(height) {
    return BigInt(this.sets.findLastIndex((set, epoch) => epoch === 0 || height > set.after));
  }

  /**
   * @param {Uint8Array} found
   * @param {string} [what]
   */
  checkLedger(found, what = "it") {
    if (equal(found, this.ledger)) return;
    throw new ProofError(
      `${what} is for ledger ${hex(found)}, but the genesis is for ledger ${hex(this.ledger)}`,
      "ledger",
    );
  }

  /** @param {bigint} height */
  #isCheckpoint(height) {
    return height > 0n && height % this.genesis.params.checkpointEvery === 0n;
  }

  /** @param {bigint} epoch */
  #hashOf(epoch) {
    return (this.#hashes[Number(epoch)] ??= this.sets[Number(epoch)].hash(this.ledger, epoch));
  }

  /**
   * Whether a header names the members of the next block. Any checkpoint may be the last block of its epoch, and then
   * names the next members. So while those are unknown, a checkpoint may name any.
   * @param {Header} header
   */
  namesMembers({ epoch, height, membersHash }) {
    if (this.owner(height) !== epoch) return false;
    const next = this.membersOf(epoch + 1n);
    if (next?.after === height) return equal(membersHash, this.#hashOf(epoch + 1n));
    return equal(membersHash, this.#hashOf(epoch)) || (!next && this.#isCheckpoint(height));
  }

  /**
   * Checks that `certificate` proves `header`, and returns the members that signed. If the certificate is for a later
   * block, `links` holds the headers up to that one.
   * @param {Header} header
   * @param {readonly Header[]} links
   * @param {Certificate} certificate
   */
  async signersOf(header, links, certificate) {
    this.checkLedger(header.ledger);
    if (links.length > MAX_LINKED_WINDOWS * Number(this.genesis.params.window)) {
      throw new ProofError("the certified block is too far away", "links");
    }
    const headers = [header, ...links];
    if (!links.every((link, at) => link.follows(headers[at]))) {
      throw new ProofError("the headers between the block and the certificate do not form a chain", "links");
    }
    const last = headers[links.length];
    this.#known(last.epoch);
    if (!headers.every((one) => this.namesMembers(one))) {
      throw new ProofError("a header does not name the members of the next block", "members");
    }
    if (!certificate.isFor(last)) throw new ProofError("the certificate is for another header", "certificate");
    return this.signers(certificate);
  }

  /** @param {bigint} epoch */
  #known(epoch) {
    const set = this.membersOf(epoch);
    if (set) return set;
    throw new ProofError(
      `it belongs to epoch ${epoch}, but no handovers prove who the members of that epoch are`,
      "members",
    );
  }

  /**
   * Checks that a quorum of distinct members signed the certificate, and returns them. Ignores invalid signatures.
   * @param {Certificate} certificate
   */
  async signers(certificate) {
    const { epoch, height } = certificate;
    const set = this.#known(epoch);
    if (this.owner(height) !== epoch) {
      throw new ProofError(`the certificate belongs to epoch ${epoch}, but its block does not`, "certificate");
    }
    const valid = await this.#validSigners(set, certificate);
    if (valid.length >= set.quorum) return [...valid];
    if (set.isPair) {
      const lack = `lacks a valid signature of the primary, ${quoted(set.members[0].name)}`;
      throw new ProofError(`the certificate of block ${height} ${lack}`, "certificate");
    }
    const count = `${valid.length} member${valid.length === 1 ? "" : "s"}`;
    throw new ProofError(
      `the certificate of block ${height} has valid signatures of ${count}, but needs ${set.quorum}`,
      "certificate",
    );
  }

  /**
   * Checks at most one signature of each member.
   * @param {MemberSet} set
   * @param {Certificate} certificate
   */
  #validSigners(set, { kind, epoch, height, headerHash, signatures }) {
    const { members } = set;
    const message = statementBytes(kind, this.ledger, epoch, u64(height), headerHash);
    const votes = signatures
      .slice(0, members.length)
      .filter(({ member }, at, all) => set.counts(member) && all.findIndex((vote) => vote.member === member) === at);
    const name = hex(
      sha256(message, ...votes.flatMap(({ member, signature }) => [u16(member), u16(signature.length), signature])),
    );
    let found = this.#checked.get(name);
    if (!found) {
      const verdicts = votes.map(({ member, signature }) => verifyStrict(members[member].vote, message, signature));
      found = Promise.all(verdicts).then((valid) => votes.filter((_, at) => valid[at]).map(({ member }) => member));
      if (this.#checked.size >= MAX_REMEMBERED) this.#checked.clear();
      this.#checked.set(name, found);
    }
    return found;
  }

  /**
   * Whether a member of the last known epoch signed, after it saw `nonce`, that it has executed up to a height.
   * @param {import("../format/message.js").Message} mark A `Mark`.
   * @param {Uint8Array} nonce
   */
  async holdsMark({ member, epoch, executed, signature }, nonce) {
    const signer = this.members.members[member];
    if (epoch !== this.epoch || !this.members.counts(member)) return false;
    return verifyStrict(signer.vote, statementBytes("read-mark", this.ledger, epoch, nonce, u64(executed)), signature);
  }

  /**
   * Verifies handovers, and returns a `Trust` that also knows the later members. Skips those to known epochs, and
   * stops at the first invalid one, so only the members themselves can cause more than one certificate's work.
   * @param {readonly Handover[]} handovers
   * @returns {Promise<Trust>}
   */
  async follow(handovers) {
    /** @type {Trust} */
    let trust = this;
    for (const handover of handovers) {
      if (handover.header.epoch < trust.epoch) continue;
      try {
        await trust.#checkHandover(handover);
      } catch (cause) {
        if (!(cause instanceof ProofError)) throw cause;
        throw new ProofError(`the handover to epoch ${trust.epoch + 1n} does not verify: ${cause.message}`, "members", {
          cause,
        });
      }
      trust = new Trust(this.genesis, [...trust.sets, handover.next.on(this.genesis)], [...trust.handovers, handover]);
    }
    return trust;
  }

  /** @param {Handover} handover */
  async #checkHandover({ header, certificate, next }) {
    if (header.epoch !== this.epoch) throw new ProofError("it is missing");
    this.checkLedger(header.ledger);
    if (!certificate.isFor(header) || !this.#isCheckpoint(header.height) || certificate.kind !== "checkpoint") {
      throw new ProofError("its certificate is not for the last checkpoint of the epoch");
    }
    await this.signers(certificate);
    if (next.faults > mostFaults(next.members.length)) throw new ProofError("its members are too few for their faults");
    if (next.after !== header.height || !equal(next.hash(this.ledger, this.epoch + 1n), header.membersHash)) {
      throw new ProofError("its list of members does not match its header");
    }
  }
}

/**
 * Checks that a member signed a statement for this ledger, and returns what it says. Throws a `ProofError` otherwise.
 * @param {Trust} trust
 * @param {{member: number, statement: Uint8Array, signature: Uint8Array}} seen
 */
export async function verifyStatement(trust, { member, statement, signature }) {
  const found = decodeStatement(statement);
  trust.checkLedger(found.ledger, "the statement");
  const set = trust.membersOf(found.epoch);
  if (!set)
    throw new ProofError(`the statement belongs to epoch ${found.epoch}, whose members are not known`, "members");
  const signer = set.members[member];
  if (!signer) throw new ProofError(`epoch ${found.epoch} has no member ${member}`, "statement");
  // Each kind has the rule that replicas apply to it. A stricter one would let a faulty member sign a vote that makes
  // the honest replica which reports it look like a liar.
  const verify = ["attest", "checkpoint", "read-mark"].includes(found.kind) ? verifyStrict : verifyClient;
  if (await verify(signer.vote, statement, signature)) return found;
  throw new ProofError(
    `the signature of member ${member} on its ${found.kind.toUpperCase()} is not valid`,
    "statement",
  );
}
