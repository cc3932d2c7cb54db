// Recognizes and prints bytes. Errors need this, so it lies below the formats, which throw them.

const DECODER = new TextDecoder();
const DIGITS = new TextEncoder().encode("0123456789abcdef");
const PAIRS = Array.from({ length: 256 }, (_, byte) => byte.toString(16).padStart(2, "0"));

/**
 * Also recognizes the arrays of another realm, such as a frame or a test runner's sandbox.
 * @param {unknown} value
 * @returns {value is Uint8Array}
 */
export function isBytes(value) {
  return ArrayBuffer.isView(value) && Object.prototype.toString.call(value) === "[object Uint8Array]";
}

/**
 * Lower-case hexadecimal digits.
 * @param {Uint8Array} bytes
 */
export function hex(bytes) {
  if (bytes.length <= 64) return bytes.reduce((text, byte) => text + PAIRS[byte], "");
  const digits = new Uint8Array(2 * bytes.length);
  for (let at = 0; at < bytes.length; at++) {
    digits[2 * at] = DIGITS[bytes[at] >> 4];
    digits[2 * at + 1] = DIGITS[bytes[at] & 15];
  }
  return DECODER.decode(digits);
}
