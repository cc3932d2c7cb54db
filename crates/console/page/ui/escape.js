// Makes characters visible that would otherwise hide text, or reorder the text around them.

/** Control, direction and invisible characters. Joiners stay, because emoji and several scripts need them. */
export const HIDDEN = /([\p{Cc}\p{Cs}\p{Zl}\p{Zp}\p{Bidi_Control}\u00ad\u200b\u2060-\u2064\ufeff\ufff9-\ufffb])/gu;

const NAMES = new Map([
  ["\n", "\\n"],
  ["\r", "\\r"],
  ["\t", "\\t"],
]);

/** @param {string} text */
export function escaped(text) {
  return text.replace(HIDDEN, (hidden) => NAMES.get(hidden) ?? `\\u{${hidden.codePointAt(0)?.toString(16)}}`);
}
