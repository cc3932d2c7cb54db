// The parts from which all pages are built. Green has one meaning: this browser has verified it. So only `verified` and
// `seal` are green here.

import { h, part } from "./dom.js";
import { list, number } from "./words.js";

/** @typedef {import("./dom.js").Child} Child */
/** @typedef {import("./dom.js").Props} Props */

const ICONS = {
  alert: "M8 2l6.5 11.5h-13zM8 6.5v3M8 11.5v.01",
  check: "M3 8.5l3.2 3.2L13 4.5",
  file: "M3.5 1.5h6l3 3v10h-9zM9.5 1.5v3h3M6 9.5l1.5 1.5 2.7-3",
  hint: "M14.5 8a6.5 6.5 0 1 1-13 0 6.5 6.5 0 0 1 13 0M8 7.5V11M8 5v.01",
  pause: "M5.5 3.5v9M10.5 3.5v9",
  pin: "M4.5 7V5a3.5 3.5 0 0 1 7 0v2M3 7h10v7H3z",
  play: "M5 3.5v9l7-4.5z",
  save: "M8 2v8M4.5 7L8 10.5 11.5 7M3 13.5h10",
  search: "M11 11l3.5 3.5M12 7A5 5 0 1 1 2 7a5 5 0 0 1 10 0",
  next: "M3 8h10M9 4l4 4-4 4",
  back: "M13 8H3M7 4L3 8l4 4",
};

/** @param {keyof typeof ICONS} name */
export const icon = (name) =>
  h("svg.icon", { viewBox: "0 0 16 16", "aria-hidden": "true" }, h("path", { d: ICONS[name] }));

export const verified = (text = "Verified") => h("span.tag.verified", null, icon("check"), text);

export const reported = (text = "Reported, not proven") => h("span.tag.reported", null, text);

/** @param {Child} title @param {Child} beside @param {Child[]} body */
export const card = (title, beside, ...body) => h("section.card", null, cardHeader(title, beside), body);

/** @param {Child} title @param {Child} beside */
export const cardHeader = (title, beside) => h("header", null, h("h2", null, title), beside);

/** The head of a page: one sentence, and what follows from it. @param {Child} title @param {Child} text */
export function heading(title, text, /** @type {{ before?: Child, after?: Child }} */ { before, after } = {}) {
  const words = h("div.grow", null, h("h1", null, title), h("p", null, text));
  return h("section.verdict", null, before, words, after);
}

/** @param {"hint" | "warning" | "fault"} tone @param {Child} title @param {Child} text @param {Child} [action] */
export function notice(tone, title, text, action) {
  const words = h("p", null, h("b", null, title), " ", text);
  return h(`div.notice.${tone}`, null, icon(tone === "hint" ? "hint" : "alert"), words, action);
}

/** Labelled facts. A row without a value is left out. @param {[string, Child][]} rows */
export const fields = (rows) =>
  h(
    "dl.fields",
    null,
    rows.map(([term, value]) => value && [h("dt", null, term), h("dd", null, value)]),
  );

/** @param {Child[]} text */
export const empty = (...text) => h("p.empty", null, text);

/** @param {string} href @param {Child[]} text */
export const link = (href, ...text) => h("a.link", { href }, text);

/** A link that looks like a button. Without an address, it is disabled. @param {string | false} href @param {Child[]} text */
export const linkButton = (href, ...text) => h("a.button", { href, "aria-disabled": !href && "true" }, text);

/** @param {Child} text @param {() => unknown} onclick @param {Props} [props] */
export const button = (text, onclick, props) => h("button", { type: "button", onclick, ...props }, text);

/** A button that opens the browser's file dialog. @param {Child} text @param {(file: File) => unknown} take */
export function fileButton(text, take, className = "") {
  /** @param {{ target: HTMLInputElement }} event */
  const onchange = ({ target }) => {
    const file = target.files?.[0];
    // The user may choose the same file again, after repairing it.
    target.value = "";
    if (file) take(file);
  };
  return h("label.button", { class: className }, text, h("input.unseen", { type: "file", onchange }));
}

/** A button that downloads a file. @param {string} title @param {string} fileName @param {() => BlobPart} contents */
export function saveButton(title, fileName, contents, className = "strong") {
  const save = () => {
    const href = URL.createObjectURL(new Blob([contents()], { type: "application/octet-stream" }));
    Object.assign(document.createElement("a"), { href, download: fileName }).click();
    setTimeout(() => URL.revokeObjectURL(href), 60_000);
  };
  return button([icon("save"), title], save, { class: className });
}

/**
 * Rows in columns. On a narrow screen, the style sheet arranges the cells of each `kind` of table anew.
 * @param {string} kind @param {string[]} titles @param {readonly { key: string, href?: string, cells: Child[] }[]} rows
 */
export function table(kind, titles, rows) {
  const head = h(
    "li.head",
    { "aria-hidden": "true" },
    h(
      "div",
      null,
      titles.map((title) => h("span", null, title)),
    ),
  );
  const body = rows.map(({ key, href, cells }) =>
    h(
      "li",
      { key },
      h(
        href ? "a" : "div",
        { href },
        cells.map((cell) => h("span", null, cell)),
      ),
    ),
  );
  return h("ol.rows", { class: kind }, titles.length > 0 && head, body);
}

/**
 * A list that begins with some of its items, says so, and offers the rest. It stays as it is while `subject` does.
 * @template T
 * @param {unknown} subject @param {string} what The items, in the plural.
 * @param {() => { items: readonly T[], isFirst: (index: number) => boolean, view: (shown: readonly T[]) => Child }} make
 */
export const folded = (subject, what, make) =>
  part(subject, () => {
    const { items, isFirst, view } = make();
    const [first, all] = [items.filter((_, index) => isFirst(index)), `${number(items.length)} ${what}`];
    let isOpen = false;
    const bar = () =>
      first.length < items.length &&
      h(
        "div.tools.fold",
        null,
        isOpen ? all : `${number(first.length)} of ${all}`,
        toggle(isOpen, "Show all", "Show fewer", (to) => (isOpen = to)),
      );
    return () => [bar(), view(isOpen ? items : first), !isOpen && bar()];
  });

/** The first `limit` of `items`, and the rest on request. @template T @param {readonly T[]} items @param {number} limit @param {string} what @param {(shown: readonly T[]) => Child} view */
export const shortList = (items, limit, what, view) =>
  folded(items, what, () => ({ items, isFirst: (index) => index < limit, view }));

/** Details of `subject` that few readers need. @param {unknown} subject @param {string} what @param {() => Child} view */
export const disclosure = (subject, what, view) =>
  part(subject, () => {
    let isOpen = false;
    return () => [
      h(
        "div.tools.inset",
        null,
        toggle(isOpen, `Show all ${what}`, `Hide these ${what}`, (to) => (isOpen = to)),
      ),
      isOpen && view(),
    ];
  });

/** @param {boolean} isOpen @param {string} opens @param {string} closes @param {(isOpen: boolean) => unknown} set */
export const toggle = (isOpen, opens, closes, set) =>
  button(isOpen ? closes : opens, () => set(!isOpen), { "aria-expanded": String(isOpen) });

/** The arcs and the tick of a seal, within 24 by 24 units. @param {number} members @param {readonly number[]} signers */
export function sealArcs(members, signers) {
  const step = (2 * Math.PI) / members;
  const gap = Math.min(0.1, step / 7);
  /** @param {number} angle */
  const at = (angle) => `${(12 + 10.5 * Math.sin(angle)).toFixed(2)} ${(12 - 10.5 * Math.cos(angle)).toFixed(2)}`;
  const arcs = Array.from({ length: members }, (_, member) => {
    const d = `M${at(member * step + gap)}A10.5 10.5 0 ${members === 1 ? 1 : 0} 1 ${at((member + 1) * step - gap)}`;
    return h("path", { d, class: signers.includes(member) && "signed" });
  });
  return [arcs, h("path.tick", { d: "M8.2 12.3l2.7 2.7 5-5.6" })];
}

/**
 * A verified certificate: one arc for each member, green if its signature is valid. A standby signs nothing, so
 * it has no arc.
 * @param {{ names: readonly string[], signers: readonly number[], isPair?: boolean }} signed
 */
export function seal({ names, signers, isPair }, className = "") {
  const title = `Signed by ${list(names.filter((_, member) => signers.includes(member)))}`;
  const props = { class: className, viewBox: "0 0 24 24", role: "img", "aria-label": title };
  return h("svg.seal", props, sealArcs(isPair ? 1 : names.length, signers));
}
