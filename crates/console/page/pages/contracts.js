// The list of contracts, or how to deploy the first.

import { h } from "../ui/dom.js";
import { button, card, heading, table } from "../ui/parts.js";
import { to } from "../ui/routes.js";
import { Task } from "../ui/task.js";
import { number, shortHash, size } from "../ui/words.js";
import { contractState } from "./contract.js";
import { listTag, listWarning, readList } from "./lists.js";

const FIRST_STEPS = [
  "rustup target add wasm32-unknown-unknown",
  "quorate contract new tokens",
  "quorate contract deploy tokens --give issuer=client",
  `quorate contract call tokens '{"issue":{"amount":100}}'`,
];

/** @param {import("../ui/dom.js").Child} tag */
const noneCard = (tag) =>
  card(
    "No contracts yet",
    tag,
    h(
      "div.prose",
      null,
      h(
        "p",
        null,
        "While ",
        h("code", null, "quorate dev"),
        " runs, these commands make a token, deploy it and call it:",
      ),
      FIRST_STEPS.map((command) => h("code.command", null, command)),
      h(
        "p",
        null,
        "Contracts need version 6 of the rules. ",
        h("code", null, "quorate rules show"),
        " prints this ledger’s version.",
      ),
    ),
  );

/** @param {(import("../sdk/index.js").ContractRecord & { name: string })[]} contracts @param {import("../ui/dom.js").Child} tag */
function listCard(contracts, tag) {
  const rows = contracts.map(({ name, module, deployed, paused }) => ({
    key: name,
    href: to.contract(name),
    cells: [
      h("b", null, name),
      h("code.soft", null, shortHash(module.hash)),
      h("span.soft", null, size(module.bytes)),
      h("span.soft", null, `block ${number(deployed)}`),
      contractState(paused),
    ],
  }));
  return card("Deployed", tag, table("contracts", ["Name", "SHA-256", "Size", "Deployed in", "State"], rows));
}

/** @param {import("./frame.js").Visit} visit @returns {import("./frame.js").Page} */
export function contractsPage({ live: { ledger }, signal }) {
  const task = new Task(() => readList((options) => ledger.contracts(options), signal));
  const view = () => [
    heading("Contracts", "A contract is code that operators deploy, and that every replica runs.", {
      after: h(
        "div.end",
        null,
        button("Read again", () => task.run()),
      ),
    }),
    task.show("the contracts", (list) => [
      listWarning(list),
      list.found.contracts.length > 0 ? listCard(list.found.contracts, listTag(list)) : noneCard(listTag(list)),
    ]),
  ];
  return { title: "Contracts", section: "Contracts", view };
}
