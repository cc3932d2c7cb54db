// Shows the values and entries of `kv`, which may be sealed. The console opens none, and has not checked the signature
// of one that it shows here, so the author is only a claim.

import { describeSealed } from "../sdk/index.js";
import { change } from "./change.js";
import { preview, value, wholeValue } from "./data.js";
import { h, part } from "./dom.js";
import { toggle } from "./parts.js";
import { count, shortKey, size } from "./words.js";

/** Null unless the value is sealed. @param {Uint8Array} bytes */
function mark(bytes) {
  const sealed = describeSealed(bytes);
  if (!sealed) return null;
  const whom = sealed.readers === null ? "and detached" : `for ${count(sealed.readers, "reader")}`;
  const facts = [` ${whom}, ${size(bytes.length)}, claims the author `, h("code", null, shortKey(sealed.author))];
  return h("span.sealed", null, h("span.tag", null, "Sealed"), h("span.soft", null, facts));
}

/** Anybody can write what looks sealed, so the bytes stay within reach. @param {Uint8Array} bytes */
function markWithBytes(bytes) {
  const marked = mark(bytes);
  if (!marked) return null;
  const details = part(bytes, () => {
    let isOpen = false;
    const button = () => toggle(isOpen, "Show stored bytes", "Hide stored bytes", (to) => (isOpen = to));
    return () => [h("div.tools", null, button()), isOpen && wholeValue(bytes)];
  });
  return [marked, details];
}

/** @param {Uint8Array} bytes */
export const storedPreview = (bytes) => mark(bytes) ?? preview(bytes);

/** @param {Uint8Array} bytes */
export const storedValue = (bytes) => markWithBytes(bytes) ?? value(bytes);

/** @param {Uint8Array} bytes */
export const wholeStoredValue = (bytes) => markWithBytes(bytes) ?? wholeValue(bytes);

/** The difference between ciphertexts means nothing. @param {Uint8Array} before @param {Uint8Array} after */
export const storedChange = (before, after) =>
  describeSealed(before) || describeSealed(after)
    ? ["from ", storedValue(before), " to ", storedValue(after)]
    : change(before, after);
