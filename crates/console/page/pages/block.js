// One block: its signers, its transactions and, if it is recent, its diagram.

import { agreementOf } from "../diagram/agreement.js";
import { drawDiagram } from "../diagram/draw.js";
import { readHeaders } from "../live/chain.js";
import { oneLine } from "../proof/operations.js";
import { senderView } from "../proof/sender.js";
import { signerTiles, whoSigned } from "../proof/steps.js";
import { transactionCard } from "../proof/transaction.js";
import { describeFailure } from "../sdk/index.js";
import { wholeHash } from "../ui/data.js";
import { h } from "../ui/dom.js";
import {
  button,
  card,
  empty,
  fields,
  heading,
  icon,
  link,
  linkButton,
  reported,
  seal,
  table,
  verified,
} from "../ui/parts.js";
import { address, to, wholeNumber } from "../ui/routes.js";
import { Task } from "../ui/task.js";
import { count, moment, number, sentence, shortHash } from "../ui/words.js";
import { firstBlock, reopenedFrom, whyNoBlock } from "./reopened.js";

/** @typedef {import("../live/chain.js").Certified} Certified */
/** @typedef {Awaited<ReturnType<import("../sdk/index.js").Ledger["block"]>>["transactions"]} Transactions */

const PAGE = 15;

/** @param {Certified} block @param {bigint} oldest @param {bigint} newest */
function head(block, oldest, newest) {
  const { header, signers, certifiedBy } = block;
  const signed = h("b", null, `${whoSigned(block)} signed`);
  const what =
    certifiedBy === header.height
      ? " it"
      : [" ", link(to.block(certifiedBy), `block ${number(certifiedBy)}`), ", which builds on it"];
  const turning = [
    linkButton(header.height > oldest && to.block(header.height - 1n), icon("back"), "Older"),
    linkButton(header.height < newest && to.block(header.height + 1n), "Newer", icon("next")),
  ];
  const text = [
    signed,
    what,
    `. This browser checked ${signers.length === 1 ? "its signature" : "their signatures"} against the pinned genesis.`,
  ];
  return heading(`Block ${number(header.height)}`, text, {
    before: seal(block, "large"),
    after: h("div.end", null, turning),
  });
}

/** @param {Certified} block */
function headerCard({ header }) {
  const facts = fields([
    ["Time", moment(header.timeMs)],
    ["Epoch", number(header.epoch)],
    ["Hash", wholeHash(header.hash)],
    ["Parent", wholeHash(header.parent)],
    ["Members", wholeHash(header.membersHash)],
    ["Batch", wholeHash(header.batchDigest)],
    ["Contents", wholeHash(header.transactionsRoot)],
    ["Results", wholeHash(header.resultsRoot)],
    ["State", wholeHash(header.stateRoot)],
  ]);
  return card("Header", verified(), facts);
}

/** A void transaction has no receipt in this block, so this page shows it. @param {Transactions[number]} executed @param {number} index @param {bigint} height */
function row(executed, index, height) {
  const { txid, result } = executed;
  const outcome =
    result.kind === "committed"
      ? "committed"
      : h("span.tag.warning", { title: result.failure ?? result.code }, result.kind);
  const cells = [
    h("span.soft", null, String(index)),
    oneLine(executed),
    h("code.soft", null, shortHash(txid)),
    outcome,
  ];
  return {
    key: String(index),
    href: result.kind === "void" ? address(`blocks/${height}`, { void: index }) : to.transaction(txid),
    cells,
  };
}

/** @param {import("./frame.js").Visit} visit @returns {import("./frame.js").Page} */
export function blockPage({ live, subject, query, signal }) {
  const { ledger, chain } = live;
  const height = wholeNumber(subject);
  const [opened, sender] = [wholeNumber(query.get("void")), senderView(ledger, signal)];
  let first = 0;
  const task = new Task(async () => {
    if (!height) throw new Error("a block’s height is a whole number, 1 or more");
    const explain = async (/** @type {unknown} */ error) => {
      await live.cluster.polled;
      const old = live.predecessor;
      throw old && height < old.openingHeight ? new Error(whyNoBlock(old)) : error;
    };
    const [block] = (await readHeaders(ledger, { from: height, limit: 1, signal }).catch(explain)).blocks;
    if (!block) throw new Error(`no replica has sent block ${number(height)}, so the ledger may not be that long yet`);
    const contents = new Task(async () => (await ledger.block(height, { signal, timeoutMs: 60_000 })).transactions);
    return {
      block,
      contents,
      diagram: new Task(() => live.cluster.polled.then(() => agreementOf(live, block, signal))),
    };
  });

  /** @param {Transactions} all */
  function voidCard(all) {
    const executed = opened !== null && all.at(Number(opened));
    if (!executed || executed.result.kind !== "void") return null;
    return transactionCard(`Transaction ${opened} is void, and did none of this`, executed, [
      ["Why", sentence(describeFailure(executed.result, executed.transaction.app) ?? "")],
      ["Sender", sender(executed.transaction.sender)],
    ]);
  }

  /** @param {Transactions} all @param {bigint} height */
  function transactionsCard(all, height) {
    /** @param {import("../ui/dom.js").Child} title @param {number} index */
    const turn = (title, index, isPossible = index >= 0 && index < all.length) =>
      button(title, () => isPossible && (first = index), { "aria-disabled": !isPossible && "true" });
    const turning = all.length > PAGE && h("div.end", null, turn("Previous", first - PAGE), turn("Next", first + PAGE));
    const rows = all.slice(first, first + PAGE).map((executed, index) => row(executed, first + index, height));
    return card(
      all.length > 0 ? count(all.length, "transaction") : "No transactions",
      [verified(), turning],
      all.length > 0
        ? table("transactions", ["#", "Operation", "Id", "Result"], rows)
        : empty(
            live.predecessor && height === live.predecessor.openingHeight
              ? [`This is the opening block. ${reopenedFrom(live.predecessor)} `, reported()]
              : "This block only fills a slot, or moves the ledger’s time.",
          ),
    );
  }

  /** @param {NonNullable<typeof task.value>} found */
  function view({ block, contents, diagram }) {
    const drawn =
      diagram.value && card(diagram.value.title, verified("Signatures verified"), drawDiagram(diagram.value));
    const signers = card("Signers", verified(), signerTiles(block));
    const stacks = [
      [contents.show("the transactions", (all) => [voidCard(all), transactionsCard(all, block.header.height)]), drawn],
      [headerCard(block), signers],
    ];
    return [
      head(block, firstBlock(live), chain.height),
      h(
        "div.columns",
        null,
        stacks.map((cards) => h("div.stack", null, cards)),
      ),
    ];
  }

  return {
    title: height ? `Block ${number(height)}` : "Block",
    section: "Blocks",
    view: () => [Boolean(task.error) && heading("Block", null), task.show("this block", view)],
  };
}
