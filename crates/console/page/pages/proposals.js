// The proposals that wait for approvals.

import { deedList } from "../proof/deeds.js";
import { accessDeeds, memberDeeds } from "../proof/governance.js";
import { countedApprovals, hex } from "../sdk/index.js";
import { h } from "../ui/dom.js";
import { button, card, disclosure, empty, link, shortList, table } from "../ui/parts.js";
import { to } from "../ui/routes.js";
import { Task } from "../ui/task.js";
import { count, moment, shortHash, shortKey } from "../ui/words.js";
import { listTag, listWarning, readList } from "./lists.js";

/** @typedef {import("../sdk/index.js").Ledger} Ledger */

const PAGE = 10;
const NEWER = { verb: "change", subject: "something that only a newer console can show" };

/**
 * The changes of members are all on the first page.
 * @param {Ledger} ledger @param {Omit<Parameters<Ledger["access"]>[0] & {}, "list">} options
 */
async function readPage(ledger, options) {
  const { memberProposals, proposals, operators, approvals, next, unproven } = await ledger.access({
    ...options,
    list: "proposals",
  });
  return {
    proposals: [...(options.after ? [] : memberProposals), ...proposals],
    operators,
    needed: approvals,
    next,
    unproven,
  };
}

/** @typedef {Awaited<ReturnType<typeof readPage>>} Page */

/** @param {Page["proposals"][number]} proposal @param {Page} page */
function proposalView(proposal, { operators, needed }) {
  const { id, approvals, untilMs } = proposal;
  const counted = new Set(countedApprovals(approvals, operators));
  const deeds = () =>
    "change" in proposal ? memberDeeds(proposal.change) : proposal.changes ? accessDeeds(proposal.changes) : [NEWER];
  function approvers() {
    const names = new Map(operators.map(({ key, name }) => [hex(key), name]));
    const rows = approvals.map((key) => ({
      key: hex(key),
      href: to.client(key),
      cells: [
        names.get(hex(key)) ?? h("code", null, shortKey(key)),
        counted.has(key) ? "counts" : h("span.tag.warning", null, "No longer counts"),
      ],
    }));
    return table("pairs", [], rows);
  }
  return [
    deedList(proposal, deeds, { what: "changes" }),
    h(
      "p.aside-note",
      null,
      "Proposal ",
      link(to.transaction(id), h("code", null, shortHash(id))),
      ` has ${counted.size} of ${count(needed, "approval")}, and ends on ${moment(untilMs)}.`,
    ),
    disclosure(proposal, "approvers", approvers),
  ];
}

/** Returns the card's view. @param {Ledger} ledger @param {AbortSignal} signal */
export function proposalsCard(ledger, signal) {
  /** @type {Uint8Array | null} */
  let after = null;
  const task = new Task(() => readList((options) => readPage(ledger, { ...options, after, limit: PAGE }), signal));
  /** @param {string} title @param {Uint8Array | null} from */
  const turn = (title, from) => button(title, () => [(after = from), task.run()]);
  /** @param {Page} page */
  const body = (page) => [
    page.proposals.length > 0
      ? shortList(page.proposals, PAGE, "proposals", (shown) => shown.map((one) => proposalView(one, page)))
      : empty(`No ${after ? "further " : ""}proposal waits for approvals.`),
    h(
      "footer",
      null,
      h(
        "p",
        null,
        page.next && "More wait. ",
        h("code", null, "quorate proposal list"),
        " also shows proposals to raise the rules.",
      ),
      (after || page.next) && h("div.end", null, after && turn("First", null), page.next && turn("Next", page.next)),
    ),
  ];
  return () =>
    card(
      "Proposals",
      listTag(task.value),
      task.show("the proposals", (read) => [listWarning(read), body(read.found)]),
    );
}
