// Applications, roles and budgets (A10 to A15).
import { InputError } from "../errors.js";
import { asBytes, compare, quoted, utf8 } from "../format/bytes.js";
import { Reader } from "../format/layout.js";
import { decodeName } from "../format/leaves.js";
import { leavesUnder } from "../format/page.js";
import { permissionsOf } from "../format/permissions.js";
import * as roles from "../format/roles.js";
import { asLevel, readLists } from "./pages.js";
import { readState } from "./state.js";
import { provenRights } from "./values.js";

/** @import { Row } from "../format/page.js" */
/** @import { Permission } from "../format/permissions.js" */
/** @import { Grant } from "../format/roles.js" */
/** @import { Core } from "./core.js" */
/** @import { Level } from "./pages.js" */
/** @import { Freshness } from "./state.js" */
/**
 * @typedef {object} Role
 * @property {string} name
 * @property {bigint | null} budget In bytes per day. Null for no limit.
 * @property {Grant[]} grants
 * @property {Permission[]} permissions The grants in the words of the command line.
 * @property {Grant[]} otherGrants Those that are part of no permission.
 */

export const APPLICATIONS = roles.applicationKey("");

/** @param {unknown} name */
export function asRoleName(name) {
  const length = typeof name === "string" ? asBytes(name, "the role's name").length : 0;
  if (typeof name === "string" && length >= 1 && length <= roles.MAX_ROLE_BYTES) return name;
  throw new InputError(`a role's name must be a string of 1 to ${roles.MAX_ROLE_BYTES} bytes, not ${quoted(name)}`);
}

/** @param {Omit<Role, "permissions" | "otherGrants">} role @returns {Role} */
const stated = (role) => ({ ...role, ...permissionsOf(role.grants) });

/** Asks for the leaf of a role, which comes before those whose names only begin like it. @param {string} name */
export const roleQuestion = (name) => leavesUnder(roles.roleKey(name), { limit: 1 });

/** The leaf that the answer to such a question has for the key itself. @param {Row[]} rows */
export const exactLeaf = ([first]) => (first?.key.length === 0 ? first.leaf : null);

/** @param {string} name @param {Uint8Array | null} leaf @param {Grant[]} grants */
const roleOf = (name, leaf, grants) =>
  stated(leaf ? { name, budget: roles.decodeRoleRecord(leaf).budget, grants } : roles.unchangedRole(name));

const order = (/** @type {string} */ name, /** @type {string} */ other) => compare(utf8(name), utf8(other));

/** Grants are in the order of their roles' lengths, so no smaller range has those of several roles. */
const ALL_ROLES = [leavesUnder(roles.roleKey("")), leavesUnder(roles.GRANTS)];

/**
 * Finds roles in the answers to `ALL_ROLES`.
 * @param {Row[][]} rows @param {(named: string[]) => string[]} choose Gives the names of the wanted roles.
 */
function rolesIn([records, grantRows], choose) {
  const leaves = new Map(records.map(({ key, leaf }) => [decodeName(key), leaf]));
  const grants = new Map(choose([...leaves.keys()]).map((name) => [name, /** @type {Grant[]} */ ([])]));
  for (const { key } of grantRows) {
    const [name, grant] = Reader.whole(key, (one) => /** @type {const} */ ([one.text(), roles.readGrant(one)]));
    grants.get(name)?.push(grant);
  }
  return [...grants].map(([name, own]) => roleOf(name, leaves.get(name) ?? null, own));
}

/**
 * Up to `limit` roles whose names are greater than `after`.
 * @param {Core} core @param {{ after: string, limit: number }} range @param {Level} level @param {AbortSignal} signal
 */
export function readRoles(core, { after, limit }, level, signal) {
  /** @param {string[]} named */
  const choose = (named) =>
    [...new Set([roles.DEFAULT_ROLE, ...named])]
      .filter((name) => order(name, after) > 0)
      .sort(order)
      .slice(0, limit);
  return readLists(core, ALL_ROLES, level, signal, (rows) => ({ roles: rolesIn(rows, choose) }));
}

/** @param {Core} core @param {string} name @param {Level} level @param {AbortSignal} signal */
export function readRole(core, name, level, signal) {
  const lists = [roleQuestion(name), leavesUnder(roles.grantsKey(name))];
  const grant = (/** @type {Row} */ { key }) => Reader.whole(key, roles.readGrant);
  return readLists(core, lists, level, signal, ([own, grants]) => roleOf(name, exactLeaf(own), grants.map(grant)));
}

/** @param {Core} core @param {Uint8Array} key @param {Freshness} freshness @param {AbortSignal} signal */
export async function provenRightsOf(core, key, freshness, signal) {
  const rights = await provenRights(core, key, freshness, signal);
  const firstKey = rights.record?.first ?? key;
  const lists = [leavesUnder(roles.clientRolesKey(firstKey)), leavesUnder(roles.usageKey(firstKey)), ...ALL_ROLES];
  const level = asLevel({ since: rights.height });
  const { held, usage } = await readLists(core, lists, level, signal, ([names, usage, ...all]) => ({
    held: rolesIn(all, () => [roles.DEFAULT_ROLE, ...roles.decodeRoleNames(exactLeaf(names))]),
    usage: exactLeaf(usage),
  }));
  const budgets = [...held.map((role) => role.budget), rights.operator === null ? 0n : roles.OPERATOR_BUDGET];
  const largest = budgets.reduce((a, b) => (a === null || b === null ? null : a > b ? a : b));
  const budget = rights.registry === "open" ? null : largest;
  // An idle ledger makes no blocks, but the use drains all the same.
  const use =
    budget === null ? { used: 0n, isExhausted: false } : roles.decodeUsage(usage, budget, core.clock.ledgerNow());
  return { ...rights, firstKey, roles: held, ...permissionsOf(held.flatMap((role) => role.grants)), budget, ...use };
}

/** @param {Core} core @param {Row[]} added @returns {string[]} */
export const applicationsOf = (core, added) => [core.trust.genesis.app, ...added.map(({ key }) => decodeName(key))];

/** @param {Core} core @param {Level} level @param {AbortSignal} signal */
export function readApplications(core, level, signal) {
  const lists = [leavesUnder(APPLICATIONS, { withoutValues: true })];
  return readLists(core, lists, level, signal, ([added]) => ({ applications: applicationsOf(core, added) }));
}

/**
 * Whether operators have added `kv`. They cannot remove it, so only its absence needs a current read.
 * @param {Core} core @param {AbortSignal} signal
 */
export async function hasAddedKv(core, signal) {
  const has = async (/** @type {Freshness["guarantee"]} */ guarantee) =>
    Boolean((await readState(core, [roles.applicationKey("kv")], { guarantee }, signal))?.state.leaves[0].value);
  return (await has("proven")) || has("current");
}
