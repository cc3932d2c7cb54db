// The ledger's settings, with its clients, operators, proposals and the holders of a role, all from one state.
import { InputError, LayoutError } from "../errors.js";
import { asBytes, concat, hex, quoted } from "../format/bytes.js";
import { decodeAccessProposal, decodeMemberProposal, readApprovals } from "../format/governance.js";
import { Reader } from "../format/layout.js";
import { decodeKeyRecord, decodeName, decodeOperatorRecord, readRegistryMode } from "../format/leaves.js";
import { leavesUnder } from "../format/page.js";
import { DEFAULT_ROLE, decodeRoleNames, decodeRoleRecord } from "../format/roles.js";
import { MAX_ITEMS, asLimit } from "./lists.js";
import { asLevel, readLists } from "./pages.js";
import { APPLICATIONS, applicationsOf, asRoleName, exactLeaf, roleQuestion } from "./roles.js";

/** @import { KeyRecord } from "../format/leaves.js" */
/** @import { Leaves, Row } from "../format/page.js" */
/** @import { Core } from "./core.js" */
/** @import { ListLevel } from "./pages.js" */
/**
 * @typedef {object} AccessOptions
 * @property {"clients" | "formerClients" | "operators" | "proposals" | "holders"} [list] Without it, only the settings.
 *   `proposals` come with all `memberProposals` and `operators`, to count their approvals.
 * @property {Uint8Array | null} [after] The `next` of the previous page.
 * @property {number} [limit]
 * @property {string} [name] Only the clients with this name, or the `holders` of this role, which come as `clients`. An
 *   empty name matches all clients.
 */
/**
 * @typedef {object} Entries
 * @property {{ key: Uint8Array, name: string, record: KeyRecord | null }[]} clients
 * @property {{ key: Uint8Array, name: string, person: Uint8Array }[]} operators
 * @property {ReturnType<typeof proposalOf>[]} proposals
 * @property {({ id: Uint8Array } & ReturnType<typeof decodeMemberProposal>)[]} memberProposals
 */

// The second byte of a state key: see docs/reference/formats.md#the-state-tree.
const [CLIENTS, OPERATORS, MEMBER_PROPOSALS, RULES, RECORDS, PROPOSALS] = [1, 2, 7, 9, 11, 12];
const [OPERATOR_RECORDS, SETTINGS, CLIENT_ROLES] = [14, 15, 20];
const LISTS = ["clients", "formerClients", "operators", "proposals", "holders"];

/** @param {number} kind @param {Uint8Array | null} after @param {number} limit */
function ofKind(kind, after = null, limit = 0) {
  const prefix = Uint8Array.of(0, kind);
  return leavesUnder(prefix, { after: after && concat(prefix, after), limit });
}

/** @template T @param {Row[]} rows @param {(leaf: Uint8Array) => T} decode */
function lookUp(rows, decode) {
  const leaves = new Map(rows.map(({ key, leaf }) => [hex(key), leaf]));
  return (/** @type {Uint8Array} */ key) => {
    const leaf = leaves.get(hex(key));
    return leaf ? decode(leaf) : null;
  };
}

/** A public key, or the id of a proposal. @param {Uint8Array} key */
const asKey = (key) => Reader.whole(key, (reader) => reader.fixed(32));

/** @param {Row[]} names @param {Row[]} records */
function operatorsOf(names, records) {
  const record = lookUp(records, decodeOperatorRecord);
  return names.map(({ key, leaf }) => ({
    key: asKey(key),
    name: decodeName(leaf),
    person: record(key)?.person ?? key,
  }));
}

/** `changes` is null if one of them belongs to newer rules than this client knows. @param {Row} row */
function proposalOf({ key, leaf }) {
  try {
    return { id: asKey(key), ...decodeAccessProposal(leaf) };
  } catch (error) {
    if (!(error instanceof LayoutError)) throw error;
    return { id: asKey(key), ...readApprovals(new Reader(leaf)), changes: null };
  }
}

/**
 * The questions for a list, and how their rows become its entries. `most` entries are enough.
 * @param {AccessOptions["list"]} list @param {Uint8Array | null} after @param {string} name @param {number} most
 * @returns {[Leaves[], (rows: Row[][], timeMs: bigint) => Partial<Entries>]}
 */
function planOf(list, after, name, most) {
  const under = (/** @type {number} */ kind, limit = 0) => ofKind(kind, after, limit);
  /** @param {Entries["clients"]} all */
  const named = (all) => ({ clients: all.filter((one) => name === "" || one.name === name) });

  /** @param {Row[][]} rows */
  function clients([names, records]) {
    const record = lookUp(records, decodeKeyRecord);
    return named(names.map(({ key, leaf }) => ({ key: asKey(key), name: decodeName(leaf), record: record(key) })));
  }

  /** @param {Row[][]} rows */
  function formerClients([names, records]) {
    const present = lookUp(names, Boolean);
    const former = records
      .filter(({ key }) => !present(key))
      .map(({ key, leaf }) => ({ key, record: decodeKeyRecord(leaf) }));
    return named(former.map(({ key, record }) => ({ key: asKey(key), name: record.name, record })));
  }

  /** @param {Row[][]} rows */
  function holders([roles, clients, operators, records]) {
    const [nameOf, record] = [lookUp([...operators, ...clients], decodeName), lookUp(records, decodeKeyRecord)];
    const keys = roles.filter(({ leaf }) => decodeRoleNames(leaf).includes(name)).map(({ key }) => asKey(key));
    return { clients: keys.map((key) => ({ key, name: nameOf(key) ?? record(key)?.name ?? "", record: record(key) })) };
  }

  /** @param {Row[][]} rows @param {bigint} timeMs */
  function proposals([ofAccess, ofMembers, names, records], timeMs) {
    const isOpen = (/** @type {{ untilMs: bigint }} */ { untilMs }) => timeMs <= untilMs;
    return {
      proposals: ofAccess.map(proposalOf).filter(isOpen),
      memberProposals: ofMembers
        .map(({ key, leaf }) => ({ id: asKey(key), ...decodeMemberProposal(leaf) }))
        .filter(isOpen),
      operators: operatorsOf(names, records),
    };
  }

  switch (list) {
    case "clients":
      return [[under(CLIENTS, name === "" ? most : 0), under(RECORDS)], clients];
    case "formerClients":
      return [[under(CLIENTS), under(RECORDS)], formerClients];
    case "holders":
      return [[CLIENT_ROLES, CLIENTS, OPERATORS, RECORDS].map((kind) => under(kind)), holders];
    case "operators":
      return [
        [under(OPERATORS, most), under(OPERATOR_RECORDS)],
        ([names, records]) => ({ operators: operatorsOf(names, records) }),
      ];
    case "proposals":
      return [[under(PROPOSALS), ofKind(MEMBER_PROPOSALS), ofKind(OPERATORS), ofKind(OPERATOR_RECORDS)], proposals];
    default:
      return [[], () => ({})];
  }
}

/** A setting without a leaf is that of the genesis. @param {Core} core @param {Row[][]} rows */
function settingsOf(core, [changed, versions, applications, defaultRole]) {
  const { params, approvals, registry } = core.trust.genesis;
  /** @template T @param {Uint8Array | null | undefined} leaf @param {(reader: Reader) => T} read */
  const whole = (leaf, read) => (leaf ? Reader.whole(leaf, read) : null);
  const setting = (/** @type {number} */ kind) => changed.find(({ key }) => key[0] === kind)?.leaf;
  const timeouts = whole(setting(3), (reader) => [reader.u64(), reader.u64()]);
  const [viewTimeoutMs, viewTimeoutMaxMs] = timeouts ?? [params.viewTimeoutMs, params.viewTimeoutMaxMs];
  const role = exactLeaf(defaultRole);
  return {
    registry: whole(setting(2), readRegistryMode) ?? registry,
    approvals: whole(setting(1), (reader) => reader.u16()) ?? Math.max(approvals, 1),
    rules: whole(exactLeaf(versions), (reader) => reader.u32()) ?? 1,
    viewTimeoutMs,
    viewTimeoutMaxMs,
    applications: applicationsOf(core, applications),
    defaultBudget: role && decodeRoleRecord(role).budget,
  };
}

/** @param {Core} core @param {AccessOptions & ListLevel} options @param {AbortSignal} signal */
export function readAccess(core, options, signal) {
  const { list, after = null, limit = MAX_ITEMS, name = "" } = options;
  if (list !== undefined && !LISTS.includes(list)) {
    throw new InputError(`list must be one of ${LISTS.map(quoted).join(", ")}, not ${quoted(list)}`);
  }
  if (typeof name !== "string") throw new InputError("name must be a string");
  if (list === "holders") asRoleName(name);
  const [lists, entriesOf] = planOf(
    list,
    after === null ? null : asBytes(after, "after"),
    name,
    asLimit(limit, MAX_ITEMS) + 1,
  );
  const applications = leavesUnder(APPLICATIONS, { withoutValues: true });
  const settings = [ofKind(SETTINGS), ofKind(RULES), applications, roleQuestion(DEFAULT_ROLE)];
  return readLists(core, [...settings, ...lists], asLevel(options), signal, (rows, blockTimeMs) => {
    /** @type {Entries} */
    const found = { clients: [], operators: [], proposals: [], memberProposals: [] };
    Object.assign(found, entriesOf(rows.slice(settings.length), blockTimeMs));
    const page = found[list === "operators" || list === "proposals" ? list : "clients"];
    const last = page.splice(limit).length > 0 ? page[limit - 1] : null;
    return { ...settingsOf(core, rows), ...found, blockTimeMs, next: last && ("id" in last ? last.id : last.key) };
  });
}
