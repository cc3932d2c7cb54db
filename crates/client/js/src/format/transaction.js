// Transactions, as their senders sign them.

import { LayoutError } from "../errors.js";
import { asId, withJson } from "../json-form.js";
import { asBytes, concat, utf8 } from "./bytes.js";
import { Reader, long, short, tag, u64 } from "./layout.js";
import { exactly, present } from "./message.js";
import { sha256 } from "./sha256.js";
import { verifyClient } from "./signatures.js";
import { signChecked } from "./signers.js";

/**
 * @typedef {object} TransactionFields
 * @property {Uint8Array} ledger
 * @property {Uint8Array} sender
 * @property {bigint} session
 * @property {bigint} number
 * @property {bigint} validUntilMs
 * @property {string} app
 * @property {Uint8Array} payload
 */

const TAG = tag("tx");
export const MAX_APP_BYTES = 32;

export class Transaction {
  /** @type {Uint8Array | undefined} */
  #id;

  /** @param {TransactionFields} fields */
  constructor(fields) {
    if (utf8(fields.app).length > MAX_APP_BYTES) throw new LayoutError("the application's name is too long");
    this.ledger = exactly(fields.ledger, 32, "a transaction's ledger id");
    this.sender = exactly(fields.sender, 32, "a transaction's sender");
    this.session = fields.session;
    this.number = fields.number;
    this.validUntilMs = fields.validUntilMs;
    this.app = fields.app;
    this.payload = fields.payload;
    Object.freeze(withJson(this));
  }

  /** @param {Uint8Array} bytes */
  static fromSignedBytes(bytes) {
    return Reader.whole(bytes, (reader) => {
      if (!reader.skip(TAG)) throw new LayoutError("these are not the bytes of a transaction");
      return new Transaction({
        ledger: reader.fixed(32),
        sender: reader.fixed(32),
        session: reader.u64(),
        number: reader.u64(),
        validUntilMs: reader.u64(),
        app: reader.text(),
        payload: reader.long(),
      });
    });
  }

  signedBytes() {
    const numbers = [this.session, this.number, this.validUntilMs].map(u64);
    return concat(TAG, this.ledger, this.sender, ...numbers, short(utf8(this.app)), long(this.payload));
  }

  /** The transaction id: the hash of the signed bytes. */
  get id() {
    return (this.#id ??= asId(sha256(this.signedBytes())));
  }

  /** @param {import("./keys.js").Signer} key */
  async sign(key) {
    return new SignedTransaction(this, await signChecked(key, this.signedBytes()));
  }
}

/** A transaction with its signature. Anyone may submit it; it executes at most once. */
export class SignedTransaction {
  /**
   * @param {Transaction} transaction
   * @param {Uint8Array} signature
   */
  constructor(transaction, signature) {
    this.transaction = transaction;
    this.signature = exactly(signature, 64, "a transaction's signature");
    withJson(this);
  }

  /** @param {import("./message.js").Message | null | undefined} message */
  static fromMessage(message) {
    const { ledgerId, sender, session, number, validUntilMs, app, payload, signature } = present(
      message,
      "the transaction",
    );
    const fields = { ledger: ledgerId, sender, session, number, validUntilMs, app, payload };
    return new SignedTransaction(new Transaction(fields), signature);
  }

  /**
   * Loads what `toBytes` has saved.
   * @param {Uint8Array} bytes
   */
  static fromBytes(bytes) {
    const copy = asBytes(bytes, "the transaction");
    return new SignedTransaction(Transaction.fromSignedBytes(copy.subarray(0, -64)), copy.subarray(-64));
  }

  /** The signed bytes, followed by the signature. */
  toBytes() {
    return concat(this.transaction.signedBytes(), this.signature);
  }

  toMessage() {
    const { ledger, sender, session, number, validUntilMs, app, payload } = this.transaction;
    return { ledgerId: ledger, sender, session, number, validUntilMs, app, payload, signature: this.signature };
  }

  get id() {
    return this.transaction.id;
  }

  /** Its leaf in a block's tree of transactions. */
  leaf() {
    return concat(this.id, this.signature);
  }

  /** Whether the sender made the signature. */
  isSigned() {
    return verifyClient(this.transaction.sender, this.transaction.signedBytes(), this.signature);
  }
}
