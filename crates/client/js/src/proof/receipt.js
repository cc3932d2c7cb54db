// Receipts: a transaction and its result, with the proof that a quorum of members signed both.

import { ProofError } from "../errors.js";
import { equal, hex } from "../format/bytes.js";
import { printJson } from "../format/json.js";
import { MAX_MERKLE_PATH, MerklePath } from "../format/merkle.js";
import { present } from "../format/message.js";
import { Result } from "../format/results.js";
import { SignedTransaction } from "../format/transaction.js";
import { withJson } from "../json-form.js";
import {
  CHAIN_FIELDS,
  chainFromFile,
  chainFromMessage,
  chainToFile,
  signedFromFile,
  signedToFile,
  verifyChain,
  verifySender,
} from "./chain.js";

/** @typedef {import("./chain.js").Step} Step */
/** @typedef {import("./trust.js").Trust} Trust */
/** @typedef {Awaited<ReturnType<Receipt["verify"]>>} VerifiedReceipt */

const FAILURES = {
  inclusion: "the transaction is not in the block",
  result: "the result is not the one that the members signed",
};

/**
 * @param {Uint8Array} leaf
 * @param {SignedTransaction} signed
 */
export function resultOf(leaf, signed) {
  const { txid, result } = Result.fromLeaf(leaf);
  if (!equal(txid, signed.id)) throw new ProofError("the result belongs to another transaction", "result");
  return result;
}

/** The proof of a transaction's outcome, for anyone who has the genesis. */
export class Receipt {
  static SCHEMA = "quorate.receipt.v1";

  /**
   * @param {import("./chain.js").Chain
   *   & {transaction: SignedTransaction, transactionPath: MerklePath, result: Result, resultPath: MerklePath}} fields
   */
  constructor(fields) {
    this.transaction = fields.transaction;
    this.transactionPath = fields.transactionPath;
    this.result = fields.result;
    this.resultPath = fields.resultPath;
    this.header = fields.header;
    this.links = fields.links;
    this.certificate = fields.certificate;
    this.handovers = fields.handovers;
  }

  /**
   * Reads a gateway's answer, without verifying it.
   * @param {import("../format/message.js").Message | null | undefined} answer
   */
  static fromMessage(answer) {
    const message = present(answer, "the receipt");
    const transaction = SignedTransaction.fromMessage(message.tx);
    const [transactionPath, resultPath] = [message.txPath, message.resultPath].map(MerklePath.fromMessage);
    const result = resultOf(message.result, transaction);
    return new Receipt({ transaction, transactionPath, result, resultPath, ...chainFromMessage(message) });
  }

  /**
   * `readProof` calls this.
   * @param {import("../format/field.js").Field} json
   */
  static fromFields(json) {
    const file = json.fields(
      "schema",
      "transaction",
      "signature",
      "result",
      "index",
      "transaction_path",
      "result_path",
      ...CHAIN_FIELDS,
    );
    const [transaction, chain] = [signedFromFile(file), chainFromFile(file)];
    const [transactionPath, resultPath] = [file.transaction_path, file.result_path].map((path) => {
      const siblings = path.list(MAX_MERKLE_PATH).map((hash) => hash.bytes(32));
      return new MerklePath(file.index.u32(), chain.header.transactionCount, siblings);
    });
    const result = file.result.as((leaf) => resultOf(leaf.bytes(), transaction));
    return new Receipt({ transaction, transactionPath, result, resultPath, ...chain });
  }

  /**
   * This receipt with the handovers that someone needs who has only the genesis.
   * @param {Trust} trust
   * @returns {Receipt}
   */
  withHandovers(trust) {
    return new Receipt({ ...this, handovers: trust.handoversTo(this.certificate.epoch) });
  }

  /** The proof file, so that the text from `JSON.stringify` verifies too. */
  toJSON() {
    return JSON.parse(this.toFile());
  }

  /**
   * The text of a proof file, which `verifyProof` and `quorate receipt verify` check.
   * @param {import("./chain.js").FileOptions} [options]
   */
  toFile(options = {}) {
    const file = {
      schema: Receipt.SCHEMA,
      ...signedToFile(this.transaction),
      result: hex(this.result.leaf(this.transaction.id)),
      index: this.transactionPath.index,
      transaction_path: this.transactionPath.siblings.map(hex),
      result_path: this.resultPath.siblings.map(hex),
      ...chainToFile(this, options),
    };
    return `${printJson(file)}\n`;
  }

  /**
   * Checks the receipt, and returns what it proves. Throws a `ProofError` if a check fails.
   * @param {Trust} trust
   * @param {SignedTransaction} [sent] A transaction that the caller signed itself. Its signature needs no check.
   */
  async verify(trust, sent) {
    const { transaction: signed, result, header } = this;
    trust.checkLedger(header.ledger);
    const own = [
      await verifySender(signed, trust, sent && equal(sent.leaf(), signed.leaf())),
      this.#climb("inclusion", this.transactionPath, signed.leaf(), header.transactionsRoot),
      this.#climb("result", this.resultPath, result.leaf(signed.id), header.resultsRoot),
    ];
    if (result.kind === "void")
      throw new ProofError("the transaction is void in this block, which is not an outcome", "result");
    const chain = await verifyChain(this, trust);
    const proven = { transaction: signed.transaction, txid: signed.id, result, index: this.transactionPath.index };
    return withJson({ kind: /** @type {const} */ ("receipt"), ...chain, ...proven, steps: [...own, ...chain.steps] });
  }

  /**
   * @param {"inclusion" | "result"} name
   * @param {MerklePath} path
   * @param {Uint8Array} leaf
   * @param {Uint8Array} root
   * @returns {Step}
   */
  #climb(name, path, leaf, root) {
    const { index, count } = path;
    const found = index === this.transactionPath.index && count === this.header.transactionCount && path.climb(leaf);
    if (!found || !equal(found.root, root)) throw new ProofError(FAILURES[name], name);
    return { name, index, count, ...found };
  }
}
