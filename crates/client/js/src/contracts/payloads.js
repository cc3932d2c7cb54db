// Requests and outputs as JSON. Contracts count in 64 bits or more, which `JSON` alone would round or refuse. So each
// number passes through it as an index into a list of the numbers' texts.

import { InputError } from "../errors.js";
import { asBytes, fromUtf8, isBytes, typeName, utf8 } from "../format/bytes.js";
import { hasJsonForm, withJson } from "../json-form.js";

/**
 * A string or bytes are sent as they are, and anything else as JSON.
 * @typedef {string | Uint8Array | object | number | bigint | boolean | null} ContractRequest
 */

const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;
/** `JSON.stringify` would turn the others, such as a Map or a promise, into `{}` without a word. */
const PLAIN = ["Object", "Array", "string", "boolean", "null", "undefined"];

/** @param {string} json Valid JSON. @param {(number: string) => string} replace */
const withNumbers = (json, replace) =>
  json.replace(STRING_OR_NUMBER, (found) => (found[0] === '"' ? found : replace(found)));

/** @param {unknown} request */
function requestText(request) {
  /** @type {string[]} */
  const numbers = [];
  /** @this {any} @param {string} name @param {unknown} converted */
  function replacer(name, converted) {
    // A part of a result keeps its integers, which its JSON form would turn into text.
    const value = hasJsonForm(this[name]) ? this[name] : converted;
    if (typeof value === "bigint" || Number.isFinite(value)) return numbers.push(String(value)) - 1;
    if (PLAIN.includes(typeName(value))) return value;
    const advice = isBytes(value) ? ": use `publicKeyText` for a key, or `hex`" : "";
    throw new TypeError(`JSON has no ${typeof value === "number" ? value : typeName(value)}${advice}`);
  }
  try {
    return withNumbers(JSON.stringify(request, replacer), (index) => numbers[Number(index)]);
  } catch (cause) {
    throw new InputError(`the request cannot be sent: ${/** @type {Error} */ (cause).message}`, { cause });
  }
}

/** @param {ContractRequest} request */
export function encodeRequest(request) {
  if (request === undefined) throw new InputError("the request is missing: pass an object, a string or a Uint8Array");
  if (typeof request !== "string" && !isBytes(request)) return utf8(requestText(request));
  const payload = asBytes(request, "the request");
  if (payload[0] === 0) throw new InputError("a contract's request must not begin with a zero byte");
  return payload;
}

/**
 * The JSON value of an output, or `undefined` if it is no JSON. An integer that a number cannot hold is a bigint.
 * @param {Uint8Array} output
 * @returns {any}
 */
export function decodeJson(output) {
  const [text, numbers] = [fromUtf8(output) ?? "", /** @type {string[]} */ ([])];
  const exact = (/** @type {string} */ number) =>
    /^-?\d+$/.test(number) && !Number.isSafeInteger(Number(number)) ? BigInt(number) : Number(number);
  try {
    const rounded = JSON.parse(text);
    if (!/\d{16}/.test(text)) return rounded;
    const indexed = withNumbers(text, (number) => String(numbers.push(number) - 1));
    return withJson(JSON.parse(indexed, (_, value) => (typeof value === "number" ? exact(numbers[value]) : value)));
  } catch {
    return undefined;
  }
}
