// One contract. Its record and each of its recent calls are verified. Which calls those are, and all fuel, is reported.

import { senderView } from "../proof/sender.js";
import { hex } from "../sdk/index.js";
import { label, name, preview, wholeHash } from "../ui/data.js";
import { h } from "../ui/dom.js";
import { card, empty, fields, link, reported, table, verified } from "../ui/parts.js";
import { decoded, to } from "../ui/routes.js";
import { Task } from "../ui/task.js";
import { count, moment, number, size } from "../ui/words.js";
import { subjectView } from "./subjects.js";

/** @typedef {import("../sdk/index.js").RecentCalls} RecentCalls */

/** @param {boolean} paused */
export const contractState = (paused) => (paused ? h("span.tag.warning", null, "Paused") : "running");

/** @param {import("../sdk/index.js").ContractRecord} record */
const recordFields = ({ module, deployed, paused }) =>
  fields([
    ["State", contractState(paused)],
    ["SHA-256", wholeHash(module.hash)],
    ["Size", size(module.bytes)],
    ["Deployed", ["in ", link(to.block(deployed), `block ${number(deployed)}`)]],
  ]);

/** @param {RecentCalls} recent @param {string} replica */
const totalsCard = ({ totals }, replica) =>
  card(
    "Totals",
    reported(),
    fields([
      ["Committed", count(totals.committed, "call")],
      ["Failed", count(totals.failed, "call")],
      ["Fuel", number(totals.fuel)],
      ["Counted", `by ${replica}, since its start`],
    ]),
  );

/** @param {RecentCalls} recent @param {string} replica @param {ReturnType<typeof senderView>} sender */
function callsCard({ calls, unproven }, replica, sender) {
  const others =
    unproven > 0 &&
    `${replica} lists ${count(unproven, "call")} without a receipt, which pruning or a repair can cause. `;
  if (calls.length === 0) {
    const none = "The replicas report no call. Each remembers only those since its start.";
    return card("Recent calls", reported(), empty(others || none));
  }
  const rows = calls.map(({ outcome, fuel }) => ({
    key: hex(outcome.txid),
    href: to.transaction(outcome.txid),
    cells: [
      h("b", { title: moment(outcome.timeMs) }, number(outcome.height)),
      name(outcome.signed.transaction.payload),
      preview(outcome.output),
      sender(outcome.signed.transaction.sender, false),
      outcome.kind === "failed" ? h("span.tag.warning", { title: outcome.why }, "failed") : "committed",
      reported(number(fuel)),
    ],
  }));
  return card(
    "Recent calls",
    verified("Receipts verified"),
    table("calls", ["Block", "Request", "Output", "Sender", "Result", "Reported fuel"], rows),
    h("footer", null, others, `Which calls are the last, and their fuel, is only the word of ${replica}.`),
  );
}

/** @param {import("./frame.js").Visit} visit @returns {import("./frame.js").Page} */
export function contractPage(visit) {
  const { live, signal } = visit;
  const [named, sender] = [label(decoded(visit.subject)), senderView(live.ledger, signal)];
  const replicaOf = (/** @type {RecentCalls} */ { gateway }) => live.gatewayName(gateway.index);
  const none =
    named === live.genesis.app
      ? "This is no contract, but the application of the genesis. It is part of the replicas’ program."
      : "The ledger has no contract with this name.";
  /** @type {Task<RecentCalls> | null} */
  let recent = null;
  /** @param {import("./subjects.js").ReadOptions} options */
  async function read(options) {
    const contract = live.ledger.contract(named);
    const found = await contract.record(options);
    if (recent) void recent.run();
    else if (found.record) recent = new Task(() => contract.recentCalls({ signal }));
    return found;
  }
  const subject = subjectView(visit, {
    what: "contract’s record",
    read,
    title: () => ["Contract ", named],
    body: ({ record }) => (record ? recordFields(record) : empty(none)),
    beside: () => recent?.value && totalsCard(recent.value, replicaOf(recent.value)),
  });
  const view = () => [subject(), recent?.show("the calls", (found) => callsCard(found, replicaOf(found), sender))];
  return { title: named, section: "Contracts", view };
}
