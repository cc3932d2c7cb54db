// What the pages say about a ledger that was reopened from another one. All of it is the replicas' word.

import { wholeHash } from "../ui/data.js";
import { h } from "../ui/dom.js";
import { card, fields, reported } from "../ui/parts.js";
import { number, shortHash } from "../ui/words.js";

/** @typedef {import("../live/live.js").Live} Live */
/** @typedef {import("../sdk/wire/messages.js").Predecessor} Predecessor */

/** @param {Live} live */
export const firstBlock = ({ predecessor }) => predecessor?.openingHeight ?? 1n;

/** @param {Predecessor} old */
export const reopenedFrom = (old) =>
  `This ledger was reopened from ledger ${shortHash(old.ledgerId)}, whose archive has the blocks up to ${number(old.endHeight)}.`;

/** Why no replica has a block below the opening. @param {Predecessor} old */
export const whyNoBlock = (old) => `The first block is ${number(old.openingHeight)}. ${reopenedFrom(old)}`;

/** @param {Live} live */
export const predecessorCard = ({ predecessor: old }) =>
  old &&
  card(
    "Reopened from",
    reported(),
    fields([
      ["Ledger id", wholeHash(old.ledgerId)],
      ["Its last block", number(old.endHeight)],
      ["Opening", number(old.openingHeight)],
    ]),
    h(
      "footer",
      null,
      "This ledger began with that ledger’s last state. The older blocks and receipts stay in its archive.",
    ),
  );
