// Grants, roles and budgets, and their leaves in the state (A10 to A15).

import { LayoutError } from "../errors.js";
import { MAX_U64, concat, utf8 } from "./bytes.js";
import { Reader, optional, short, u8 } from "./layout.js";

/**
 * The keys from `from` on that are less than `to`. Without `to`, the range has no end.
 * @typedef {{ from: Uint8Array, to: Uint8Array | null }} KeyRange
 */
/**
 * Rights on a range of one application's state keys. Without `app`, it covers all applications.
 * @typedef {KeyRange & { app: string | null, read: boolean, write: boolean }} Grant
 */

export const DEFAULT_ROLE = "default";
export const MAX_ROLE_BYTES = 64;
/** The least budget of an operator. */
export const OPERATOR_BUDGET = 64n << 20n;
const DAY_MS = 86_400_000n;

/** @param {string} name */
export const applicationKey = (name) => concat(Uint8Array.of(0, 17), utf8(name));
/** @param {string} name */
export const roleKey = (name) => concat(Uint8Array.of(0, 18), utf8(name));
/** The state keys of all grants begin with these bytes, and go on with their role and the grant. */
export const GRANTS = Uint8Array.of(0, 19);
/** @param {string} role */
export const grantsKey = (role) => concat(GRANTS, short(utf8(role)));
/** @param {Uint8Array} firstKey */
export const clientRolesKey = (firstKey) => concat(Uint8Array.of(0, 20), firstKey);
/** @param {Uint8Array} firstKey */
export const usageKey = (firstKey) => concat(Uint8Array.of(0, 21), firstKey);

/** @param {Grant} grant */
export function encodeGrant({ app, read, write, from, to }) {
  const rights = u8(Number(read) + 2 * Number(write));
  return concat(optional(app === null ? null : short(utf8(app))), rights, short(from), optional(to && short(to)));
}

/** @param {Reader} reader @returns {Grant} */
export function readGrant(reader) {
  const [app, rights] = [reader.optional(() => reader.text()), reader.u8()];
  if (rights < 1 || rights > 3) throw new LayoutError("a grant has unknown rights");
  return {
    app,
    from: reader.short(),
    to: reader.optional(() => reader.short()),
    read: rights !== 2,
    write: rights > 1,
  };
}

/**
 * Bytes per day. Null stands for no limit.
 * @param {Reader} reader
 */
export function readBudget(reader) {
  const budget = reader.u64();
  return budget === MAX_U64 ? null : budget;
}

/**
 * A role's budget, and how many grants it has.
 * @param {Uint8Array} leaf
 */
export function decodeRoleRecord(leaf) {
  return Reader.whole(leaf, (reader) => ({ budget: readBudget(reader), grants: reader.u16() }));
}

/**
 * A role as long as it has no leaf.
 * @param {string} name
 * @returns {{ name: string, budget: bigint | null, grants: Grant[] }}
 */
export function unchangedRole(name) {
  if (name !== DEFAULT_ROLE) return { name, budget: 0n, grants: [] };
  return { name, budget: null, grants: [{ app: null, from: new Uint8Array(), to: null, read: true, write: true }] };
}

/**
 * A client's roles other than `default`.
 * @param {Uint8Array | null} leaf
 */
export function decodeRoleNames(leaf) {
  const [reader, names] = [new Reader(leaf ?? new Uint8Array()), /** @type {string[]} */ ([])];
  while (!reader.isAtEnd()) names.push(reader.text());
  return names;
}

/**
 * What a client has used of its budget at a ledger time. The use drains by one budget per day.
 * @param {Uint8Array | null} leaf
 * @param {bigint} budget
 * @param {bigint} timeMs
 */
export function decodeUsage(leaf, budget, timeMs) {
  const [chargedMs, high, low] = Reader.whole(leaf ?? new Uint8Array(24), (one) => [one.u64(), one.u64(), one.u64()]);
  const left = (high << 64n) + low - (timeMs > chargedMs ? budget * (timeMs - chargedMs) : 0n);
  const sum = left > 0n ? left : 0n;
  return { used: sum / DAY_MS, isExhausted: sum >= budget * DAY_MS };
}
