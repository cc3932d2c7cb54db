// The list of blocks, newest first, one page at a time.

import { readHeaders } from "../live/chain.js";
import { h, redraw } from "../ui/dom.js";
import { button, card, empty, heading, icon, linkButton, seal, table, verified } from "../ui/parts.js";
import { address, to, wholeNumber } from "../ui/routes.js";
import { Task } from "../ui/task.js";
import { count, moment, number, shortHash } from "../ui/words.js";
import { counted, summaryOf } from "./summary.js";

const PAGE = 20;

/** @param {import("./frame.js").Visit} visit @returns {import("./frame.js").Page} */
export function blocksPage({ live: { ledger, chain }, query, signal }) {
  const top = wholeNumber(query.get("from")) || null;
  /** @type {Map<bigint, import("../ui/dom.js").Child>} */
  const summaries = new Map();

  /** One after the other, so that the page's other calls get their turn. @param {import("../live/chain.js").Certified[]} blocks */
  async function summarize(blocks) {
    summaries.clear();
    for (const block of blocks) {
      if (signal.aborted) return;
      summaries.set(block.header.height, await summaryOf(ledger, block, signal));
      redraw();
    }
  }

  const task = new Task(async () => {
    const newest = await readHeaders(ledger, { limit: top ? 1 : PAGE, signal });
    const from = top && top - BigInt(PAGE - 1) > newest.oldest ? top - BigInt(PAGE - 1) : newest.oldest || 1n;
    const page = !top
      ? newest
      : top < from
        ? { ...newest, blocks: [] }
        : await readHeaders(ledger, { from, limit: Number(top - from) + 1, signal });
    void summarize(page.blocks);
    return page;
  });

  /** @param {import("../live/chain.js").Certified} block */
  function row(block) {
    const { height, transactionCount, hash, timeMs } = block.header;
    const [day, clock = ""] = moment(timeMs).split(", ");
    const time = h(
      "span.soft",
      null,
      h("span.wide", null, `${day}, `),
      clock.slice(0, 8),
      h("span.wide", null, clock.slice(8)),
    );
    const cells = [
      [seal(block), h("b", null, number(height))],
      summaries.get(height) ?? counted(block),
      number(transactionCount),
      h("code.soft", null, shortHash(hash)),
      time,
    ];
    return { key: String(height), href: to.block(height), cells };
  }

  /** @param {Awaited<ReturnType<typeof readHeaders>>} page */
  function list({ blocks, oldest }) {
    const [first, last] = [blocks[0]?.header.height, blocks.at(-1)?.header.height];
    const isPruned = oldest > 1n && (last ?? top ?? 0n) <= oldest;
    const pruned = `The replica that answered keeps no blocks below ${number(oldest)}.`;
    if (first === undefined || last === undefined)
      return card(
        "No blocks",
        null,
        empty(
          isPruned ? pruned : top ? "The ledger is not that long yet." : "The first transaction makes the first block.",
        ),
      );
    const newer = first + BigInt(PAGE) < chain.height ? address("blocks", { from: first + BigInt(PAGE) }) : "#/blocks";
    const turning = [
      top
        ? linkButton(newer, icon("back"), "Newer")
        : chain.height > first && button(count(chain.height - first, "new block"), () => task.run()),
      linkButton(last > oldest && last > 1n && address("blocks", { from: last - 1n }), "Older", icon("next")),
    ];
    return card(
      first === last ? `Block ${number(first)}` : `From ${number(first)} down to ${number(last)}`,
      [verified(), h("div.end", null, turning)],
      table("blocks", ["Block", "Contents", "Transactions", "Hash", "Time"], blocks.map(row)),
      isPruned && h("footer", null, pruned),
    );
  }

  const text = "A quorum of members signs each block. This browser checks their signatures against the pinned genesis.";
  return { title: "Blocks", section: "Blocks", view: () => [heading("Blocks", text), task.show("the blocks", list)] };
}
