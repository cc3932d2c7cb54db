// Lays JSON out. Only the white space between tokens changes, so numbers, escapes and repeated names stay as written.

/** A string, whose end may be cut off. */
export const STRING = /"[^"\\]*(?:\\.[^"\\]*)*"?/g;
const TOKEN = new RegExp(`${STRING.source}|[[{]\\s*[\\]}]|[[\\]{},:]|[^\\s[\\]{},:]+`, "g");
/** What lies deeper stays on one line. */
const MAX_DEPTH = 12;
/** A browser takes seconds to draw more. */
const MAX_LINES = 100_000;

/** @param {string} text */
function isObjectOrArray(text) {
  try {
    return /^\s*[[{]/.test(text) && Boolean(JSON.parse(text));
  } catch {
    return false;
  }
}

/** `text` with a line for each item. Null if it is no JSON object or array, or has too many items. @param {string} text */
export function laidOut(text) {
  if (!isObjectOrArray(text)) return null;
  const lines = [""];
  let depth = 0;
  const breakLine = (/** @type {number} */ indent) => depth <= MAX_DEPTH && lines.push("  ".repeat(indent));
  for (const [token] of text.matchAll(TOKEN)) {
    if (token === "}" || token === "]") {
      breakLine(depth - 1);
      depth--;
    }
    lines[lines.length - 1] += token === ":" ? ": " : token[0] === '"' ? token : token.replace(/\s+/, "");
    if (token === "{" || token === "[") breakLine(++depth);
    if (token === ",") breakLine(depth);
    if (lines.length > MAX_LINES) return null;
  }
  return lines.join("\n");
}
