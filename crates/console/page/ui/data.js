// Shows bytes that a user wrote: as text if they are UTF-8, otherwise in hex. Escapes and hex have a style of their own,
// so that no text can pass for them.

import { hex } from "../sdk/index.js";
import { h } from "./dom.js";
import { HIDDEN } from "./escape.js";
import { size } from "./words.js";

/** @typedef {import("./dom.js").Child} Child */

const UTF8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
/** How many characters a value shows in a row of a list, and on its own page. */
const [SHORT, LONG] = [160, 20_000];
/** A longer name does not fit on one line of a heading. */
const LINE = 48;
/** Text with more hidden characters is shown in hex, which needs no element for each. */
const MAX_ESCAPES = 1000;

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

/** @param {Uint8Array} bytes @param {number} limit @param {boolean} keepsLines @returns {Child} */
function shown(bytes, limit, keepsLines) {
  if (bytes.length === 0) return h("i.escape", null, "empty");
  const more = h("i.escape", null, `… ${size(bytes.length)} in all`);
  const text = asText(bytes);
  const parts = text?.slice(0, limit).split(HIDDEN) ?? [];
  if (text === null || parts.length > 2 * MAX_ESCAPES) {
    return [h("i.escape", null, `0x${hex(bytes.subarray(0, limit / 2))}`), bytes.length > limit / 2 && more];
  }
  /** @param {string} part */
  const hidden = (part) => (keepsLines && part === "\n" ? h("br") : h("i.escape", null, part));
  return [parts.map((part, index) => (index % 2 ? hidden(part) : part)), text.length > limit && more];
}

/** The name of a key, topic or lease. @param {Uint8Array} bytes */
export const name = (bytes, limit = SHORT) =>
  h("code.name", { class: bytes.length > LINE && "long" }, shown(bytes, limit, false));

/** The beginning of a value, within a line. @param {Uint8Array} bytes */
export const value = (bytes) => h("code.value", null, shown(bytes, SHORT, false));

/** A value in a box of its own, with its lines. @param {Uint8Array} bytes */
export const wholeValue = (bytes) => h("code.whole", { tabindex: 0 }, shown(bytes, LONG, true));

/** A whole hash, which breaks in its middle if it must. @param {Uint8Array} hash */
export const wholeHash = (hash) =>
  h("code.hash", null, h("span", null, hex(hash).slice(0, 32)), h("wbr"), h("span", null, hex(hash).slice(32)));
