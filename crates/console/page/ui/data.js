// Shows bytes that a user wrote: as text if they are UTF-8, otherwise in hex. Escapes and hex have a style of their own,
// so that no text can pass for them.

import { hex, publicKeyText } from "../sdk/index.js";
import { h, lines, part } from "./dom.js";
import { HIDDEN } from "./escape.js";
import { STRING, laidOut } from "./json.js";
import { button, saveButton, toggle } from "./parts.js";
import { size } from "./words.js";

/** @typedef {import("./dom.js").Child} Child */
/** A `line` is text in which line breaks are escaped too. @typedef {"line" | "text" | "json" | "hex"} Form */

const UTF8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
/** How many characters a value shows in a row of a list, and in a box that is folded. */
const [SHORT, LONG] = [160, 2000];
const FOLDED_LINES = 40;
/** No key is longer, except in a transaction that has failed. */
export const MAX_KEY_BYTES = 1024;
/** A longer name does not fit on one line of a heading. */
const LINE = 48;
/** Text with more hidden characters is styled as one escape, which needs no element for each. */
const MAX_ESCAPES = 1000;
/** The time to lay a block of text out grows with the square of its isolated strings. */
const PARTS_OF_BLOCK = 100;
const HIDDEN_IN_LINES = new RegExp(`(?!\\n)${HIDDEN.source}`, "gu");
export const RIGHT_TO_LEFT = /[\u0590-\u08ff\ufb1d-\ufdff\ufe70-\ufefc\u{10800}-\u{10fff}\u{1e800}-\u{1efff}]/u;

/** @param {Uint8Array} bytes @returns {string | null} */
export function asText(bytes) {
  try {
    return UTF8.decode(bytes);
  } catch {
    return null;
  }
}

/** The beginning of `bytes` as a plain string, for titles. @param {Uint8Array} bytes */
export const label = (bytes) => asText(bytes)?.slice(0, SHORT) ?? `0x${hex(bytes.subarray(0, SHORT / 2))}`;

/** Without half a character at its end. @param {string} text @param {number} length */
const cut = (text, length) => text.slice(0, length).replace(/\p{Cs}$/u, "");

/** What a folded box shows. @param {string} text */
export const beginning = (text) => cut(text, LONG).split("\n", FOLDED_LINES).join("\n");

/** Two strings in Hebrew or Arabic would change places, and so would a name and its value. @param {string} json @param {(text: string) => Child} view */
function isolated(json, view) {
  /** @type {Child[]} */
  const parts = [];
  const blocks = [];
  let done = 0;
  for (const { 0: string, index } of json.matchAll(STRING)) {
    if (!RIGHT_TO_LEFT.test(string)) continue;
    const lineStart = done + json.slice(done, index).lastIndexOf("\n") + 1;
    if (parts.length >= (lineStart > done ? 1 : 2) * PARTS_OF_BLOCK) {
      blocks.push(h("div", null, parts.splice(0), view(json.slice(done, lineStart))));
      done = lineStart;
    }
    parts.push(view(json.slice(done, index)), h("bdi", { dir: "ltr" }, view(string)));
    done = index + string.length;
  }
  return [blocks, parts, view(json.slice(done))];
}

/** @param {string} text @param {Form} form @returns {Child} */
export function styled(text, form) {
  if (form === "hex") return h("i.escape", null, text);
  const hidden = form === "line" ? HIDDEN : HIDDEN_IN_LINES;
  const plain = (/** @type {string} */ text) => (form !== "line" && text.includes("\n") ? lines(text) : text);
  /** @type {(text: string) => Child} */
  const view =
    text.split(hidden, 2 * MAX_ESCAPES + 2).length > 2 * MAX_ESCAPES + 1
      ? (text) => h("i.escape", null, plain(text.replaceAll("\\", "\\\\")))
      : (text) => text.split(hidden).map((each, index) => (index % 2 ? h("i.escape", null, each) : plain(each)));
  return form === "json" || /^\s*[[{]/.test(text) ? isolated(text, view) : view(text);
}

/** @param {Uint8Array} bytes */
const inAll = (bytes) => h("i.escape", null, `… ${size(bytes.length)} in all`);

/** @param {Uint8Array} bytes @param {number} limit @returns {Child} */
function withinLine(bytes, limit) {
  if (bytes.length === 0) return h("i.escape", null, "empty");
  const text = asText(bytes);
  return text === null
    ? [styled(`0x${hex(bytes.subarray(0, limit / 2))}`, "hex"), bytes.length > limit / 2 && inAll(bytes)]
    : [styled(cut(text, limit), "line"), text.length > limit && inAll(bytes)];
}

/** The name of a key, topic or lease. Any that can exist is whole, also in hex. @param {Uint8Array} bytes */
export const name = (bytes, limit = 2 * MAX_KEY_BYTES) =>
  h("code.name", { class: bytes.length > LINE && "long" }, withinLine(bytes, limit));

/** The beginning of a value, for a row that leads to the whole. @param {Uint8Array} bytes */
export const preview = (bytes) => h("code.value", null, withinLine(bytes, SHORT));

/** Whether a value needs no box. @param {Uint8Array} bytes */
export function fitsLine(bytes) {
  if (bytes.length > SHORT / 2) return false;
  const text = asText(bytes) ?? "";
  return !(laidOut(text) ?? text).includes("\n");
}

/** A whole value: within the line if it fits, otherwise in a box. @param {Uint8Array} bytes */
export const value = (bytes) => (fitsLine(bytes) ? preview(bytes) : wholeValue(bytes));

/** A value in a box of its own. JSON is laid out, and a long value begins folded. @param {Uint8Array} bytes */
export const wholeValue = (bytes) =>
  part(bytes, () => {
    if (bytes.length === 0) return () => h("code.whole", null, withinLine(bytes, 0));
    const text = asText(bytes);
    const [raw, json] = [text ?? `0x${hex(bytes)}`, text && laidOut(text)];
    let [isRaw, isOpen] = [false, false];
    return () => {
      const whole = (!isRaw && json) || raw;
      const start = beginning(whole);
      const [isLong, form] = /** @type {const} */ ([start !== whole, text === null ? "hex" : "text"]);
      const shown = isOpen ? styled(whole, form) : [styled(start, form), isLong && inAll(bytes)];
      const tools = [
        isLong && toggle(isOpen, "Show the whole value", "Show less", (to) => (isOpen = to)),
        json && json !== raw && button(isRaw ? "Lay out as JSON" : "Show raw text", () => (isRaw = !isRaw)),
        isLong && saveButton("Save", "value.bin", () => bytes.slice(), ""),
      ];
      return [
        h("code.whole", { class: isOpen && "scrolls", tabindex: isOpen && 0 }, shown),
        tools.some(Boolean) && h("div.tools", null, tools),
      ];
    };
  });

/** @param {Uint8Array} key */
export const wholeKey = (key) => h("code", null, publicKeyText(key));

/** A whole hash, which breaks in its middle if it must. @param {Uint8Array} hash */
export const wholeHash = (hash) =>
  h("code.hash", null, h("span", null, hex(hash).slice(0, 32)), h("wbr"), h("span", null, hex(hash).slice(32)));
