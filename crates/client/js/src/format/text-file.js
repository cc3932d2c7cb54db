// Text files, whichever editor, shell or mail program saved them: UTF-8, or UTF-16 with a byte-order mark,
// and with any line endings. Other encodings are refused, since a wrong guess would silently change names.

import { LayoutError } from "../errors.js";
import { isBytes, typeName } from "./bytes.js";

/** @typedef {string | Uint8Array | ArrayBuffer} FileContents */

export const MAX_TEXT_BYTES = 16 << 20;
const NOT_TEXT = "it is not a text file in UTF-8, or in UTF-16 with a byte-order mark";

/** `TextDecoder` removes a byte-order mark, but does not follow it. @param {Uint8Array} bytes */
function encodingOf([first, second]) {
  if (first === 0xff && second === 0xfe) return "utf-16le";
  return first === 0xfe && second === 0xff ? "utf-16be" : "utf-8";
}

/** @param {Uint8Array} bytes */
function decode(bytes) {
  const encoding = encodingOf(bytes);
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(bytes);
  } catch {
    const fix = "save the file with the encoding UTF-8";
    if (encoding !== "utf-8") throw new LayoutError(`it is damaged UTF-16 text; ${fix}`);
    if (bytes.includes(0)) throw new LayoutError(NOT_TEXT);
    const text = new TextDecoder().decode(bytes);
    throw new LayoutError(`line ${lineAt(text, text.indexOf("\ufffd"))} is not UTF-8; ${fix}`);
  }
}

/**
 * The number of the line that holds a position, counted from 1.
 * @param {string} text
 * @param {number} position
 */
export function lineAt(text, position) {
  let line = 1;
  for (let at = text.indexOf("\n"); at >= 0 && at < position; at = text.indexOf("\n", at + 1)) line++;
  return line;
}

/**
 * The text of a file, without a byte-order mark. Throws a `LayoutError` whose message is about "it".
 * @param {FileContents} contents
 */
export function textFrom(contents, most = MAX_TEXT_BYTES) {
  const given = typeName(contents) === "ArrayBuffer" ? new Uint8Array(/** @type {ArrayBuffer} */ (contents)) : contents;
  if (typeof given !== "string" && !isBytes(given)) {
    throw new LayoutError(`pass the contents of the file, as a string or a Uint8Array, not ${typeName(given)}`);
  }
  if (given.length > most) throw new LayoutError(`it is too large, with more than ${most >> 20} MiB`);
  const text = (typeof given === "string" ? given : decode(given)).replace(/^\ufeff+/, "");
  if (text.includes("\0")) {
    const isMisread = typeof given === "string" && /^\ufffd{0,2}\0?([^\0]\0){4}/.test(text);
    throw new LayoutError(isMisread ? "it is UTF-16 that was read as UTF-8; pass its bytes" : NOT_TEXT);
  }
  if (!/\S/.test(text)) throw new LayoutError("it is empty");
  return text;
}

/** @type {[RegExp, string][]} */
const KINDS = [
  [/-----BEGIN [A-Z ]{0,20}PRIVATE KEY-----/, "a private key"],
  [/-----BEGIN CERTIFICATE-----/, "a TLS certificate"],
  [/^(qpk1\w{58}|-----BEGIN PUBLIC KEY-----)/, "a public key"],
  [/^[ \t]*\[ledger\]/m, "a genesis"],
  [/"schema": ?"quorate\.(receipt|state|rights|expiry|disclosure)\.v1"/, "a proof file"],
  [/^</, "a web page or XML"],
];

/**
 * Guesses which other file someone has picked by mistake, such as "a genesis". Null if it is none that is known.
 * @param {string} text
 */
export function kindOfFile(text) {
  const beginning = text.slice(0, 8_192).trimStart();
  return KINDS.find(([pattern]) => pattern.test(beginning))?.[1] ?? null;
}
