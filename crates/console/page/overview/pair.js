// What the overview says about a pair: its state, and which failure the ledger survives at this moment.

import { h } from "../ui/dom.js";
import { number } from "../ui/words.js";

/** @typedef {import("../live/live.js").Live} Live */
/** @typedef {import("../ui/dom.js").Child} Child */

/** What the member `seat` says about the pair, if it answers and is in the verified epoch. @param {Live} live @param {number} seat */
function reportOf({ cluster, members }, seat) {
  const report = cluster.replicas.find(({ name }) => name === members.names[seat])?.report;
  return report?.answers && report.status?.epoch === members.epoch ? report.status.pair : null;
}

/**
 * Only the primary knows what it has acknowledged, so its word comes first. Null if neither member tells.
 * @param {Live} live
 * @returns {{ name: "In step" | "Alone" | "Handing over" | "Primary away", stored: bigint } | null}
 */
export function pairState(live) {
  const [primary, standby] = [reportOf(live, 0), reportOf(live, 1)];
  if (primary?.state === "in-step") return { name: "In step", stored: primary.stored };
  if (primary?.state === "alone") return { name: "Alone", stored: standby?.stored ?? primary.stored };
  if (primary?.state === "handing-over") return { name: "Handing over", stored: primary.stored };
  return standby?.state === "primary-away" ? { name: "Primary away", stored: standby.stored } : null;
}

/** The verdict's title and text, once `quorate why` has one. @param {Live} live @returns {[Child, Child]} */
export function pairWords(live) {
  const [[primary, standby], state] = [live.members.names, pairState(live)];
  const commits = live.cluster.why?.commits;
  const stopped = h("em.fault", null, "Nothing commits.");
  /** @param {string} first @param {string} rest */
  const text = (first, rest) => [h("b", null, first), ` ${rest}`];
  if (state?.name === "Handing over") {
    return [
      stopped,
      text(`${primary} waits for ${standby} to take over.`, `The ledger goes on when ${standby} has every block.`),
    ];
  }
  if (state?.name === "Primary away") {
    const has = `${standby} has block ${number(state.stored)}.`;
    // Neither the standby nor this page can tell a dead primary from one that is cut off.
    const rest = `If ${primary} is down, nothing commits until it returns. ${has}`;
    return [h("em.fault", null, "The primary is away."), text(`${standby} cannot take over.`, rest)];
  }
  if (commits === "blocked") {
    return [stopped, text(`Only ${primary}, the primary, can commit.`, `${standby} cannot take over.`)];
  }
  if (!state) {
    return [
      "The primary does not report.",
      text(`Only ${primary} can commit.`, `Only it knows whether ${standby} has every write.`),
    ];
  }
  const title = commits === "idle" ? "Ready for transactions" : "Transactions commit";
  if (state.name === "Alone") {
    const risk = state.stored > 0n ? `Writes after block ${number(state.stored)} are` : "New writes are";
    return [
      [`${title}, `, h("em", null, "without the standby.")],
      text(`${primary} commits alone.`, `${risk} on one disk. If ${primary} fails, the ledger stops.`),
    ];
  }
  return [
    `${title}.`,
    text(`${standby} has every acknowledged write.`, `${standby} may fail. If ${primary} fails, the ledger stops.`),
  ];
}
