// The outcome of a transaction (C3). All kinds except `refused` and `unknown` are final and proven.
import { QuorateError, advice, meaning } from "../errors.js";
import { fromUtf8, hex, quoted } from "../format/bytes.js";
import { contractRefusal, isContractName } from "../format/contracts.js";
import {
  BUDGET_EXHAUSTED,
  decodeOutputs,
  deniedBy,
  describeFailure,
  failedOperation,
  isBusy,
} from "../format/results.js";
import { INSPECT, toJson, withJson } from "../json-form.js";

/** @import { Operation } from "../format/operations.js" */
/** @import { Output, Result } from "../format/results.js" */
/** @import { SignedTransaction } from "../format/transaction.js" */
/** @import { Expiry } from "../proof/expiry.js" */
/** @import { Receipt } from "../proof/receipt.js" */
/**
 * What a receipt proves.
 * @typedef {object} Executed
 * @property {Uint8Array} txid Like every id in an outcome, it prints as hex.
 * @property {bigint} height
 * @property {number} index The position in the block.
 * @property {bigint} timeMs
 * @property {number[]} signers
 * @property {Result} result
 * @property {Uint8Array} output The application's answer, in its own encoding.
 * @property {Output[]} outputs The same, decoded, if the application is `kv`.
 * @property {string | null} contractRefusal Why the ledger has refused a change of a contract. An approval that finds
 *   a bad module has one although it commits: it only ends the proposal.
 * @property {Receipt} receipt
 * @property {SignedTransaction} signed
 */
/** @typedef {{ txid: Uint8Array, code: string, why: string, signed: SignedTransaction }} Stopped */
/**
 * All operations took effect.
 * @typedef {Executed & { kind: "committed" }} Committed
 */
/**
 * The ledger executed the transaction, and none of its operations took effect. `missingRight` is what the sender's
 * roles do not allow, such as `write the key "a"`. `isOverBudget` is null if another limit may be the cause. With
 * `isBusy`, a call of a contract has lacked fuel that it may get later. With `isWithheld`, gateways have kept it out of
 * the ledger for a missing right, and the reason is their word. The receipt and the place are then those of the empty
 * transaction with which the client has used up its number.
 * @typedef {Executed & Stopped & { kind: "failed", reason: string, operation: Operation | null,
 *   missingRight: string | null, isOverBudget: boolean | null, isBusy: boolean, isWithheld: boolean }} Failed
 */
/**
 * The transaction `usedBy` took its number, so it will never be executed. The receipt is that of `usedBy`.
 * @typedef {Stopped & { kind: "superseded", usedBy: Uint8Array, height: bigint, timeMs: bigint,
 *   receipt: Receipt }} Superseded
 */
/**
 * It was not executed in time, and never will be, as the block at `height` proves.
 * @typedef {Stopped & { kind: "expired", height: bigint, timeMs: bigint, proof: Expiry }} Expired
 */
/**
 * It has a flaw that the client has confirmed.
 * @typedef {Stopped & { kind: "rejected" }} Rejected
 */
/**
 * At least f + 1 gateways, or all, refuse it. That is no proof: it may still be executed.
 * @typedef {Stopped & { kind: "refused", gateways: string[], isOverBudget: boolean, unproven: string[] }} Refused
 */
/**
 * The call ended first. It is safe to submit `signed` again.
 * @typedef {Stopped & { kind: "unknown", unproven: string[] }} Unknown
 */
/** @typedef {Committed | Failed | Superseded | Expired | Rejected | Refused | Unknown} Outcome */
/**
 * No gateway has sent a receipt for the id. With `isReadDenied`, they say that the key may not read it. With the
 * `code` Q0503, blocks that may have it were still on their way when the call ended.
 * @typedef {Omit<Unknown, "signed"> & { signed: null, isReadDenied: boolean }} NotFound
 */

export const NO_BUDGET = "the sender may not write, because its budget is zero";
/** @type {Record<string, string>} */
const FAILURES = {
  "cas-mismatch": "the key # has another value than expected",
  "key-exists": "the key # already exists",
  "lease-held": "another client has the lease #",
  "lease-lost": "the lease # has ended",
};

/**
 * Gives an outcome a text that fits into a log line.
 * @template {Outcome | NotFound} T
 * @param {T} outcome
 * @returns {T}
 */
function printable(outcome) {
  const shown = { value: () => `transaction ${outcome.txid} ${describeOutcome(outcome)}` };
  outcome.txid = outcome.txid.slice();
  return Object.defineProperties(withJson(outcome), { toString: shown, [INSPECT]: shown });
}

/**
 * Continues a sentence that begins with "the transaction".
 * @param {Outcome | NotFound} outcome
 */
export function describeOutcome(outcome) {
  if (outcome.kind === "committed") {
    const ending = outcome.contractRefusal
      ? `, and ended the proposal without a change: ${outcome.contractRefusal}`
      : "";
    return `committed in block ${outcome.height}${ending}`;
  }
  if (outcome.kind === "failed") {
    return `failed ${outcome.isWithheld ? "at the gateways" : `in block ${outcome.height}`}: ${outcome.why}`;
  }
  if (outcome.kind === "refused") return `was refused by ${outcome.gateways.join(", ")}: ${outcome.why}`;
  if (outcome.kind === "unknown") return `has no known outcome yet (${outcome.code}): ${outcome.why}`;
  return `can never be executed: ${outcome.why}`;
}

/** @param {Outcome | NotFound} outcome */
export const isFinal = ({ kind }) => kind !== "refused" && kind !== "unknown";

/**
 * @param {Receipt} receipt A verified one.
 * @param {number[]} signers
 * @param {{ transaction: SignedTransaction, result: Result }} [withheld] The transaction whose number that of `receipt`
 *   has used up, and the failure for which gateways have refused it (A20).
 * @returns {Committed | Failed}
 */
export function executed(receipt, signers, withheld) {
  const [{ transaction: signed, result }, { header, transactionPath }] = [withheld ?? receipt, receipt];
  const { app, payload } = signed.transaction;
  const place = { txid: signed.id, height: header.height, index: transactionPath.index, timeMs: header.timeMs };
  const outputs = app === "kv" ? decodeOutputs(result.output) : [];
  const answer = { result, output: result.output, outputs, contractRefusal: contractRefusal(result, app) };
  const proven = { ...place, signers, ...answer, receipt, signed };
  if (result.kind === "committed") return printable({ kind: "committed", ...proven });
  const [code, reason] = [String(result.code), String(result.failure)];
  const operation = app === "kv" ? failedOperation(result, payload) : null;
  const name = operation && ("key" in operation ? operation.key : "name" in operation ? operation.name : null);
  const named = name && FAILURES[reason]?.replace("#", () => quoted(fromUtf8(name) ?? hex(name)));
  const why = named ? `${named} (${code})` : String(describeFailure(result, app, payload));
  const causes = { ...deniedBy(result, app, payload), isBusy: isBusy(result), isWithheld: Boolean(withheld) };
  return printable({ kind: "failed", code, why, reason, operation, ...causes, ...proven });
}

/** @param {SignedTransaction} signed @param {Receipt} receipt @returns {Superseded} */
export function superseded(signed, receipt) {
  const [{ height, timeMs }, usedBy] = [receipt.header, receipt.transaction.id];
  const why = `transaction ${usedBy} in block ${height} has used its number (Q0416)`;
  return printable({
    kind: "superseded",
    txid: signed.id,
    code: "Q0416",
    why,
    usedBy,
    height,
    timeMs,
    receipt,
    signed,
  });
}

/** @param {Expiry} proof @returns {Expired} */
export function expired(proof) {
  const [{ height, timeMs }, signed] = [proof.state.header, proof.transaction];
  const why = `it expired and had no effect, as block ${height} proves (Q0405)`;
  return printable({ kind: "expired", txid: signed.id, code: "Q0405", why, height, timeMs, proof, signed });
}

/** @param {SignedTransaction} signed @param {string} code @returns {Rejected} */
export function rejected(signed, code) {
  return printable({ kind: "rejected", txid: signed.id, code, why: meaning(code), signed });
}

/** @param {SignedTransaction} signed @param {string} code @param {string[]} gateways @returns {Refused} */
export function refused(signed, code, gateways) {
  const said = { code, why: meaning(code), isOverBudget: false };
  return printable({ kind: "refused", txid: signed.id, ...said, gateways, signed, unproven: Object.keys(said) });
}

/** @param {SignedTransaction} signed @param {string[]} gateways @returns {Refused} */
export function overBudget(signed, gateways) {
  return Object.assign(refused(signed, "Q0502", gateways), { why: `${BUDGET_EXHAUSTED} (Q0502)`, isOverBudget: true });
}

/** @param {SignedTransaction} signed @param {string[]} gateways @returns {Refused} */
export function noBudget(signed, gateways) {
  return Object.assign(refused(signed, "Q0415", gateways), { why: `${NO_BUDGET} (Q0415)` });
}

/** @param {SignedTransaction} signed @param {string} why @returns {Unknown} */
export function unknown(signed, why) {
  return printable({ kind: "unknown", txid: signed.id, code: "Q0504", why, signed, unproven: ["why"] });
}

/** @param {Uint8Array} txid @param {{ why: string, isReadDenied: boolean, code?: string }} said @returns {NotFound} */
export function notFound(txid, said) {
  return printable({ kind: "unknown", txid, code: "Q0504", ...said, signed: null, unproven: Object.keys(said) });
}

/** A transaction did not commit, or it is not known yet whether it did. */
export class NotCommittedError extends QuorateError {
  name = "NotCommittedError";
  #outcome;

  /** @param {Exclude<Outcome, Committed>} outcome */
  constructor(outcome) {
    super(`the transaction ${describeOutcome(outcome)}; ${remedy(outcome)}`);
    this.#outcome = outcome;
    this.code = outcome.code;
    /** If so, repeating the change in a new transaction could apply it twice. Submit `outcome.signed` instead. */
    this.mayStillCommit = !isFinal(outcome);
  }

  /** A getter, so that an uncaught error does not print the whole proof. */
  get outcome() {
    return this.#outcome;
  }

  /** @returns {Record<string, unknown>} */
  toJSON() {
    return { ...super.toJSON(), outcome: toJson(this.#outcome) };
  }
}

/** @param {Exclude<Outcome, Committed>} outcome */
function remedy(outcome) {
  const { kind, txid, code } = outcome;
  if ("missingRight" in outcome && outcome.missingRight) return "ask an operator for the right: see `rightsOf`";
  if (kind === "refused" && code === "Q0415") return "ask an operator for a budget: quorate role budget ROLE SIZE";
  if ("isOverBudget" in outcome && outcome.isOverBudget) {
    return "wait until the use has drained, or ask an operator for a larger budget: see `rightsOf`";
  }
  if (outcome.kind === "failed" && isContractName(outcome.signed.transaction.app)) {
    if (outcome.isBusy) return "it is safe to call again";
    if (code === "Q0414") return "check the name with `applications`, and then the payload";
    if (code === "Q0415") return "see docs/reference/contracts.md and docs/reference/limits.md";
  }
  if (kind === "unknown") return `it may still commit: ask for its outcome before you repeat it (id ${hex(txid)})`;
  return kind === "expired" ? "it is safe to submit the same operations again" : advice(code);
}

/**
 * Throws a `NotCommittedError` unless the transaction committed, and a `QuorateError` if it is an approval that has
 * changed nothing.
 * @param {Outcome} outcome
 */
export function committed(outcome) {
  if (outcome.kind !== "committed") throw new NotCommittedError(outcome);
  if (outcome.contractRefusal) {
    const message = `the transaction ${describeOutcome(outcome)}; correct the module, and propose it again`;
    throw new QuorateError(message, { code: "Q0417" });
  }
  return outcome;
}
