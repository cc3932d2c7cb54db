// The header of a block, the members' signatures on it, and the handover with which an epoch ends.

import { LayoutError } from "../errors.js";
import { withJson } from "../json-form.js";
import { equal } from "./bytes.js";
import { tag, u32, u64 } from "./layout.js";
import { MAX_MEMBERS, MemberSet, withUnprovenAddresses } from "./members.js";
import { atMost, exactly, present } from "./message.js";
import { sha256 } from "./sha256.js";

/** @typedef {import("./message.js").Message | null | undefined} MaybeMessage */
/**
 * @typedef {object} HeaderFields
 * @property {Uint8Array} ledger
 * @property {bigint} epoch
 * @property {bigint} height
 * @property {Uint8Array} parent
 * @property {bigint} timeMs
 * @property {Uint8Array} batchDigest
 * @property {Uint8Array} transactionsRoot
 * @property {Uint8Array} resultsRoot
 * @property {Uint8Array} stateRoot
 * @property {Uint8Array} membersHash
 * @property {number} transactionCount
 */
/** @typedef {{member: number, signature: Uint8Array}} Vote */

const TAG = tag("header");
/** @type {readonly Certificate["kind"][]} In the order of their numbers in protobuf, from 1 on. */
export const CERTIFICATE_KINDS = ["attest", "checkpoint"];

/** The header of a block. The members sign its `hash`. */
export class Header {
  /** @param {HeaderFields} fields */
  constructor(fields) {
    this.ledger = exactly(fields.ledger, 32, "a header's ledger id");
    this.epoch = fields.epoch;
    this.height = fields.height;
    this.parent = exactly(fields.parent, 32, "a header's parent");
    this.timeMs = fields.timeMs;
    this.batchDigest = exactly(fields.batchDigest, 32, "a header's batch digest");
    this.transactionsRoot = exactly(fields.transactionsRoot, 32, "a header's root of transactions");
    this.resultsRoot = exactly(fields.resultsRoot, 32, "a header's root of results");
    this.stateRoot = exactly(fields.stateRoot, 32, "a header's state root");
    this.membersHash = exactly(fields.membersHash, 32, "a header's hash of members");
    this.transactionCount = fields.transactionCount;
    const place = [this.ledger, u64(this.epoch), u64(this.height), this.parent, u64(this.timeMs)];
    const contents = [this.batchDigest, this.transactionsRoot, this.resultsRoot, this.stateRoot, this.membersHash];
    this.hash = sha256(TAG, ...place, ...contents, u32(this.transactionCount));
    Object.freeze(withJson(this));
  }

  /** @param {MaybeMessage} message */
  static fromMessage(message) {
    const { ledgerId, txRoot, resultRoot, txCount, ...same } = present(message, "the header");
    const renamed = { ledger: ledgerId, transactionsRoot: txRoot, resultsRoot: resultRoot, transactionCount: txCount };
    return new Header(/** @type {HeaderFields} */ ({ ...same, ...renamed }));
  }

  /**
   * Whether this is the header of the block after `previous`.
   * @param {Header} previous
   * @returns {boolean}
   */
  follows(previous) {
    return (
      this.height === previous.height + 1n && equal(this.parent, previous.hash) && equal(this.ledger, previous.ledger)
    );
  }
}

/** Signatures of members on the hash of one header. */
export class Certificate {
  /** @param {{epoch: bigint, height: bigint, headerHash: Uint8Array, kind: "attest" | "checkpoint", signatures: readonly Vote[]}} fields */
  constructor({ epoch, height, headerHash, kind, signatures }) {
    this.epoch = epoch;
    this.height = height;
    this.headerHash = exactly(headerHash, 32, "a certificate's header hash");
    this.kind = kind;
    this.signatures = signatures;
    withJson(this);
  }

  /** @param {MaybeMessage} message */
  static fromMessage(message) {
    const { epoch, height, headerHash, kind: number, votes } = present(message, "the certificate");
    const kind = CERTIFICATE_KINDS[number - 1];
    if (!kind) throw new LayoutError("the certificate is of an unknown kind");
    const signatures = atMost(votes, MAX_MEMBERS, "signatures in a certificate").map(({ member, signature }) => {
      if (!(member <= 0xffff)) throw new LayoutError(`a certificate names the member ${member}`);
      return { member, signature: exactly(signature, 64, "a member's signature") };
    });
    return new Certificate({ epoch, height, headerHash, kind, signatures });
  }

  /** @param {Header} header */
  isFor(header) {
    return this.epoch === header.epoch && this.height === header.height && equal(this.headerHash, header.hash);
  }
}

/** The end of an epoch: its last header, the signatures on that, and the next members. */
export class Handover {
  /**
   * @param {Header} header
   * @param {Certificate} certificate
   * @param {MemberSet} next
   */
  constructor(header, certificate, next) {
    this.header = header;
    this.certificate = certificate;
    this.next = withUnprovenAddresses(next);
    withJson(this);
  }

  /** @param {MaybeMessage} message */
  static fromMessage(message) {
    const { header, certificate, nextMembers } = present(message, "the handover");
    return new Handover(
      Header.fromMessage(header),
      Certificate.fromMessage(certificate),
      MemberSet.fromLeaf(nextMembers),
    );
  }
}
