// What surrounds every page: navigation, search, the pinned genesis, and the lasting notices.

import { ServerError } from "../live/server.js";
import { hex } from "../sdk/index.js";
import { h } from "../ui/dom.js";
import { button, icon, notice } from "../ui/parts.js";
import { address } from "../ui/routes.js";
import { causeOf } from "../ui/task.js";
import { count, list, sentence, shortHash } from "../ui/words.js";
import { reopenedFrom } from "./reopened.js";

/** @typedef {import("../live/live.js").Live} Live */
/** @typedef {import("../ui/dom.js").Child} Child */
/** The `signal` fires when the user leaves the page. @typedef {import("../ui/routes.js").Route & { live: Live, signal: AbortSignal }} Visit */
/** `section` is the entry of the navigation to which the page belongs. @typedef {{ title: string, section?: string, view: () => Child }} Page */

const SECTIONS = [
  ["Overview", "#/"],
  ["Blocks", "#/blocks"],
  ["Data", "#/data"],
  ["Contracts", "#/contracts"],
  ["Members", "#/members"],
  ["Roles", "#/roles"],
  ["Verify a file", "#/verify"],
];
/** More liars than this share one notice. */
const MAX_NOTICES = 4;
/** From here on, heights need wider columns. Those of a reopened ledger have up to 13 digits. */
const LONG_HEIGHT = 10_000_000n;

/** @param {Child} [rest] */
export function topBar(rest) {
  const dots = [
    [6, 6],
    [18, 6],
    [6, 18],
  ].map(([cx, cy]) => h("circle", { cx, cy, r: 5.2 }));
  const logo = h("svg", { viewBox: "0 0 24 24", "aria-hidden": "true" }, dots, h("path", { d: "M15 15l6 6" }));
  return h("header.top", null, h("div", null, h("a.brand", { href: "#/" }, logo, "Quorate"), rest));
}

function search() {
  /** @param {SubmitEvent & { target: HTMLFormElement }} event */
  const onsubmit = (event) => {
    event.preventDefault();
    const text = String(new FormData(event.target).get("text"));
    if (text === "") return;
    location.hash = address("search", { text });
    event.target.reset();
  };
  const placeholder = "Transaction, block, key, topic or client";
  const input = h("input", {
    name: "text",
    "aria-label": "Search",
    placeholder,
    autocomplete: "off",
    spellcheck: "false",
  });
  return h(
    "form.search",
    { role: "search", onsubmit },
    icon("search"),
    input,
    h("kbd", { "aria-hidden": "true" }, "/"),
  );
}

/** @param {import("../live/lies.js").Lie} lie @param {Live["cluster"]} cluster */
function lieNotice(lie, cluster) {
  // With a wrong genesis or address, an honest replica's answers fail the checks too.
  const isStranger = cluster.reports[lie.gateway]?.gateway.is_stranger;
  const toggle = button(
    lie.isShown ? "Hide the false answer" : "Show the false answer",
    () => (lie.isShown = !lie.isShown),
  );
  const times = lie.times > 1 ? ` It has sent ${count(lie.times, "false answer")}.` : "";
  return h(
    "div.stack.lie",
    { key: lie.name, role: "alert" },
    notice(
      "fault",
      isStranger ? `${lie.name} serves another ledger.` : `${lie.name} sent a false ${lie.what}.`,
      `${sentence(lie.check)} The console discarded it, and asks the others.${times}`,
      toggle,
    ),
    lie.isShown &&
      h(
        "section.card",
        null,
        h(
          "pre.whole.scrolls",
          { tabindex: 0 },
          lie.answer.split("\n").map((line) => [line, h("br")]),
        ),
      ),
  );
}

/** @param {Live} live */
function notices({ cluster, lies }) {
  const all = lies.all();
  const others = all.slice(MAX_NOTICES).map((lie) => lie.name);
  const isStale = cluster.error instanceof ServerError && cluster.error.status === 403;
  return [
    Boolean(cluster.error) &&
      (isStale
        ? notice(
            "fault",
            "This page’s secret is out of date.",
            "The console was started again. Open the address that it printed.",
          )
        : notice("fault", "This page is no longer live.", `${causeOf(cluster.error)} You can still verify files.`)),
    all.slice(0, MAX_NOTICES).map((lie) => lieNotice(lie, cluster)),
    others.length > 0 && notice("fault", `${list(others)} also sent false answers.`, null),
  ];
}

/** If a view throws, the navigation and the notices must go on working. @param {Page} page */
function viewOf(page) {
  try {
    return page.view();
  } catch (error) {
    reportError(error);
    return notice("fault", "Cannot show this page.", causeOf(error));
  }
}

/** @param {Live} live @param {Page & { key: string }} page */
export function frame(live, page) {
  const { name, id } = live.genesis;
  const origin = live.predecessor ? ` ${reopenedFrom(live.predecessor)}` : "";
  const links = SECTIONS.map(([title, href]) =>
    h("a", { href, "aria-current": title === page.section && "page" }, title),
  );
  const pin = h(
    "a.pin",
    { href: "#/members", title: `The pinned genesis: ledger ${hex(id)}${origin && "."}${origin}` },
    icon("pin"),
    h("b", null, name),
    h("code", null, shortHash(id, 4)),
  );
  return [
    topBar([h("nav", { "aria-label": "Pages" }, links), search(), pin]),
    h(
      "main",
      { tabindex: -1, class: live.chain.height >= LONG_HEIGHT && "long-heights" },
      notices(live),
      h("div.page", { key: page.key }, viewOf(page)),
    ),
  ];
}
