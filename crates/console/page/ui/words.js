// Numbers, times and lists as the console writes them.

import { hex, publicKeyText } from "../sdk/index.js";

const NUMBER = new Intl.NumberFormat("en");
const LIST = new Intl.ListFormat("en-GB");
const DAY = new Intl.DateTimeFormat("en-GB", { dateStyle: "long", timeZone: "UTC" });
/** The last time that ISO 8601 writes with four digits for the year. */
const LAST_DATE_MS = 253_402_300_799_999;

/** @param {number | bigint} value */
export const number = (value) => NUMBER.format(value);

/** "1 block", "2 blocks". @param {number | bigint} value @param {string} one @param {string} [many] */
export const count = (value, one, many = `${one}s`) => `${number(value)} ${Number(value) === 1 ? one : many}`;

/** "a, b and c". @param {string[]} names */
export const list = (names) => LIST.format(names);

/** @param {number} value */
export function ordinal(value) {
  const ending = value % 100 >= 11 && value % 100 <= 13 ? undefined : ["th", "st", "nd", "rd"][value % 10];
  return `${number(value)}${ending ?? "th"}`;
}

/** A duration in its largest fitting unit. @param {number} ms */
export function duration(ms) {
  if (ms < 9_950) return `${(ms / 1000).toFixed(1)} s`;
  if (ms < 90_000) return `${Math.round(ms / 1000)} s`;
  if (ms < 90 * 60_000) return `${Math.round(ms / 60_000)} min`;
  if (ms < 48 * 3_600_000) return `${Math.round(ms / 3_600_000)} h`;
  return `${number(Math.round(ms / 86_400_000))} days`;
}

/** A duration that is not rounded, such as "1 min 30 s". @param {bigint} ms */
export function exactDuration(ms) {
  const days = ms / 86_400_000n;
  const rest = { h: (ms / 3_600_000n) % 24n, min: (ms / 60_000n) % 60n, s: (ms / 1000n) % 60n, ms: ms % 1000n };
  const parts = Object.entries(rest).map(([unit, value]) => value && `${value} ${unit}`);
  return [days && count(days, "day"), ...parts].filter(Boolean).join(" ") || "0 ms";
}

/** How long ago a ledger time was, by this machine's clock. @param {bigint} timeMs */
export function age(timeMs, now = Date.now()) {
  const ms = now - Number(timeMs);
  return ms < 100 ? "now" : duration(ms);
}

/** "14 March 2027, 09:41:07.316 UTC". @param {bigint} timeMs */
export function moment(timeMs) {
  if (timeMs > LAST_DATE_MS) return "after the year 9999";
  const date = new Date(Number(timeMs));
  return `${DAY.format(date)}, ${date.toISOString().slice(11, 23)} UTC`;
}

/** @param {number | bigint} bytes */
export function size(bytes) {
  const value = Number(bytes);
  if (value < 1024) return count(value, "byte");
  const [unit, name] = value < 1024 ** 2 ? [1024, "KiB"] : value <= 1024 ** 3 ? [1024 ** 2, "MiB"] : [1024 ** 3, "GiB"];
  return `${number(Math.round((value / unit) * 10) / 10)} ${name}`;
}

/** A size that is not rounded. @param {number | bigint} bytes */
export function exactSize(bytes) {
  const unit = bytes < 1024 ** 2 ? 1024n : bytes <= 1024 ** 3 ? 1024n ** 2n : 1024n ** 3n;
  return BigInt(bytes) % unit === 0n ? size(bytes) : count(bytes, "byte");
}

/** The two ends of a hash. @param {Uint8Array} hash */
export const shortHash = (hash, start = 6) => `${hex(hash).slice(0, start)}…${hex(hash).slice(-4)}`;

/** The two ends of a public key. @param {Uint8Array} key */
export const shortKey = (key) => `${publicKeyText(key).slice(0, 8)}…${publicKeyText(key).slice(-4)}`;

/** Begins `text` with a capital, and ends it with a full stop.  @param {string} text */
export function sentence(text) {
  const begun = /^[a-z-]+[ ,]/.test(text) ? text.charAt(0).toUpperCase() + text.slice(1) : text;
  return /[.!?]$/.test(begun) ? begun : `${begun}.`;
}
