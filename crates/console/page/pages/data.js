// The lists of keys, topics and leases. A page of a list is one call, so a list opens equally fast at any length.

import { name, preview } from "../ui/data.js";
import { h } from "../ui/dom.js";
import { empty, heading, icon, linkButton, table } from "../ui/parts.js";
import { address, to } from "../ui/routes.js";
import { storedPreview } from "../ui/sealed.js";
import { Task } from "../ui/task.js";
import { count, duration, number } from "../ui/words.js";
import { listTag, listWarning, readList } from "./lists.js";
import { writeCard } from "./write.js";

/** @typedef {"keys" | "topics" | "leases"} Kind */
/** @typedef {import("../sdk/ledger/lists.js").Items} Items */

const PAGE = 20;
/** @type {Record<Kind, { title: string, style: string, columns: string[] }>} */
const KINDS = {
  keys: { title: "Keys", style: "keys", columns: ["Key", "Value", "Written in"] },
  topics: { title: "Topics", style: "pairs", columns: ["Topic", "Length"] },
  leases: { title: "Leases", style: "keys", columns: ["Lease", "About", "Ends in"] },
};

/** @param {Items[Kind]} item */
function row(item) {
  if ("key" in item) {
    const cells = [
      name(item.key),
      item.value && storedPreview(item.value),
      h("span.soft", null, `block ${number(item.revision.height)}`),
    ];
    return { key: to.key(item.key), href: to.key(item.key), cells };
  }
  if ("length" in item)
    return {
      key: to.topic(item.name),
      href: to.topic(item.name),
      cells: [name(item.name), count(item.length, "entry", "entries")],
    };
  const left = duration(Math.max(Number(item.expiresMs) - Date.now(), 0));
  return {
    key: to.lease(item.name),
    href: to.lease(item.name),
    cells: [name(item.name), item.about.length > 0 && preview(item.about), h("span.soft", null, left)],
  };
}

/** @param {Kind} kind @param {Uint8Array | undefined} prefix */
function filter(kind, prefix) {
  /** @param {SubmitEvent & { target: HTMLFormElement }} event */
  const onsubmit = (event) => {
    event.preventDefault();
    location.hash = address(`data/${kind}`, { prefix: String(new FormData(event.target).get("prefix")) || null });
  };
  const input = h("input", {
    name: "prefix",
    value: new TextDecoder().decode(prefix),
    "aria-label": "Prefix",
    placeholder: "Begins with…",
    autocomplete: "off",
  });
  return h("form.filter", { onsubmit }, input, h("button", null, "List"));
}

/** @param {import("./frame.js").Visit} visit @returns {import("./frame.js").Page} */
export function dataPage({ live, subject, query, signal }) {
  const kind = subject === "topics" || subject === "leases" ? subject : "keys";
  const [prefix, after] = [query.get("prefix"), query.get("after")];
  const task = new Task(() =>
    readList((options) => live.ledger.page(kind, { ...options, prefix, after, limit: PAGE, values: true }), signal),
  );
  const search = new Task(() => live.findKv());
  const write = writeCard(live, signal);

  /** @param {NonNullable<typeof task.value>} page */
  function list(page) {
    const { items, next, height } = page.found;
    const none = prefix?.length
      ? [`No ${kind} begin with `, name(prefix), "."]
      : `The ledger has no ${after ? "further " : ""}${kind}.`;
    const turning = (after || next) && [
      linkButton(Boolean(after) && address(`data/${kind}`, { prefix }), "First"),
      linkButton(next !== null && address(`data/${kind}`, { prefix, after: next }), "Next", icon("next")),
    ];
    return [
      listWarning(page),
      items.length > 0 ? table(KINDS[kind].style, KINDS[kind].columns, items.map(row)) : empty(none),
      h("footer", null, `After block ${number(height)}.`, h("div.end", null, turning)),
    ];
  }

  function withoutKv() {
    const text = [
      "This ledger runs the application ",
      h("b", null, live.genesis.app),
      ", whose state the console cannot read. Its blocks and receipts are verified as usual.",
    ];
    return heading("Data", text);
  }

  function view() {
    if (!live.hasKv)
      return search.isBusy || search.error
        ? [heading("Data", null), search.show("the applications", withoutKv)]
        : withoutKv();
    const tabs = Object.entries(KINDS).map(([each, { title }]) =>
      h("a.button", { href: address(`data/${each}`), "aria-current": each === kind && "true" }, title),
    );
    const header = h(
      "header",
      null,
      h("nav.tabs", { "aria-label": "Lists" }, tabs),
      listTag(task.value),
      filter(kind, prefix),
    );
    return [
      heading("Data", "Members sign each list. Open an item for its proof and its history."),
      h("div.columns.loose", null, h("section.card", null, header, task.show(`the ${kind}`, list)), write()),
    ];
  }

  return { title: KINDS[kind].title, section: "Data", view };
}
