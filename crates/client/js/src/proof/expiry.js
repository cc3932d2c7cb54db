// Certificates of expiry. One shows that a transaction has expired while its number in the session is still unused.

import { ProofError } from "../errors.js";
import { printJson } from "../format/json.js";
import { decodeSession, isNumberUsed, sessionKey } from "../format/leaves.js";
import { withJson } from "../json-form.js";
import { CHAIN_FIELDS, chainFromFile, chainToFile, signedFromFile, signedToFile, verifySender } from "./chain.js";
import { ProvenState, leafFromFile, leafToFile } from "./state.js";

/** The proof that a transaction was never executed and never will be, for anyone who has the genesis. */
export class Expiry {
  static SCHEMA = "quorate.expiry.v1";

  /**
   * @param {import("../format/transaction.js").SignedTransaction} transaction
   * @param {ProvenState} state Has the leaf of the transaction's session alone.
   */
  constructor(transaction, state) {
    this.transaction = transaction;
    this.state = state;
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
      "session",
      "session_path",
      "path_end",
      ...CHAIN_FIELDS,
    );
    const leaf = leafFromFile({ value: file.session, path: file.session_path, path_end: file.path_end });
    return new Expiry(signedFromFile(file), new ProvenState({ leaves: [leaf], ...chainFromFile(file) }));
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
    const { value, path, path_end } = leafToFile(this.state.leaves[0]);
    const own = {
      schema: Expiry.SCHEMA,
      ...signedToFile(this.transaction),
      session: value,
      session_path: path,
      path_end,
    };
    return `${printJson({ ...own, ...chainToFile(this.state, options) })}\n`;
  }

  /**
   * Checks the proof, and returns what it proves. Throws a `ProofError` if a check fails.
   * @param {import("./trust.js").Trust} trust
   */
  async verify(trust) {
    const { transaction } = this.transaction;
    trust.checkLedger(this.state.header.ledger);
    const sender = await verifySender(this.transaction, trust);
    const chain = await this.state.verify(trust, [sessionKey(transaction.sender, transaction.session)]);
    const [state, ...rest] = chain.steps;
    const steps = [sender, state, this.#checkNever(trust.genesis), ...rest];
    return withJson({ kind: /** @type {const} */ ("expiry"), ...chain, transaction, txid: transaction.id, steps });
  }

  /**
   * @param {import("../format/genesis.js").Genesis} genesis
   * @returns {import("./chain.js").Step}
   */
  #checkNever(genesis) {
    const { validUntilMs, number } = this.transaction.transaction;
    const { timeMs } = this.state.header;
    const session = this.state.leaves[0].value;
    if (timeMs <= validUntilMs)
      throw new ProofError("at the time of the proof's block, the transaction was still valid", "expiry");
    if (!genesis.remembers(validUntilMs, timeMs)) {
      throw new ProofError("the proof's block is so late that the ledger may have forgotten the transaction", "expiry");
    }
    if (session && isNumberUsed(decodeSession(session), number)) {
      throw new ProofError("at the proof's block, the transaction's number was already used", "expiry");
    }
    return { name: "expiry", validUntilMs, timeMs };
  }
}
