// Proven applications, roles and budgets (A10 to A15).
//
// The state tree cannot list its keys. So a gateway first claims what a role has, and must then prove it: each grant is
// a leaf, and the role's own leaf has their number.
import { InputError, ProofError } from "../errors.js";
import { asBytes, compare, hex, quoted, utf8 } from "../format/bytes.js";
import { permissionsOf } from "../format/permissions.js";
import * as roles from "../format/roles.js";
import { MAX_APP_BYTES } from "../format/transaction.js";
import { toJson } from "../json-form.js";
import { MAX_PROVEN_KEYS } from "../proof/state.js";
import { progress } from "../wire/waiting.js";
import { blame } from "./core.js";
import { LIST_HEDGE_MS, MAX_ITEMS } from "./lists.js";
import { askState, proveState, readState } from "./state.js";
import { placeOf, placeOfList, provenRights } from "./values.js";

/** @import { Permission } from "../format/permissions.js" */
/** @import { Grant } from "../format/roles.js" */
/** @import { Core } from "./core.js" */
/** @import { Gateway } from "./gateway.js" */
/** @import { Freshness } from "./state.js" */
/**
 * @typedef {object} Role
 * @property {string} name
 * @property {bigint | null} budget In bytes per day. Null for no limit.
 * @property {Grant[]} grants
 * @property {Permission[]} permissions The grants in the words of the command line.
 * @property {Grant[]} otherGrants Those that are part of no permission.
 */
/**
 * What a gateway says of a role. If it has named the role itself, the role must have a leaf.
 * @typedef {{ name: string, grants: Grant[], needsLeaf?: boolean }} Claim
 */

// Operators may change a role between the claim and its proof.
const TRIES = 3;

/** @param {unknown} name */
export function asRoleName(name) {
  const length = typeof name === "string" ? asBytes(name, "the role's name").length : 0;
  if (typeof name === "string" && length >= 1 && length <= roles.MAX_ROLE_BYTES) return name;
  throw new InputError(`a role's name must be a string of 1 to ${roles.MAX_ROLE_BYTES} bytes, not ${quoted(name)}`);
}

/** @param {Omit<Role, "permissions" | "otherGrants">} role @returns {Role} */
const stated = (role) => ({ ...role, ...permissionsOf(role.grants) });

/** @param {Claim} claim @returns {Claim} */
function checkedClaim({ name, grants }) {
  const fits = (/** @type {Grant} */ { app, from, to }) =>
    utf8(app ?? "").length <= MAX_APP_BYTES && Math.max(from.length, to?.length ?? 0) <= roles.MAX_BOUND_BYTES;
  if (utf8(name).length > roles.MAX_ROLE_BYTES || grants.length > roles.MAX_GRANTS || !grants.every(fits)) {
    throw new ProofError("it lists a role that no ledger can have");
  }
  if (new Set(grants.map((grant) => hex(roles.encodeGrant(grant)))).size < grants.length) {
    throw new ProofError(`it lists a grant of the role ${quoted(name)} twice`);
  }
  return { name, grants };
}

/**
 * Proves claims at one gateway. Null if the state differs from one of them. A large role takes several proofs, each of
 * which has the role's leaf.
 * @param {Core} core @param {Gateway} gateway @param {Claim[]} claims @param {bigint} atLeast @param {AbortSignal} signal
 */
async function proveClaims(core, gateway, claims, atLeast, signal) {
  /** @type {{ claim: Claim, keys: Uint8Array[] }[][]} */
  const batches = [[]];
  let size = 0;
  for (const claim of claims) {
    const left = claim.grants.map((grant) => roles.grantKey(claim.name, grant));
    do {
      const keys = [roles.roleKey(claim.name), ...left.splice(0, MAX_PROVEN_KEYS - 1)];
      if (size + keys.length > MAX_PROVEN_KEYS) {
        batches.push([]);
        size = 0;
      }
      size += keys.length;
      batches[batches.length - 1].push({ claim, keys });
    } while (left.length > 0);
  }
  /** @type {Map<Claim, bigint | null>} */
  const budgets = new Map();
  for (const batch of batches.filter((one) => one.length > 0)) {
    const all = batch.flatMap(({ keys }) => keys);
    const leaves = (await askState(core, gateway, all, { atLeast }, signal)).state.leaves.map(({ value }) => value);
    for (const { claim, keys } of batch) {
      const [leaf, ...grants] = leaves.splice(0, keys.length);
      const record = leaf && roles.decodeRoleRecord(leaf);
      const unchanged = roles.unchangedRole(claim.name);
      const ids = (/** @type {Claim} */ one) => one.grants.map((grant) => hex(roles.encodeGrant(grant))).join();
      const holds = record
        ? record.grants === claim.grants.length && !grants.includes(null)
        : !claim.needsLeaf && ids(claim) === ids(unchanged);
      if (!holds) return null;
      budgets.set(claim, (record ?? unchanged).budget);
    }
    progress(signal);
  }
  return budgets;
}

/**
 * The roles that `claim` gets from a gateway, proven at the block `atLeast` or a later one.
 * @param {Core} core
 * @param {(gateway: Gateway, signal: AbortSignal) => Promise<{ claims: Claim[], height: bigint, hasMore?: boolean }>} claim
 * @param {bigint} atLeast
 * @param {AbortSignal} signal
 */
function claimedRoles(core, claim, atLeast, signal) {
  /** @param {Gateway} gateway @param {AbortSignal} signal */
  async function ask(gateway, signal) {
    const refuted = [];
    for (let lowest = atLeast; refuted.length < TRIES;) {
      const { claims, height, hasMore = false } = await claim(gateway, signal);
      // The gateway may have executed a change that has no certificate yet.
      if (refuted.length > 0 && height > lowest) lowest = height;
      const budgets = await proveClaims(core, gateway, claims, lowest, signal);
      if (budgets)
        return { found: [...budgets].map(([{ name, grants }, budget]) => stated({ name, budget, grants })), hasMore };
      refuted.push(claims);
    }
    const why = "the roles that it lists are not those in the certified state";
    // If operators were changing the roles, an honest gateway's claims would have changed too.
    const isSteady = new Set(refuted.map((claims) => JSON.stringify(toJson(claims)))).size === 1;
    throw isSteady
      ? blame(core, gateway, "GetAccess", { roles: refuted[0] }, new ProofError(why, "state"))
      : gateway.error("ABORTED", why);
  }
  return core.firstValid(ask, signal, { hedgeMs: LIST_HEDGE_MS });
}

/** @param {Core} core @param {string[]} names @param {bigint} atLeast @param {AbortSignal} signal */
async function namedRoles(core, names, atLeast, signal) {
  if (atLeast === 0n) return names.map((name) => stated(roles.unchangedRole(name)));
  /** @param {Gateway} gateway @param {AbortSignal} signal */
  async function claim(gateway, signal) {
    const found = { claims: /** @type {Claim[]} */ ([]), height: 0n };
    for (const name of names) {
      await core.ask(gateway, "GetAccess", { roles: { name } }, signal, (answer) => {
        // A gateway that lists no such role claims that operators have never changed it.
        found.claims.push(checkedClaim({ name, grants: (answer.roles[0] ?? roles.unchangedRole(name)).grants }));
        found.height = answer.height;
      });
      progress(signal);
    }
    return found;
  }
  return (await claimedRoles(core, claim, atLeast, signal)).found;
}

/** @param {Core} core @param {string} name @param {Freshness} freshness @param {AbortSignal} signal */
export async function provenRole(core, name, freshness, signal) {
  const place = placeOf(core, await readState(core, [roles.roleKey(name)], freshness, signal), freshness);
  const [role] = await namedRoles(core, [name], place.height, signal);
  return { ...role, ...place };
}

/**
 * Up to `limit` roles whose names are greater than `after`. Nothing proves that the list lacks no role.
 * @param {Core} core @param {{ after: string, limit: number }} range @param {Freshness} freshness
 * @param {AbortSignal} signal
 */
export async function provenRoles(core, { after, limit }, freshness, signal) {
  const read = await readState(core, [roles.roleKey(roles.DEFAULT_ROLE)], freshness, signal);
  const place = placeOfList(core, read, freshness);
  if (!read) return { roles: defaultAfter(after).map(stated), ...place };
  /** @type {Role[]} */
  const all = [];
  for (;;) {
    const range = { after: all.at(-1)?.name ?? after, limit: Math.min(limit - all.length, MAX_ITEMS) };
    const { found, hasMore } = await claimedRoles(
      core,
      (...asked) => claimPage(core, range, ...asked),
      place.height,
      signal,
    );
    if (all.push(...found) >= limit || !hasMore) return { roles: all, ...place };
  }
}

const order = (/** @type {string} */ name, /** @type {string} */ other) => compare(utf8(name), utf8(other));

/** @param {string} name */
const defaultAfter = (name) => (order(roles.DEFAULT_ROLE, name) > 0 ? [roles.unchangedRole(roles.DEFAULT_ROLE)] : []);

/** @param {Core} core @param {{ after: string, limit: number }} range @param {Gateway} gateway @param {AbortSignal} signal */
function claimPage(core, { after, limit }, gateway, signal) {
  return core.ask(gateway, "GetAccess", { roles: { after: utf8(after), limit } }, signal, (answer) => {
    /** @type {Claim[]} */
    const claims = answer.roles.slice(0, limit).map((role, at, all) => {
      if (order(role.name, all[at - 1]?.name ?? after) <= 0) throw new ProofError("its list is not in order");
      return { ...checkedClaim(role), needsLeaf: role.name !== roles.DEFAULT_ROLE };
    });
    const hasMore = claims.length > 0 && answer.next.length > 0;
    // Every ledger has `default`, whether the gateway lists it or not.
    const comesLater = hasMore && order(roles.DEFAULT_ROLE, claims[claims.length - 1].name) > 0;
    if (!comesLater && claims.every(({ needsLeaf }) => needsLeaf)) claims.push(...defaultAfter(after));
    claims.sort((a, b) => order(a.name, b.name));
    return { claims: claims.slice(0, limit), height: answer.height, hasMore: hasMore || claims.length > limit };
  });
}

/** @param {Core} core @param {Uint8Array} key @param {Freshness} freshness @param {AbortSignal} signal */
export async function provenRightsOf(core, key, freshness, signal) {
  const rights = await provenRights(core, key, freshness, signal);
  const [firstKey, atLeast] = [rights.record?.first ?? key, rights.height];
  const keys = [roles.clientRolesKey(firstKey), roles.usageKey(firstKey)];
  const own = atLeast > 0n ? (await proveState(core, keys, { atLeast }, signal)).state : null;
  const [names, usage] = keys.map((_, at) => own?.leaves[at].value ?? null);
  const held = await namedRoles(core, [roles.DEFAULT_ROLE, ...roles.decodeRoleNames(names)], atLeast, signal);
  const budgets = [...held.map((role) => role.budget), rights.operator === null ? 0n : roles.OPERATOR_BUDGET];
  const largest = budgets.reduce((a, b) => (a === null || b === null ? null : a > b ? a : b));
  const budget = rights.registry === "open" ? null : largest;
  // An idle ledger makes no blocks, but the use drains all the same.
  const use =
    budget === null ? { used: 0n, isExhausted: false } : roles.decodeUsage(usage, budget, core.clock.ledgerNow());
  return { ...rights, firstKey, roles: held, ...permissionsOf(held.flatMap((role) => role.grants)), budget, ...use };
}

const BUILT_IN = ["coord", "kv"];

/**
 * The applications that operators have added, each with its leaf, in the order of their names. `BUILT_IN` is always
 * looked for, so a gateway can hide only contracts, and the applications of later rules.
 * @param {Core} core @param {Freshness} freshness @param {AbortSignal} signal
 */
export async function addedApplications(core, freshness, signal) {
  const read = await readState(core, BUILT_IN.map(roles.applicationKey), freshness, signal);
  const [place, first] = [placeOfList(core, read, freshness), core.trust.genesis.app];
  /** @param {Gateway} gateway @param {AbortSignal} signal */
  async function ask(gateway, signal) {
    const answer = await gateway.call("GetAccess", {}, signal);
    const { applications, height } = answer;
    if (height < place.height) throw gateway.error("FAILED_PRECONDITION", `it is still at block ${height}`);
    const others = [...new Set(applications)].filter((name) => name !== first && !BUILT_IN.includes(name));
    const found = BUILT_IN.map((name, at) => ({ name, leaf: read?.state.leaves[at].value ?? null }));
    while (others.length > 0) {
      const names = others.splice(0, MAX_PROVEN_KEYS);
      const keys = names.map(roles.applicationKey);
      const prove = async (/** @type {bigint} */ atLeast) =>
        (await askState(core, gateway, keys, { atLeast }, signal)).state.leaves.map(({ value }) => value);
      let leaves = await prove(place.height);
      // The gateway may have executed a deployment that has no certificate yet.
      if (leaves.includes(null)) leaves = await prove(height);
      if (leaves.includes(null)) {
        const cause = new ProofError("it lists an application that is not in the certified state", "state");
        throw blame(core, gateway, "GetAccess", answer, cause);
      }
      progress(signal);
      found.push(...names.map((name, at) => ({ name, leaf: leaves[at] })));
    }
    return found.filter(({ leaf }) => leaf).sort((a, b) => (a.name < b.name ? -1 : 1));
  }
  return { added: read ? await core.firstValid(ask, signal, { hedgeMs: LIST_HEDGE_MS }) : [], ...place };
}

/** @param {Core} core @param {Freshness} freshness @param {AbortSignal} signal */
export async function provenApplications(core, freshness, signal) {
  const { added, ...place } = await addedApplications(core, freshness, signal);
  return { applications: [core.trust.genesis.app, ...added.map(({ name }) => name)], ...place };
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
