// The verdict of `quorate why` as a sentence, and the three figures beside it.

import { h } from "../ui/dom.js";
import { seal } from "../ui/parts.js";
import { age, count, number } from "../ui/words.js";
import { pairState, pairWords } from "./pair.js";

/** @typedef {import("../live/live.js").Live} Live */
/** @typedef {import("../ui/dom.js").Child} Child */

/** From this age on, the verified block says how old it is: a liar can show old blocks, but cannot make them young. */
const STALE_MS = 3000;

/** The primary of the reported view, if it is out of action. @param {Live} live */
function lostPrimary({ cluster, members }) {
  const view = cluster.view(members.faults);
  const primary = view === null ? undefined : cluster.replicas[members.primary(view)];
  return primary?.timeline.condition.tone === "fault" ? primary : undefined;
}

/** @param {Live} live @returns {[Child, Child]} */
function words(live) {
  const { cluster, members } = live;
  const needs = members.isPair ? `the primary, ${members.names[0]}` : `${members.quorum} of ${members.names.length}`;
  if (!cluster.why) return ["Asking the replicas…", `A commit needs ${needs}.`];
  const { commits, present } = cluster.why;
  const [all, spare] = [members.names.length, present - members.quorum];
  const voters =
    present === all && all > 1
      ? `All ${all} replicas vote`
      : `${present} of ${count(all, "replica")} ${present === 1 ? "votes" : "vote"}`;
  /** @param {string} rest */
  const text = (rest) => [h("b", null, voters), `, and a commit needs ${members.quorum}. ${rest}`];
  if (commits === "unknown") {
    return [
      h("em.fault", null, "No replica answers."),
      "What this browser has verified stays true, but the ledger may have moved on.",
    ];
  }
  if (cluster.isArchive) {
    return [
      ["This is an archive. ", h("em", null, "Its nodes are sealed.")],
      "They serve the old blocks and receipts, and never vote. To go on, use the genesis of the reopened ledger.",
    ];
  }
  if (members.isPair) return pairWords(live);
  if (commits === "blocked" || (spare < 0 && commits === "idle")) {
    const answer = cluster.replicas.filter(({ member, report }) => member !== null && report?.answers).length;
    const rest =
      answer > present
        ? `${answer - present} more ${answer - present === 1 ? "is" : "are"} up, but cannot vote now.`
        : "Nothing that has committed is lost.";
    return [h("em.fault", null, "Nothing commits."), text(rest)];
  }
  const lost = commits === "idle" && lostPrimary(live);
  if (lost) {
    return [
      ["No transaction waits, ", h("em", null, "and the primary is gone.")],
      text(`The next transaction makes them replace ${lost.name}.`),
    ];
  }
  const state = commits === "idle" ? "Ready for transactions" : "Transactions commit";
  if (spare <= 0)
    return [[`${state}, `, h("em", null, "with no replica to spare.")], text("One more failure stops the ledger.")];
  const faults = members.faults === 1 ? "one" : members.faults;
  const margin =
    present < all || !members.faults ? `${spare} more may fail.` : `Any ${faults} of them may crash or lie.`;
  return [`${state}.`, text(commits === "idle" && present === all ? "An idle ledger makes no blocks." : margin)];
}

/** @param {Live} live */
function figures(live) {
  const { chain, cluster, members } = live;
  const newest = chain.recent[0];
  const view = cluster.view(members.faults);
  const isStale = newest && Date.now() - Number(newest.header.timeMs) > STALE_MS;
  const block = newest && [
    seal(newest),
    number(newest.header.height),
    isStale && h("small", null, `${age(newest.header.timeMs)} old`),
  ];
  const rate = chain.rate(cluster.now);
  /** @param {string} title @param {Child} value */
  const figure = (title, value) => h("div", null, h("dt", null, title), h("dd", null, value));
  return h(
    "dl.figures",
    null,
    figure("Verified block", block ?? "–"),
    figure("Transactions/s", number(rate < 10 ? Math.round(rate * 10) / 10 : Math.round(rate))),
    members.isPair ? figure("Pair", pairState(live)?.name ?? "–") : figure("View", view === null ? "–" : number(view)),
  );
}

/** @param {Live} live */
export function verdict(live) {
  const [title, text] = words(live);
  const said = h("div.grow", { "aria-live": "polite" }, h("h1", null, title), h("p", null, text));
  return h("section.verdict", null, said, figures(live));
}
