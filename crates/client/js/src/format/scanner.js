// What the readers of JSON and TOML share: a position in a text, and errors that name its line.

import { LayoutError } from "../errors.js";
import { quoted } from "./bytes.js";
import { lineAt } from "./text-file.js";

/** No file of the ledger nests deeper, and the readers recurse. */
const MAX_DEPTH = 16;

export class Scanner {
  at = 0;
  #values = 0;
  #maxValues;
  #isSecret;

  /**
   * @param {string} text
   * @param {number} maxValues Bounds the memory that a hostile file can take.
   * @param {boolean} [isSecret] Errors then do not quote unexpected text.
   */
  constructor(text, maxValues, isSecret = false) {
    this.#isSecret = isSecret;
    this.text = text;
    this.#maxValues = maxValues;
  }

  /**
   * Consumes what a sticky pattern matches here. Null if it does not match.
   * @param {RegExp} pattern
   */
  take(pattern) {
    pattern.lastIndex = this.at;
    return pattern.test(this.text) ? this.text.slice(this.at, (this.at = pattern.lastIndex)) : null;
  }

  /**
   * Consumes `literal` if it comes next, and says whether it does.
   * @param {string} literal
   */
  skip(literal) {
    const found = this.text.startsWith(literal, this.at);
    if (found) this.at += literal.length;
    return found;
  }

  /** @param {string} literal */
  expect(literal) {
    if (!this.skip(literal)) throw this.unexpected(`\`${literal}\``);
  }

  isAtEnd() {
    return this.at >= this.text.length;
  }

  /**
   * Counts one more value.
   * @param {number} depth
   */
  count(depth) {
    if (depth > MAX_DEPTH) throw this.error("the values are nested too deeply");
    if (++this.#values > this.#maxValues) throw this.error("there are too many values");
  }

  /** @param {string} why */
  error(why) {
    return new LayoutError(`line ${lineAt(this.text, this.at)}: ${why}`);
  }

  /** @param {string} expected */
  unexpected(expected) {
    const rest = this.text.slice(this.at);
    if (!/\S/.test(rest))
      return new LayoutError(`it is cut off in line ${lineAt(this.text, this.text.trimEnd().length)}`);
    if (/^\r[^\n]/.test(rest)) return this.error("it ends with CR alone; save the file with Unix or Windows line ends");
    if (rest.startsWith("\u00a0")) return this.error("there is a no-break space; replace it with an ordinary one");
    if (this.#isSecret) return this.error(`expected ${expected}`);
    const found = rest.slice(0, 20).split(/[\r\n]/)[0];
    return this.error(`expected ${expected}, but found ${found ? quoted(found) : "the end of the line"}`);
  }
}
