// The part of TOML that a genesis can use: tables, lists, strings, integers and booleans. Anything else is refused.

import { quoted } from "./bytes.js";
import { Scanner } from "./scanner.js";

/** @typedef {Map<string, unknown>} Table */

/** More than a genesis with the most clients and operators has. */
const MAX_VALUES = 1_000_000;
/* eslint-disable no-control-regex -- TOML forbids them */
const COMMENT = /#[^\x00-\x08\x0a-\x1f\x7f]*/y;
const PLAIN = /[^"'\\\x00-\x08\x0a-\x1f\x7f]*/y;
/* eslint-enable no-control-regex */
const SPACE = /[ \t]*/y;
const BLANK = /[ \t\n]*/y;
const BARE_KEY = /[\w-]+/y;
const INTEGER = /^(?:[+-]?(?:0|[1-9](?:_?\d)*)|0x[\da-fA-F](?:_?[\da-fA-F])*|0o[0-7](?:_?[0-7])*|0b[01](?:_?[01])*)$/;
const ESCAPES = new Map(
  Object.entries({ b: "\b", t: "\t", n: "\n", f: "\f", r: "\r", e: "\x1b", '"': '"', "\\": "\\" }),
);

class Parser extends Scanner {
  /** @type {Table} */
  #root = new Map();
  /** @type {Set<unknown>} Tables that have a definition, which no header may repeat. */
  #defined = new Set();
  /** @type {Set<unknown>} Inline tables and lists, to which nothing may be added. */
  #closed = new Set();

  document() {
    let table = this.#root;
    for (this.#blank(); !this.isAtEnd(); this.#blank()) {
      if (this.skip("[")) table = this.#header();
      else this.#pair(table, 0);
      this.take(SPACE);
      this.take(COMMENT);
      if (!this.isAtEnd() && !this.skip("\n")) throw this.unexpected("the end of the line");
    }
    return this.#root;
  }

  #blank() {
    do this.take(BLANK);
    while (this.take(COMMENT));
  }

  #header() {
    const isList = this.skip("[");
    const [parent, name] = this.#place(this.#root);
    this.expect(isList ? "]]" : "]");
    const found = parent.get(name) ?? (isList ? [] : new Map());
    const fits = isList ? Array.isArray(found) : found instanceof Map && !this.#defined.has(found);
    if (!fits || this.#closed.has(found)) throw this.error(`${quoted(name)} is defined twice`);
    parent.set(name, found);
    const table = /** @type {Table} */ (isList ? new Map() : found);
    if (Array.isArray(found)) found.push(table);
    else this.#defined.add(table);
    return table;
  }

  /**
   * Reads a key, which may have dots. Returns the table in which its last part lies, and that part.
   * @param {Table} table
   * @returns {[Table, string]}
   */
  #place(table) {
    for (let depth = 0; ; depth++) {
      this.count(depth);
      this.take(SPACE);
      const name = this.take(BARE_KEY) ?? this.#string(false);
      if (name === null) throw this.unexpected("a key");
      this.take(SPACE);
      if (!this.skip(".")) return [table, name];
      const inner = table.get(name) ?? new Map();
      if (!(inner instanceof Map) || this.#closed.has(inner)) throw this.error(`${quoted(name)} is defined twice`);
      table.set(name, inner);
      this.#defined.add(inner);
      table = inner;
    }
  }

  /**
   * @param {Table} table
   * @param {number} depth
   */
  #pair(table, depth) {
    const [parent, name] = this.#place(table);
    this.expect("=");
    if (parent.has(name)) throw this.error(`${quoted(name)} is defined twice`);
    this.take(SPACE);
    parent.set(name, this.#value(depth + 1));
  }

  /**
   * @param {number} depth
   * @returns {unknown}
   */
  #value(depth) {
    this.count(depth);
    if (this.skip("["))
      return this.#items(/** @type {unknown[]} */ ([]), "]", (list) => list.push(this.#value(depth + 1)));
    if (this.skip("{")) return this.#items(new Map(), "}", (table) => this.#pair(table, depth));
    const text = this.#string(true);
    if (text !== null) return text;
    const word = this.take(/[\w+.:-]{1,80}/y);
    if (word === null) throw this.unexpected("a value");
    if (word === "true" || word === "false") return word === "true";
    if (INTEGER.test(word)) return BigInt(word.replaceAll("_", ""));
    throw this.error(`${quoted(word)} is not a whole number, true or false; put text, times and durations in quotes`);
  }

  /**
   * @template T
   * @param {T} collection
   * @param {string} close
   * @param {(collection: T) => void} item
   */
  #items(collection, close, item) {
    for (this.#blank(); !this.skip(close); this.#blank()) {
      item(collection);
      this.#blank();
      if (this.text[this.at] !== close) this.expect(",");
    }
    this.#closed.add(collection);
    return collection;
  }

  /**
   * Null if no string begins here.
   * @param {boolean} mayHaveLines
   */
  #string(mayHaveLines) {
    const quote = this.text[this.at];
    if (quote !== '"' && quote !== "'") return null;
    const hasLines = mayHaveLines && this.skip(quote.repeat(3));
    this.skip(hasLines ? "\n" : quote);
    // Up to two quotes before the closing three belong to the string.
    const closes = () => (hasLines ? this.text[this.at + 3] !== quote && this.skip(quote.repeat(3)) : this.skip(quote));
    let text = this.take(PLAIN) ?? "";
    while (!closes()) {
      this.count(0);
      const special = this.take(hasLines ? /["'\\\n]/y : /["'\\]/y);
      if (special === null) throw this.unexpected(`a closing ${quote}`);
      text += special === "\\" && quote === '"' ? this.#escape(hasLines) : special;
      text += this.take(PLAIN);
    }
    return text;
  }

  /** @param {boolean} hasLines */
  #escape(hasLines) {
    if (hasLines && this.take(/[ \t]*\n[ \t\n]*/y)) return "";
    const escape = this.take(/[btnfre"\\]|x[\da-fA-F]{2}|u[\da-fA-F]{4}|U[\da-fA-F]{8}/y);
    if (escape === null) throw this.unexpected("an escape such as \\n or \\u00e9");
    const code = parseInt(escape.slice(1), 16);
    if (code > 0x10ffff || (code >= 0xd800 && code < 0xe000)) throw this.error(`\\${escape} is not a character`);
    return ESCAPES.get(escape) ?? String.fromCodePoint(code);
  }
}

/**
 * Tables become maps, and integers become bigints.
 * @param {string} text
 */
export function parseToml(text) {
  return new Parser(text.replaceAll("\r\n", "\n"), MAX_VALUES).document();
}
