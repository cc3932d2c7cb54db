// The card of a transaction that a receipt, a certificate of expiry or a block has proven.

import { isContractName, utf8 } from "../sdk/index.js";
import { name, wholeHash, wholeKey, wholeValue } from "../ui/data.js";
import { card, disclosure, fields, verified } from "../ui/parts.js";
import { moment } from "../ui/words.js";
import { deedList } from "./deeds.js";
import { deedsOf } from "./operations.js";

/** @typedef {import("../ui/dom.js").Child} Child */

/**
 * @param {string} title
 * @param {{ txid: Uint8Array, transaction: import("../sdk/index.js").Transaction, result?: import("../sdk/index.js").Result }} executed
 * @param {[string, Child][]} facts @param {string | null} [wanted] The anchor of the operations that the reader came for.
 */
export function transactionCard(title, executed, facts, wanted) {
  const { txid, transaction, result } = executed;
  const { app, payload } = transaction;
  const [request, output] = [wholeValue(payload), result && result.kind !== "void" && wholeValue(result.output)];
  const [isCall, isDecoded] = [isContractName(app), app === "kv" || app === "members"];
  return card(
    title,
    verified(),
    deedList(transaction, () => deedsOf(executed).deeds, {
      what: app === "members" ? "changes" : "operations",
      wanted,
    }),
    fields([["Request", isCall && request], ["Output", !isDecoded && output], ...facts, ["Id", wholeHash(txid)]]),
    disclosure(transaction, "fields", () =>
      fields([
        ["Signed by", wholeKey(transaction.sender)],
        ["Session", String(transaction.session)],
        ["Number", String(transaction.number)],
        ["Valid until", moment(transaction.validUntilMs)],
        ["Application", name(utf8(app))],
        ["Payload", isDecoded && request],
        ["Output", isDecoded && output],
      ]),
    ),
  );
}
