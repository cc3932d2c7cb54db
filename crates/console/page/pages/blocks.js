// The list of blocks, newest first, one page at a time.

import { readHeaders } from "../live/chain.js";
import { RemovedError } from "../sdk/index.js";
import { h, redraw } from "../ui/dom.js";
import { button, card, empty, heading, icon, linkButton, reported, seal, table, verified } from "../ui/parts.js";
import { address, to, wholeNumber } from "../ui/routes.js";
import { Task, forbidden } from "../ui/task.js";
import { count, moment, number, shortHash } from "../ui/words.js";
import { firstBlock, reopenedFrom } from "./reopened.js";
import { counted, summaryOf } from "./summary.js";

const PAGE = 20;

/** @param {import("./frame.js").Visit} visit @returns {import("./frame.js").Page} */
export function blocksPage({ live, query, signal }) {
  const { ledger, chain } = live;
  const top = wholeNumber(query.get("from")) || null;
  /** @type {Map<bigint, import("../ui/dom.js").Child>} */
  const summaries = new Map();
  /** @type {Error | null} */
  let refusal = null;

  /** One after the other, so that the page's other calls get their turn. @param {import("../live/chain.js").Certified[]} blocks */
  async function summarize(blocks) {
    summaries.clear();
    refusal = null;
    for (const block of blocks) {
      if (signal.aborted || refusal) return;
      summaries.set(block.header.height, await summaryOf(ledger, block, { signal }, (error) => (refusal = error)));
      redraw();
    }
  }

  /** The blocks from `from` up to `top`. A gateway may send fewer than it has. @param {bigint} from @param {bigint} top */
  async function range(from, top) {
    /** @type {import("../live/chain.js").Certified[]} */
    const blocks = [];
    for (let next = from; next <= top; next = blocks[0].header.height + 1n) {
      const found = await readHeaders(ledger, { from: next, limit: Number(top - next) + 1, signal });
      if (found.blocks.length === 0) break;
      blocks.unshift(...found.blocks);
    }
    return blocks;
  }

  /** `oldest` is a gateway's word, so it counts only if the gateways have removed the blocks below it for good. */
  async function read() {
    if (!top) return { blocks: (await readHeaders(ledger, { limit: PAGE, signal })).blocks, oldest: null };
    const from = top > PAGE ? top - BigInt(PAGE - 1) : 1n;
    try {
      return { blocks: await range(from, top), oldest: null };
    } catch (error) {
      const oldest = error instanceof RemovedError && error.firstKept;
      if (!oldest || oldest <= from) throw error;
      return { blocks: await range(oldest, top), oldest };
    }
  }

  const task = new Task(async () => {
    const page = await read();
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

  /** @param {Awaited<ReturnType<typeof read>>} page */
  function list({ blocks, oldest }) {
    const [first, last] = [blocks[0]?.header.height, blocks.at(-1)?.header.height];
    const old = live.predecessor;
    const pruned =
      old && (last ?? top ?? 0n) <= firstBlock(live)
        ? reopenedFrom(old)
        : oldest !== null && `The replica that answered keeps no blocks below ${number(oldest)}.`;
    if (first === undefined || last === undefined)
      return card(
        "No blocks",
        reported(),
        empty(pruned || (top ? "The ledger is not that long yet." : "The first transaction makes the first block.")),
      );
    const newer = first + BigInt(PAGE) < chain.height ? address("blocks", { from: first + BigInt(PAGE) }) : "#/blocks";
    const turning = [
      top
        ? linkButton(newer, icon("back"), "Newer")
        : chain.height > first && button(count(chain.height - first, "new block"), () => task.run()),
      linkButton(!pruned && last > 1n && address("blocks", { from: last - 1n }), "Older", icon("next")),
    ];
    return card(
      first === last ? `Block ${number(first)}` : `From ${number(first)} down to ${number(last)}`,
      [verified(), h("div.end", null, turning)],
      table("blocks", ["Block", "Contents", "Transactions", "Hash", "Time"], blocks.map(row)),
      pruned && h("footer", null, pruned, reported()),
    );
  }

  const text = () =>
    `${live.members.isPair ? "The primary" : "A quorum of members"} signs each block. This browser checks the signatures against the pinned genesis.`;
  return {
    title: "Blocks",
    section: "Blocks",
    view: () => [
      heading("Blocks", text()),
      refusal && forbidden("what is in the blocks", refusal),
      task.show("the blocks", list),
    ],
  };
}
