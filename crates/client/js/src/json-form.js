// The form that results and errors take in `JSON.stringify`: bytes in hex, and 64-bit numbers as decimal text.
//
// Results are plain objects, arrays and `Uint8Array`s, which programs compare and clone as such. So each part gets a
// `toJSON` of its own that is not enumerable, and no prototype changes.
import { hex, isBytes } from "./hex.js";

/** The fields that hold the id of a transaction, a proposal or a ledger. */
const ID_FIELDS = new Set(["txid", "usedBy", "id", "ledger", "ledgerId"]);
export const INSPECT = Symbol.for("nodejs.util.inspect.custom");

/** @param {(this: any) => unknown} value */
const method = (value) => ({ value, writable: true, configurable: true });
const AS_JSON = method(function () {
  return toJson(this);
});
const AS_HEX = method(function () {
  return hex(this);
});

/**
 * A copy of any value in the JSON form of results. Use it for an object of your own that holds a `bigint`.
 * @param {any} value
 * @returns {any}
 */
export function toJson(value) {
  // A program may have chosen a form for all its bigints.
  if (typeof value === "bigint") return Object(value).toJSON?.() ?? String(value);
  if (typeof value !== "object" || value === null) return value;
  if (isBytes(value)) return hex(value);
  if (typeof value.toJSON === "function" && !hasJsonForm(value)) return value.toJSON();
  if (Array.isArray(value)) return value.map(toJson);
  const fields = value instanceof Map ? [...value] : Object.entries(value);
  return Object.fromEntries(fields.map(([name, part]) => [name, toJson(part)]));
}

/**
 * Whether a value's `toJSON` is the general one of `withJson`, which an id's is not.
 * @param {any} value
 */
export const hasJsonForm = (value) => value?.toJSON === AS_JSON.value;

/**
 * Gives a result and all its parts their JSON form, in place.
 * @template T
 * @param {T} result
 * @returns {T}
 */
export function withJson(result) {
  // A contract chooses how deep its output is nested, so this does not recurse.
  for (const left = /** @type {any[]} */ ([result]); left.length > 0;) {
    const part = left.pop();
    if (typeof part !== "object" || part === null || hasJsonForm(part) || !Object.isExtensible(part)) continue;
    if (!("toJSON" in part)) Object.defineProperty(part, "toJSON", AS_JSON);
    if (ArrayBuffer.isView(part)) continue;
    if (Array.isArray(part)) for (const item of part) left.push(item);
    else {
      for (const name of Object.keys(part)) {
        if (ID_FIELDS.has(name) && part[name] instanceof Uint8Array) asId(part[name]);
        else left.push(part[name]);
      }
    }
  }
  return result;
}

/**
 * Makes an id print as hex in strings, logs and JSON, in place.
 * @param {Uint8Array} id
 * @returns {Uint8Array}
 */
export function asId(id) {
  if (INSPECT in id) return id;
  return Object.defineProperties(id, { toString: AS_HEX, toJSON: AS_HEX, [INSPECT]: AS_HEX });
}
