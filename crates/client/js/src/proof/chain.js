// What every proof ends with: a header, and the way from it to the genesis.

import { ProofError } from "../errors.js";
import { asU64, hex } from "../format/bytes.js";
import { CERTIFICATE_KINDS, Certificate, Handover, Header } from "../format/header.js";
import { MAX_MEMBERS, MemberSet } from "../format/members.js";
import { atMost } from "../format/message.js";
import { checkOptions } from "../format/options.js";
import { SignedTransaction, Transaction } from "../format/transaction.js";
import { MAX_LINKS } from "./trust.js";

/** @typedef {import("../format/field.js").Field} Field */
/** @typedef {import("./trust.js").Trust} Trust */
/**
 * @typedef {object} Chain
 * @property {Header} header
 * @property {readonly Header[]} links The later headers, up to the one that `certificate` is for.
 * @property {Certificate} certificate
 * @property {readonly Handover[]} handovers From the genesis to the certificate's epoch.
 */
/**
 * @typedef {object} FileOptions
 * @property {bigint | number} [fromEpoch] Leaves out the handovers that lead to this epoch. The file then verifies only
 *   with a `Trust` that has followed them.
 */
/**
 * One check that a proof has passed.
 * @typedef {{name: "sender", sender: Uint8Array, signature: Uint8Array}
 *   | {name: "inclusion" | "result", index: number, count: number, leaf: Uint8Array,
 *       levels: import("../format/merkle.js").Level[], root: Uint8Array}
 *   | {name: "state", depth: number, root: Uint8Array}
 *   | {name: "expiry", validUntilMs: bigint, timeMs: bigint}
 *   | {name: "links", count: number, height: bigint}
 *   | {name: "certificate", kind: Certificate["kind"], height: bigint, headerHash: Uint8Array, signers: number[], quorum: number}
 *   | {name: "members", epoch: bigint, handovers: number, ledger: Uint8Array}} Step
 */

export const CHAIN_FIELDS = /** @type {const} */ (["header", "links", "handovers", "certificate"]);

/**
 * A gateway's answer has no handovers: the client learns them by itself.
 * @param {import("../format/message.js").Message} message
 * @returns {Chain}
 */
export function chainFromMessage({ header, links, certificate }) {
  return {
    header: Header.fromMessage(header),
    links: atMost(links, MAX_LINKS, "headers before the certified one").map(Header.fromMessage),
    certificate: Certificate.fromMessage(certificate),
    handovers: [],
  };
}

/**
 * Checks that a quorum signed the header, and that the genesis leads to these members.
 * @param {Chain} chain
 * @param {Trust} known
 */
export async function verifyChain({ header, links, certificate, handovers }, known) {
  const trust = await known.follow(handovers);
  const signers = await trust.signersOf(header, links, certificate);
  const { kind, epoch, height, headerHash } = certificate;
  const { members, quorum } = trust.sets[Number(epoch)];
  /** @type {Step[]} */
  const steps = [
    { name: "certificate", kind, height, headerHash, signers, quorum },
    { name: "members", epoch, handovers: Number(epoch), ledger: trust.ledger },
  ];
  if (links.length) steps.unshift({ name: "links", count: links.length, height });
  return { header, height: header.height, timeMs: header.timeMs, epoch, members, quorum, signers, steps };
}

/**
 * Checks that the sender signed the transaction for this ledger.
 * @param {SignedTransaction} signed
 * @param {Trust} trust
 * @param {boolean} [isOwn] The caller made this very signature, which then needs no check.
 * @returns {Promise<Step>}
 */
export async function verifySender(signed, trust, isOwn = false) {
  trust.checkLedger(signed.transaction.ledger, "the transaction");
  if (!isOwn && !(await signed.isSigned())) throw new ProofError("the transaction's signature is not valid", "sender");
  return { name: "sender", sender: signed.transaction.sender, signature: signed.signature };
}

/** @param {Header} header */
function headerToFile(header) {
  return {
    ledger: hex(header.ledger),
    epoch: header.epoch,
    height: header.height,
    parent: hex(header.parent),
    time_ms: header.timeMs,
    batch_digest: hex(header.batchDigest),
    transactions_root: hex(header.transactionsRoot),
    results_root: hex(header.resultsRoot),
    state_root: hex(header.stateRoot),
    members_hash: hex(header.membersHash),
    transaction_count: header.transactionCount,
  };
}

/** @param {Field} field */
function headerFromFile(field) {
  // prettier-ignore
  const file = field.fields(
    "ledger", "epoch", "height", "parent", "time_ms", "batch_digest", "transactions_root", "results_root", "state_root",
    "members_hash", "transaction_count",
  );
  return new Header({
    ledger: file.ledger.bytes(32),
    epoch: file.epoch.u64(),
    height: file.height.u64(),
    parent: file.parent.bytes(32),
    timeMs: file.time_ms.u64(),
    batchDigest: file.batch_digest.bytes(32),
    transactionsRoot: file.transactions_root.bytes(32),
    resultsRoot: file.results_root.bytes(32),
    stateRoot: file.state_root.bytes(32),
    membersHash: file.members_hash.bytes(32),
    transactionCount: file.transaction_count.u32(),
  });
}

/** @param {Certificate} certificate */
function certificateToFile({ kind, signatures }) {
  return { kind, signatures: signatures.map(({ member, signature }) => ({ member, signature: hex(signature) })) };
}

/**
 * @param {Field} field
 * @param {Header} header The file does not repeat which block the certificate is for.
 */
function certificateFromFile(field, { epoch, height, hash }) {
  const file = field.fields("kind", "signatures");
  const signatures = file.signatures.list(MAX_MEMBERS).map((vote) => {
    const { member, signature } = vote.fields("member", "signature");
    return { member: member.u16(), signature: signature.bytes(64) };
  });
  return new Certificate({ epoch, height, headerHash: hash, kind: file.kind.oneOf(CERTIFICATE_KINDS), signatures });
}

/** @param {Handover} handover */
export function handoverToFile({ header, certificate, next }) {
  return { header: headerToFile(header), certificate: certificateToFile(certificate), next_members: hex(next.leaf()) };
}

/** @param {Field} field */
export function handoverFromFile(field) {
  const file = field.fields("header", "certificate", "next_members");
  const header = headerFromFile(file.header);
  const next = file.next_members.as((leaf) => MemberSet.fromLeaf(leaf.bytes()));
  return new Handover(header, certificateFromFile(file.certificate, header), next);
}

/**
 * @param {Chain} chain
 * @param {FileOptions} options
 */
export function chainToFile({ header, links, handovers: all, certificate }, options) {
  checkOptions(options, ["fromEpoch"]);
  const from = asU64(options.fromEpoch ?? 0, "fromEpoch");
  const handovers = all.filter((handover) => handover.header.epoch >= from);
  return {
    header: headerToFile(header),
    ...(links.length > 0 && { links: links.map(headerToFile) }),
    ...(handovers.length > 0 && { handovers: handovers.map(handoverToFile) }),
    certificate: certificateToFile(certificate),
  };
}

/**
 * A proof has only one spelling, so an empty list must be left out.
 * @param {Field} field
 * @param {number} most
 */
function optionalList(field, most) {
  if (field.value === undefined) return [];
  const items = field.list(most);
  if (!items.length) throw field.error("is empty, and must then be left out");
  return items;
}

/**
 * @param {Record<typeof CHAIN_FIELDS[number], Field>} file
 * @returns {Chain}
 */
export function chainFromFile(file) {
  const header = headerFromFile(file.header);
  const links = optionalList(file.links, MAX_LINKS).map(headerFromFile);
  const handovers = optionalList(file.handovers, Infinity).map(handoverFromFile);
  return { header, links, handovers, certificate: certificateFromFile(file.certificate, links.at(-1) ?? header) };
}

/** @param {SignedTransaction} signed */
export function signedToFile({ transaction, signature }) {
  return { transaction: hex(transaction.signedBytes()), signature: hex(signature) };
}

/** @param {Record<"transaction" | "signature", Field>} file */
export function signedFromFile({ transaction, signature }) {
  return new SignedTransaction(
    transaction.as((field) => Transaction.fromSignedBytes(field.bytes())),
    signature.bytes(64),
  );
}
