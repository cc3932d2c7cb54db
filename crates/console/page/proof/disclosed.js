// What a verified disclosure says about a sealed value, and what it leaves open.

import { hex } from "../sdk/index.js";
import { name, wholeHash, wholeKey, wholeValue } from "../ui/data.js";
import { h } from "../ui/dom.js";
import { card, fields, link, notice, verified } from "../ui/parts.js";
import { to } from "../ui/routes.js";
import { exactSize, moment, number } from "../ui/words.js";

/**
 * @param {import("../sdk/index.js").VerifiedDisclosure} disclosed
 * @param {import("./proven.js").SenderView} sender
 * @param {ReturnType<typeof import("./author.js").authorView>} named
 * @param {import("../ui/dom.js").Child} transaction The card of the receipt's transaction.
 * @returns {import("./proven.js").Statement}
 */
export function disclosedStatement(disclosed, sender, named, transaction) {
  const { kind, value, author, height, isRead, sealedOn, receipt } = disclosed;
  const block = `block ${number(height)}`;
  const isForeign = !isRead && hex(disclosed.sender) !== hex(author);
  const facts = fields([
    [kind === "key" ? "Key" : "Topic", name(disclosed.name)],
    ["Size", exactSize(value.length)],
    ["Author", named(author)],
    ["Author’s key", wholeKey(author)],
    [isRead ? "Read by" : "Written by", sender(disclosed.sender)],
    ["Block", [link(to.block(height), block), `, ${moment(receipt.timeMs)}`]],
    ["Sealed on", hex(sealedOn) !== hex(receipt.header.ledger) && ["the ledger ", wholeHash(sealedOn)]],
  ]);
  const checked = "This browser checked the author’s signature for this name, and that the author sealed this value.";
  const read = "A get proves that the key held the value at one moment of this block, perhaps not at its end. ";
  return {
    title: isRead ? `The key held this sealed value in ${block}.` : `This sealed value was written in ${block}.`,
    card: [
      isForeign &&
        notice("warning", "The sender is not the author.", "One key sealed the value, and another wrote it."),
      isRead &&
        notice("warning", "A read does not prove who wrote the value.", "Somebody may have put back a withdrawn one."),
      card(
        "The disclosed value",
        verified(),
        h("div.prose", null, wholeValue(value)),
        facts,
        h("footer", null, checked),
      ),
      transaction,
    ],
    limit: [
      isRead && read,
      "Anybody can seal, so the author’s key may never have been registered. Nothing proves who can open the value.",
      kind === "key" && " A later transaction may have changed the key.",
    ],
    href: to[kind](disclosed.name),
  };
}
