// A list of deeds: the operations of a transaction, the changes of a proposal, or the permissions of a role.

import { h } from "../ui/dom.js";
import { folded } from "../ui/parts.js";

/** @typedef {import("../ui/dom.js").Child} Child */
/**
 * @typedef {object} Deed
 * @property {string} verb
 * @property {Child} subject
 * @property {string} [href] Leads to the subject.
 * @property {Child} [detail]
 * @property {string} [sets] Names what the deed decides. Of two deeds with one such name, the later overrides.
 * @property {string} [expiry] What a later deed sets to limit this one's life. This one cancels any earlier limit.
 * @property {string} [anchor] How a link asks for this deed.
 * @property {boolean} [hasFailed]
 */

const AT_FIRST = 20;

/** For each deed, the later one that has the last word on it. @param {Deed[]} deeds */
function lastWords(deeds) {
  /** @type {Map<string | undefined, number>} */
  const last = new Map();
  for (const [index, { sets, expiry }] of deeds.entries())
    for (const name of [sets, expiry]) if (name) last.set(name, index);
  return deeds.map(({ sets, expiry }, index) => {
    const [overriding = index, limiting = index] = [last.get(sets), last.get(expiry)];
    if (overriding > index) return { index: overriding, overrides: true };
    return limiting > index ? { index: limiting, overrides: false } : null;
  });
}

/** @param {Deed} deed @param {number} index @param {ReturnType<typeof lastWords>[number]} later */
const row = ({ verb, subject, href, detail }, index, later) =>
  h(
    "li",
    { key: index, "data-number": index, class: later?.overrides && "overridden" },
    h("span.verb", null, verb),
    h(href ? "a.link" : "span", { href }, subject),
    later && h("span.tag.warning", null, `${later.overrides ? "Overridden" : "Set to expire"} by #${later.index}`),
    detail && h("div.detail", null, detail),
  );

/**
 * Begins with the first `limit` deeds, one that has failed, those with the anchor `wanted`, and whichever has the last
 * word on any of these. The list stays as it is while `subject` does.
 * @param {unknown} subject @param {() => Deed[]} make
 * @param {{ what: "operations" | "changes" | "permissions", limit?: number, wanted?: string | null }} options
 */
export const deedList = (subject, make, { what, limit = AT_FIRST, wanted = null }) =>
  folded(subject, what, () => {
    const deeds = make();
    const later = lastWords(deeds);
    const first = new Set();
    for (const [index, { hasFailed, anchor }] of deeds.entries())
      if (index < limit || hasFailed || anchor === wanted || first.has(index))
        first.add(index).add(later[index]?.index);
    const isNumbered = what !== "permissions" && deeds.length > 1;
    return {
      items: deeds.map((deed, index) => row(deed, index, later[index])),
      isFirst: (index) => first.has(index),
      view: (rows) => h("ol.operations", { class: isNumbered && "numbered" }, rows),
    };
  });
