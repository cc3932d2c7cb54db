// Shows how one value differs from the next.

import { hex } from "../sdk/index.js";
import { RIGHT_TO_LEFT, asText, beginning, fitsLine, styled, value, wholeValue } from "./data.js";
import { hunksOf, splitAtChange } from "./difference.js";
import { h, part } from "./dom.js";
import { laidOut } from "./json.js";
import { toggle } from "./parts.js";
import { count } from "./words.js";

/** @typedef {import("./data.js").Form} Form */

/** So many unchanged lines, or characters of a line, stay on each side of a change. */
const [NEAR_LINES, NEAR_CHARACTERS] = [4, 60];

/** Both values in the most readable form that still tells them apart. @param {Uint8Array[]} values @returns {[Form, ...string[]]} */
function comparable(values) {
  const [before, after] = values.map(asText);
  if (before === null || after === null) return ["hex", ...values.map((bytes) => `0x${hex(bytes)}`)];
  const [one, other] = [before, after].map(laidOut);
  return one && other && one !== other ? ["json", one, other] : ["text", before, after];
}

/** @param {string} what */
const leftOut = (what) => h("i.escape", null, `… ${what} …`);

/** @param {string} text @param {Form} form */
function shortened(text, form) {
  const start = beginning(text);
  return [styled(start, form), start !== text && leftOut(count(text.length - start.length, "more character"))];
}

/** Both texts, each with a mark on what the other lacks. @param {string} before @param {string} after @param {Form} form */
function marked(before, after, form) {
  // A mark would split the strings that `styled` keeps from changing places.
  if (form === "json" && RIGHT_TO_LEFT.test(before + after))
    return [before, after].map((text) => shortened(text, form));
  /** @param {string} text */
  function unchanged(text) {
    const all = [...text];
    if (all.length <= 3 * NEAR_CHARACTERS) return styled(text, form);
    const [start, end] = [all.slice(0, NEAR_CHARACTERS), all.slice(-NEAR_CHARACTERS)].map((near) =>
      styled(near.join(""), form),
    );
    return [start, leftOut(count(all.length - 2 * NEAR_CHARACTERS, "unchanged character")), end];
  }
  return splitAtChange(before, after).map(([start, middle, end]) => [
    unchanged(start),
    middle && h("mark", null, shortened(middle, form)),
    unchanged(end),
  ]);
}

/** @param {import("./difference.js").Hunk} hunk @param {Form} form */
function hunkView({ same, removed, added }, form) {
  const plain = (/** @type {string[]} */ lines) => shortened(lines.join("\n"), form);
  const far = same.length - 2 * NEAR_LINES;
  const kept =
    far > NEAR_LINES
      ? [plain(same.slice(0, NEAR_LINES)), leftOut(count(far, "unchanged line")), plain(same.slice(-NEAR_LINES))]
      : same.map((line) => plain([line]));
  const pairs =
    removed.length === added.length && added.length <= 4 * NEAR_LINES
      ? removed.map((line, at) => marked(line, added[at], form))
      : [marked(removed.join("\n"), added.join("\n"), form)];
  return [
    kept.map((lines) => h("span", null, lines)),
    pairs.map(([before, after]) => [
      removed.length > 0 && h("del", null, before),
      added.length > 0 && h("ins", null, after),
    ]),
  ];
}

/** @param {Uint8Array} before @param {Uint8Array} after @returns {import("./dom.js").Child} */
export function change(before, after) {
  if (before.length === after.length && before.every((byte, at) => byte === after[at]))
    return ["unchanged: ", value(after)];
  const both = ["from ", value(before), " to ", value(after)];
  if (before.length === 0 || after.length === 0) return both;
  return part(after, () => {
    const [form, one, other] = comparable([before, after]);
    if (
      fitsLine(before) &&
      fitsLine(after) &&
      (form !== "hex" || [before, after].every((bytes) => asText(bytes) === null))
    ) {
      const [from, to] = marked(one, other, form).map((text) => h("code.value", null, text));
      return () => ["from ", from, " to ", to];
    }
    const hunks = hunksOf(one.split("\n"), other.split("\n")).map((hunk) => hunkView(hunk, form));
    let isWhole = false;
    return () => [
      h("code.whole.changes", null, hunks),
      h(
        "div.tools",
        null,
        toggle(isWhole, "Show both values in full", "Hide the two values", (to) => (isWhole = to)),
      ),
      isWhole && ["from ", wholeValue(before), " to ", wholeValue(after)],
    ];
  });
}
