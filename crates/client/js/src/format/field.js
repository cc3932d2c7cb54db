// Typed access to what the readers of JSON and TOML return. Each error names the field.

import { LayoutError } from "../errors.js";
import { MAX_U64, fromHex, quoted } from "./bytes.js";

/** One value of a file, or the absence of one. */
export class Field {
  /**
   * @param {unknown} value
   * @param {string} [path] Where the value is, such as `header.height`.
   */
  constructor(value, path = "") {
    this.value = value;
    this.path = path;
  }

  /** @param {string} why */
  error(why) {
    return new LayoutError(`${this.path || "the file"} ${this.value === undefined ? "is missing" : why}`);
  }

  /**
   * This field, with `fallback` as its value if it is absent.
   * @param {unknown} fallback
   */
  or(fallback) {
    return this.value === undefined ? new Field(fallback, this.path) : this;
  }

  /**
   * The fields of a table or object. Refuses any other than `names`: to ignore one could be to ignore a rule.
   * @template {string} Name
   * @param {...Name} names
   */
  fields(...names) {
    const table = this.value;
    if (!(table instanceof Map)) throw this.error("must have named fields");
    const prefix = this.path && `${this.path}.`;
    for (const name of table.keys()) {
      if (!names.includes(name)) throw new LayoutError(`the field ${quoted(prefix + name)} is unknown`);
    }
    const found = /** @type {Record<Name, Field>} */ ({});
    for (const name of names) found[name] = new Field(table.get(name), prefix + name);
    return found;
  }

  /** @param {number} most */
  list(most) {
    if (!Array.isArray(this.value)) throw this.error("must be a list");
    if (this.value.length > most) throw this.error(`has ${this.value.length} items, but may have ${most}`);
    return this.value.map((item, at) => new Field(item, `${this.path}[${at}]`));
  }

  text() {
    if (typeof this.value !== "string") throw this.error("must be text in quotes");
    return this.value;
  }

  /**
   * @template {string} Choice
   * @param {readonly Choice[]} choices
   */
  oneOf(choices) {
    const found = choices.find((choice) => choice === this.value);
    if (found === undefined) throw this.error(`must be one of ${choices.join(", ")}, not ${quoted(this.value)}`);
    return found;
  }

  flag() {
    if (typeof this.value !== "boolean") throw this.error("must be true or false");
    return this.value;
  }

  u64(most = MAX_U64) {
    if (typeof this.value === "bigint" && this.value >= 0n && this.value <= most) return this.value;
    throw this.error(`must be a whole number from 0 to ${most}, in plain digits`);
  }

  u32() {
    return Number(this.u64(0xffffffffn));
  }

  u16() {
    return Number(this.u64(0xffffn));
  }

  /**
   * Bytes in lower-case hex.
   * @param {number} [length]
   */
  bytes(length) {
    const digits = this.text();
    if (/[^0-9a-f]/.test(digits)) throw this.error("must have only the hexadecimal digits 0-9 and a-f");
    if (length === undefined ? digits.length % 2 : digits.length !== 2 * length) {
      throw this.error(
        `has ${digits.length} digits, but needs ${length === undefined ? "an even number" : 2 * length}`,
      );
    }
    return fromHex(digits);
  }

  /**
   * Runs `read`, and names this field in any error of it.
   * @template T
   * @param {(field: Field) => T} read
   */
  as(read) {
    try {
      return read(this);
    } catch (cause) {
      const { message } = /** @type {Error} */ (cause);
      throw message.startsWith(this.path) ? cause : new LayoutError(`${this.path}: ${message}`, "form", { cause });
    }
  }
}
