// Whole blocks: their transactions and results must match their header.

import { ProofError } from "../errors.js";
import { equal } from "../format/bytes.js";
import { Certificate, Header } from "../format/header.js";
import { merkleRoot } from "../format/merkle.js";
import { atMost, present } from "../format/message.js";
import { SignedTransaction } from "../format/transaction.js";
import { resultOf } from "./receipt.js";

/** @typedef {ReturnType<typeof blockFromMessage>} BlockContents */

const MAX_TRANSACTIONS = 2_000;

/**
 * Reads a gateway's `Block`, and checks that its contents match its header. That proves nothing until `Trust.signersOf`
 * has checked the header, with the block's own `certificate` or, if that is null, with a later one.
 * @param {import("../format/message.js").Message | null | undefined} answer
 */
export function blockFromMessage(answer) {
  const message = present(answer, "the block");
  const header = Header.fromMessage(message.header);
  const items = atMost(message.txs, MAX_TRANSACTIONS, "transactions in a block");
  const signed = items.map(({ tx }) => SignedTransaction.fromMessage(tx));
  if (
    items.length !== header.transactionCount ||
    !equal(merkleRoot(signed.map((one) => one.leaf())), header.transactionsRoot)
  ) {
    throw new ProofError(`the transactions of block ${header.height} do not match its header`, "inclusion");
  }
  if (!equal(merkleRoot(items.map(({ result }) => result)), header.resultsRoot)) {
    throw new ProofError(`the results of block ${header.height} do not match its header`, "result");
  }
  const transactions = signed.map((one, at) => {
    return {
      txid: one.id,
      transaction: one.transaction,
      signature: one.signature,
      result: resultOf(items[at].result, one),
    };
  });
  return {
    header,
    certificate: message.certificate ? Certificate.fromMessage(message.certificate) : null,
    transactions,
  };
}
