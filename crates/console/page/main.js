// The console: a page that shows a ledger, and verifies it with the SDK against the pinned genesis.
//
//   live/      follows the ledger: reports, verified headers, false answers, and the page's own writes
//   pages/     one module for each address; overview/, diagram/ and proof/ hold their larger parts
//   ui/        elements, words and addresses
//
// A page is a function from a `Visit` to a title and a view. It draws from its state, and `redraw` calls it again.

import { Live } from "./live/live.js";
import { Server, ServerError, secretInAddress } from "./live/server.js";
import { blockPage } from "./pages/block.js";
import { blocksPage } from "./pages/blocks.js";
import { contractPage } from "./pages/contract.js";
import { contractsPage } from "./pages/contracts.js";
import { dataPage } from "./pages/data.js";
import { frame, topBar } from "./pages/frame.js";
import { membersPage } from "./pages/members.js";
import { overviewPage } from "./pages/overview.js";
import { rolePage, rolesPage } from "./pages/roles.js";
import { searchPage } from "./pages/search.js";
import { clientPage, keyPage, leasePage, topicPage } from "./pages/subjects.js";
import { transactionPage } from "./pages/transaction.js";
import { dropped, verifyPage } from "./pages/verify.js";
import { h, mount, redraw } from "./ui/dom.js";
import { heading, link } from "./ui/parts.js";
import { parseRoute } from "./ui/routes.js";
import { causeOf } from "./ui/task.js";

/** @typedef {import("./pages/frame.js").Visit} Visit */
/** @typedef {import("./pages/frame.js").Page} Page */

/** @type {Map<string, (visit: Visit) => Page>} */
const PAGES = new Map([
  ["", overviewPage],
  ["blocks", (visit) => (visit.subject ? blockPage(visit) : blocksPage(visit))],
  ["transaction", transactionPage],
  ["data", dataPage],
  ["key", keyPage],
  ["topic", topicPage],
  ["lease", leasePage],
  ["contracts", contractsPage],
  ["contract", contractPage],
  ["members", membersPage],
  ["client", clientPage],
  ["roles", rolesPage],
  ["role", rolePage],
  ["verify", verifyPage],
  ["search", searchPage],
]);

/** @returns {Page} */
const unknownPage = () => ({
  title: "No such page",
  view: () => heading("No page has this address.", ["Search above, or go to the ", link("#/", "overview"), "."]),
});

/** Opens the page of the present address. Leaving it cancels its calls. @param {Live} live */
function visit(live) {
  const leaving = new AbortController();
  const route = parseRoute(location.hash);
  const page = (PAGES.get(route.page) ?? unknownPage)({ ...route, live, signal: leaving.signal });
  document.title = `${page.title} · ${live.genesis.name} · Quorate`;
  return { ...page, key: location.hash, leave: () => leaving.abort() };
}

/** @param {Element} root @param {Live} live */
function show(root, live) {
  let page = visit(live);
  addEventListener("hashchange", () => {
    if (secretInAddress()) return;
    page.leave();
    page = visit(live);
    redraw();
    scrollTo(0, 0);
    document.querySelector("main")?.focus({ preventScroll: true });
  });
  mount(root, () => frame(live, page));
}

/** "/" leads to the search, and a file may be dropped on any page. */
function listen() {
  addEventListener("keydown", (event) => {
    if (event.key !== "/" || event.ctrlKey || event.metaKey || event.target instanceof HTMLInputElement) return;
    event.preventDefault();
    /** @type {HTMLElement | null} */ (document.querySelector(".search input"))?.focus();
  });
  for (const type of /** @type {const} */ (["dragover", "dragleave", "drop"])) {
    addEventListener(type, (event) => {
      if (!event.dataTransfer?.types.includes("Files")) return;
      event.preventDefault();
      document.body.classList.toggle("is-dragging", type === "dragover");
      const file = event.dataTransfer.files[0];
      if (type === "drop" && file) dropped(file);
    });
  }
}

/** @param {unknown} error */
function refusal(error) {
  if (!(error instanceof ServerError && error.status === 403))
    return heading("The console cannot start.", causeOf(error));
  const command = h("code", null, "quorate console");
  const text = [
    "Open the whole address that ",
    h("code", null, "quorate dev"),
    " or ",
    command,
    " printed, with its end after the #. Each start makes a new one.",
  ];
  return heading("This page lacks its secret.", text);
}

const root = document.getElementById("console") ?? document.body;
addEventListener("hashchange", () => secretInAddress() && location.reload());
try {
  show(root, await Live.start(new Server()));
  listen();
} catch (error) {
  mount(root, () => [topBar(), h("main", null, refusal(error))]);
}
