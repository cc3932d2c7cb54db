// The parameters of a genesis, and its spellings of durations, sizes and times.

import { LayoutError } from "../errors.js";
import { concat, quoted } from "./bytes.js";
import { u32, u64 } from "./layout.js";

/** @typedef {import("./field.js").Field} Field */
/** @typedef {ReturnType<typeof readParams>} Params */

const SECOND_NS = 1_000_000_000n;
/** @type {[string, bigint][]} */
const UNITS_NS = [
  ["ns nsec nanos", 1n],
  ["us µs usec", 1_000n],
  ["ms msec millis", 1_000_000n],
  ["s sec secs second seconds", SECOND_NS],
  ["m min mins minute minutes", 60n * SECOND_NS],
  ["h hr hrs hour hours", 3_600n * SECOND_NS],
  ["d day days", 86_400n * SECOND_NS],
  ["w wk wks week weeks", 604_800n * SECOND_NS],
  ["M month months", 2_630_016n * SECOND_NS],
  ["y yr yrs year years", 31_557_600n * SECOND_NS],
];
const TIME =
  /^(\d{4})-?(\d\d)-?(\d\d)[T ](\d\d)(?::?(\d\d)(?::?(\d\d)(?:[.,](\d{1,9}))?)?)?(?:Z|([+-])([01]\d|2[0-5])(?::?([0-5]\d))?)(?:\[[\w/+:-]+\])?$/i;

/**
 * Reads a duration such as `1h 30m` into milliseconds.
 * @param {Field} field
 */
function duration(field) {
  const text = field.text();
  const wrong = () => field.error(`is ${quoted(text)}, which is not a duration such as "500ms"`);
  const parts = text.length > 200 ? [] : [...text.matchAll(/\s*(\d+)(?:\.(\d+))?\s*([a-zµ]+)\s*/gi)];
  if (!parts.length || parts.map(([part]) => part).join("") !== text) throw wrong();
  let sum = 0n;
  for (const [, whole, fraction = "", unit] of parts) {
    const length = UNITS_NS.find(([names]) => names.split(" ").includes(unit))?.[1];
    const scale = 10n ** BigInt(fraction.length);
    if (!length || (BigInt(whole + fraction) * length) % scale) throw wrong();
    sum += (BigInt(whole + fraction) * length) / scale;
  }
  return sum / 1_000_000n;
}

/** @param {Field} field */
function size(field) {
  const match = /^\+?(\d{1,12})(B|KiB|MiB)?$/.exec(field.text());
  if (!match) throw field.error(`is ${quoted(field.value)}, which is not a size such as "256KiB"`);
  return Number(match[1]) * (match[2] === "MiB" ? 1 << 20 : match[2] === "KiB" ? 1 << 10 : 1);
}

/**
 * Reads a time with its zone into milliseconds since 1970. `Date.parse` differs among browsers, and accepts 30 February.
 * @param {Field} field
 */
export function readTime(field) {
  const wrong = () => field.error(`is ${quoted(field.value)}, not a time with its zone such as "2026-01-31T12:00:00Z"`);
  const match = TIME.exec(field.text());
  if (!match) throw wrong();
  const [year, month, day, hour, minute, second] = match.slice(1, 7).map((digits) => Number(digits ?? 0));
  const [fraction = "", sign, zoneHours = "0", zoneMinutes = "0"] = match.slice(7);
  const midnight = new Date(Date.UTC(year, month - 1, day));
  const isDay = midnight.getUTCFullYear() === year && midnight.getUTCMonth() === month - 1;
  if (!isDay || hour > 23 || minute > 59 || second > 60) throw wrong();
  const zone = (sign === "-" ? -1 : 1) * (60 * Number(zoneHours) + Number(zoneMinutes));
  const seconds = 60 * (60 * hour + minute - zone) + Math.min(second, 59);
  const time = midnight.getTime() + 1_000 * seconds + Number(fraction.padEnd(3, "0").slice(0, 3));
  if (time < 0) throw field.error("is before 1970");
  return BigInt(time);
}

/**
 * Reads the table `params`. The order of the result's properties is that in which the ledger id covers them.
 * @param {Field} table
 */
export function readParams(table) {
  // prettier-ignore
  const given = table.fields(
    "block-max-txs", "block-max-bytes", "max-tx-bytes", "checkpoint-every", "window", "depth", "view-timeout",
    "view-timeout-max", "max-clock-skew", "tick", "max-validity", "evict-after", "session-window", "sessions-per-client",
  );
  return {
    blockMaxTxs: given["block-max-txs"].or(2_000n).u32(),
    blockMaxBytes: size(given["block-max-bytes"].or("1MiB")),
    maxTxBytes: size(given["max-tx-bytes"].or("256KiB")),
    checkpointEvery: given["checkpoint-every"].or(128n).u64(),
    window: given.window.or(256n).u64(),
    depth: given.depth.or(8n).u64(),
    viewTimeoutMs: duration(given["view-timeout"].or("1s")),
    viewTimeoutMaxMs: duration(given["view-timeout-max"].or("8s")),
    maxClockSkewMs: duration(given["max-clock-skew"].or("500ms")),
    tickMs: duration(given.tick.or("500ms")),
    maxValidityMs: duration(given["max-validity"].or("1h")),
    evictAfterMs: duration(given["evict-after"].or("1day")),
    sessionWindow: given["session-window"].or(1_024n).u32(),
    sessionsPerClient: given["sessions-per-client"].or(1_024n).u32(),
  };
}

/**
 * Refuses parameters outside the limits of the protocol.
 * @param {Params} p
 */
export function checkParams(p) {
  /** @type {[string, number | bigint, number | bigint, number | bigint][]} */
  const ranges = [
    ["block-max-txs", p.blockMaxTxs, 1, 2_000],
    ["block-max-bytes", p.blockMaxBytes, 512, 1 << 20],
    ["max-tx-bytes", p.maxTxBytes, 512, Math.min(256 << 10, p.blockMaxBytes)],
    ["checkpoint-every", p.checkpointEvery, 1, 128],
    ["window", p.window, 2n * p.checkpointEvery, 256],
    ["depth", p.depth, 1, p.window],
    ["view-timeout (in ms)", p.viewTimeoutMs, 1, 300_000],
    ["view-timeout-max (in ms)", p.viewTimeoutMaxMs, 2n * p.viewTimeoutMs, 600_000],
    ["max-clock-skew (in ms)", p.maxClockSkewMs, 1, 60_000],
    ["tick (in ms)", p.tickMs, 1, 315_360_000_000],
    ["max-validity (in ms)", p.maxValidityMs, 1_000, 31_536_000_000],
    ["evict-after (in ms)", p.evictAfterMs, 2n * p.maxValidityMs + p.tickMs, 315_360_000_000],
    ["session-window", p.sessionWindow, 1, 1_024],
    ["sessions-per-client", p.sessionsPerClient, 1, 65_536],
  ];
  for (const [name, value, least, most] of ranges) {
    if (value < least || value > most)
      throw new LayoutError(`params.${name} is ${value}; ${least} to ${most} are allowed`);
  }
  if (p.window % p.checkpointEvery) throw new LayoutError("params.window must be a multiple of checkpoint-every");
}

/** @param {Params} params */
export function paramsBytes(params) {
  return concat(...Object.values(params).map((value) => (typeof value === "bigint" ? u64(value) : u32(value))));
}
