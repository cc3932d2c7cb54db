// The addresses of the pages. They live in the fragment, so the server sees none of them.

import { hex, publicKeyText, utf8 } from "../sdk/index.js";

/** @typedef {{ page: string, subject: string, query: Map<string, Uint8Array> }} Route */
/** @typedef {Record<string, Uint8Array | string | bigint | number | null | undefined>} Query */

/** Writes any bytes into an address, also those that are not UTF-8. @param {Uint8Array} bytes */
function encoded(bytes) {
  /** @param {string} character */
  const escape = (character) => `%${character.charCodeAt(0).toString(16).padStart(2, "0").toUpperCase()}`;
  return Array.from(bytes, (byte) => String.fromCharCode(byte))
    .join("")
    .replace(/[^\w./:~-]/g, escape);
}

/** @param {string} text */
export function decoded(text) {
  const parts = text.split(/%([0-9a-f]{2})/i);
  return Uint8Array.from(parts.flatMap((part, index) => (index % 2 ? [parseInt(part, 16)] : [...utf8(part)])));
}

/** @param {string} path @param {Query} query */
export function address(path, query = {}) {
  const pairs = Object.entries(query).flatMap(([name, value]) =>
    value === null || value === undefined
      ? []
      : `${name}=${encoded(value instanceof Uint8Array ? value : utf8(String(value)))}`,
  );
  return `#/${path}${pairs.length > 0 ? "?" : ""}${pairs.join("&")}`;
}

/** @param {string} fragment @returns {Route} */
export function parseRoute(fragment) {
  const [, page = "", subject = "", query = ""] = /^#?\/?([^/?]*)\/?([^?]*)\??(.*)$/s.exec(fragment) ?? [];
  const pairs = query.split("&").map((pair) => pair.split("="));
  return { page, subject, query: new Map(pairs.map(([name = "", value = ""]) => [name, decoded(value)])) };
}

/** Reads a height or an index, with or without commas. @param {string | Uint8Array | undefined} given */
export function wholeNumber(given = "") {
  const text = typeof given === "string" ? given : new TextDecoder().decode(given);
  return /^(\d{1,18}|\d{1,3}(,\d{3}){1,5})$/.test(text) ? BigInt(text.replaceAll(",", "")) : null;
}

export const to = {
  block: (/** @type {bigint} */ height) => `#/blocks/${height}`,
  transaction: (/** @type {Uint8Array} */ txid) => `#/transaction/${hex(txid)}`,
  client: (/** @type {Uint8Array} */ key) => `#/client/${publicKeyText(key)}`,
  role: (/** @type {string} */ name) => `#/role/${encoded(utf8(name))}`,
  contract: (/** @type {string} */ name) => `#/contract/${encoded(utf8(name))}`,
  key: (/** @type {Uint8Array} */ name) => `#/key/${encoded(name)}`,
  topic: (/** @type {Uint8Array} */ name) => `#/topic/${encoded(name)}`,
  lease: (/** @type {Uint8Array} */ name) => `#/lease/${encoded(name)}`,
};
