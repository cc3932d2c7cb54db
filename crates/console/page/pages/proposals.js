// The proposals that wait for approvals, as replicas report them.

import { deedList } from "../proof/deeds.js";
import { accessDeeds, memberDeeds } from "../proof/governance.js";
import { countedApprovals, hex } from "../sdk/index.js";
import { h } from "../ui/dom.js";
import { button, card, disclosure, empty, link, reported, shortList, table } from "../ui/parts.js";
import { to } from "../ui/routes.js";
import { Task } from "../ui/task.js";
import { count, moment, shortHash, shortKey } from "../ui/words.js";

/** @typedef {import("../sdk/index.js").Ledger} Ledger */

const PAGE = 10;
/** Twice what the most operators of a ledger fill. */
const MAX_OPERATOR_PAGES = 20;

/** @param {Ledger} ledger @param {AbortSignal} signal */
async function allOperators(ledger, signal) {
  const pages = [await ledger.access({ list: "operators", signal })];
  for (let after; (after = pages.at(-1)?.next);) {
    if (pages.length === MAX_OPERATOR_PAGES) throw new Error("a replica’s list of operators does not end");
    pages.push(await ledger.access({ list: "operators", after, signal }));
  }
  return pages.flatMap(({ operators }) => operators);
}

/** The changes of members are all on the first page. @param {Ledger} ledger @param {Uint8Array | null} after @param {AbortSignal} signal */
async function readPage(ledger, after, signal) {
  const [members, access] = await Promise.all([
    after ? null : ledger.members({ signal }),
    ledger.access({ list: "proposals", after, limit: PAGE, signal }),
  ]);
  const proposals = [...(members?.proposals ?? []), ...access.proposals];
  const operators = proposals.length > 0 ? await allOperators(ledger, signal) : [];
  return { proposals, operators, needed: access.approvals, next: access.next };
}

/** @typedef {Awaited<ReturnType<typeof readPage>>} Page */

/** @param {Page["proposals"][number]} proposal @param {Page} page */
function proposalView(proposal, { operators, needed }) {
  const { id, approvals, untilMs } = proposal;
  const counted = new Set(countedApprovals(approvals, operators));
  const deeds = () => ("change" in proposal ? memberDeeds(proposal.change) : accessDeeds(proposal.changes));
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
  const task = new Task(() => readPage(ledger, after, signal));
  /** @param {string} title @param {Uint8Array | null} from */
  const turn = (title, from) => button(title, () => [(after = from), task.run()]);
  /** @param {Page} page */
  const body = (page) => [
    page.proposals.length > 0
      ? shortList(page.proposals, PAGE, "proposals", (shown) => shown.map((one) => proposalView(one, page)))
      : !page.next && empty(`No ${after ? "further " : ""}proposal waits for approvals.`),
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
  return () => card("Proposals", reported(), task.show("the proposals", body));
}
