// The genesis file: the first members, the parameters, and the id of the ledger.

import { GenesisError, LayoutError } from "../errors.js";
import { withJson } from "../json-form.js";
import { concatAll, hex, quoted, utf8 } from "./bytes.js";
import { isStrongKey } from "./curve.js";
import { Field } from "./field.js";
import { parsePublicKey, publicKeyText } from "./key-text.js";
import { long, short, tag, u8, u16, u32, u64 } from "./layout.js";
import { MAX_MEMBERS, mostFaults, strongQuorum } from "./members.js";
import { checkParams, paramsBytes, readParams, readTime } from "./params.js";
import { sha256 } from "./sha256.js";
import { kindOfFile, textFrom } from "./text-file.js";
import { parseToml } from "./toml.js";

/** @typedef {{name: string, key: Uint8Array}} NamedKey */
/** @typedef {"closed" | "open" | "private"} RegistryMode */
/** @typedef {import("./members.js").Member} Member */

/** @type {readonly RegistryMode[]} In the order of their numbers. */
export const REGISTRY_MODES = ["closed", "open", "private"];
// The second format is the first with `standby`. Only the third has rules and changes.
const [FIRST_FORMAT, STANDBY_FORMAT, FORMAT] = [1, 2, 3];
const MAX_CHANGES_BYTES = 256 << 10;
const LEDGER_FIELDS = /** @type {const} */ (["name", "created", "format", "app", "faults", "allow-crash-only"]);
const [MAX_NAME_BYTES, MAX_APP_BYTES, MAX_CLIENTS, MAX_OPERATORS] = [64, 32, 100_000, 10_000];

/** A valid genesis. `parseGenesis` makes one. */
export class Genesis {
  /** @param {Field} file */
  constructor(file) {
    checkFormat(file);
    const tables = file.fields("ledger", "params", "member", "client", "operator", "governance", "registry");
    const about = tables.ledger.fields(...LEDGER_FIELDS, "standby", "rules", "changes");
    /** Whether an epoch with exactly two members is a pair of a primary and a standby. */
    this.standby = about.standby.or(false).flag();
    this.format = about.format.u32();
    if (this.format !== FORMAT) checkOlderFormat(about, this.standby);
    /** The version of the rules with which the ledger begins. */
    this.rules = about.rules.or(1n).u32();
    if (this.rules === 0) throw about.rules.error("must be at least 1");
    /** The changes that block 0 makes, as the payload of a proposal. This package only hashes them. */
    this.changes = about.changes.or("").bytes();
    if (this.changes.length > MAX_CHANGES_BYTES) {
      throw about.changes.error(`has ${this.changes.length} bytes, but at most 256KiB are allowed`);
    }
    this.name = readName(about.name, 1);
    this.createdMs = readTime(about.created);
    this.app = readName(about.app, 1, MAX_APP_BYTES);
    this.params = readParams(tables.params.or(new Map()));
    /** @type {readonly Member[]} */
    this.members = tables.member.list(MAX_MEMBERS).map(readMember);
    if (!this.members.length) throw tables.member.error("is empty");
    const most = mostFaults(this.members.length);
    this.faults = about.faults.or(BigInt(most)).u16();
    this.allowCrashOnly = about["allow-crash-only"].or(false).flag();
    /** @type {readonly NamedKey[]} */
    this.clients = tables.client.or([]).list(MAX_CLIENTS).map(readNamedKey);
    /** @type {readonly NamedKey[]} */
    this.operators = tables.operator.or([]).list(MAX_OPERATORS).map(readNamedKey);
    const approvals = BigInt(strongQuorum(this.members.length, most));
    this.approvals = tables.governance
      .or(new Map([["approvals", approvals]]))
      .fields("approvals")
      .approvals.u16();
    this.registry = tables.registry
      .or(new Map([["mode", "closed"]]))
      .fields("mode")
      .mode.oneOf(REGISTRY_MODES);
    check(this);
    /** The ledger id. */
    this.id = sha256(this.canonicalBytes());
    withJson(this);
  }

  /**
   * The bytes whose hash is the ledger id.
   * @returns {Uint8Array}
   */
  canonicalBytes() {
    const text = (/** @type {string} */ name) => short(utf8(name));
    const keys = (/** @type {readonly NamedKey[]} */ list) => list.flatMap(({ name, key }) => [text(name), key]);
    return concatAll([
      ...[tag("genesis"), u32(this.format), text(this.name), u64(this.createdMs), text(this.app)],
      ...[u16(this.faults), u8(Number(this.allowCrashOnly)), paramsBytes(this.params)],
      ...[u32(this.members.length), ...this.members.flatMap((one) => [text(one.name), one.vote, one.transport])],
      ...[u32(this.clients.length), ...keys(this.clients), u32(this.operators.length), ...keys(this.operators)],
      ...[u16(this.approvals), u8(REGISTRY_MODES.indexOf(this.registry))],
      ...(this.format === STANDBY_FORMAT ? [u8(1)] : []),
      ...(this.format === FORMAT ? [u8(Number(this.standby)), u32(this.rules), long(this.changes)] : []),
    ]);
  }

  /**
   * Whether the ledger makes block 1 without waiting for a transaction. Clients then wait for that block (M9).
   * @returns {boolean}
   */
  makesBlock1() {
    return this.format === FORMAT;
  }

  /**
   * Whether the ledger is certain to remember at `timeMs` that a transaction executed. It forgets idle sessions.
   * @param {bigint} validUntilMs When the transaction expires.
   * @param {bigint} timeMs
   * @returns {boolean}
   */
  remembers(validUntilMs, timeMs) {
    const earliest = validUntilMs - this.params.maxValidityMs;
    return timeMs < (earliest > 0n ? earliest : 0n) + this.params.evictAfterMs;
  }

  /**
   * Whether a transaction can never execute, given that another one took its number at the ledger time `usedAtMs`.
   * @param {bigint} validUntilMs When the transaction expires.
   * @param {bigint} usedAtMs
   * @returns {boolean}
   */
  excludes(validUntilMs, usedAtMs) {
    return this.remembers(validUntilMs, usedAtMs) && validUntilMs < usedAtMs + this.params.evictAfterMs;
  }
}

/**
 * Comes before all other checks: a newer format may have keys that this program does not know.
 * @param {Field} file
 */
function checkFormat({ value }) {
  const about = value instanceof Map ? value.get("ledger") : null;
  const format = about instanceof Map ? about.get("format") : null;
  if (typeof format === "bigint" && format > FORMAT) {
    throw new LayoutError(`ledger.format is ${format}; this program reads 1 to ${FORMAT}: use a newer version`);
  }
  if (format === BigInt(FORMAT) && about instanceof Map && !about.has("rules")) {
    throw new LayoutError(`ledger.rules is missing, but format ${FORMAT} needs it`);
  }
}

/**
 * @param {Record<"format" | "rules" | "changes", Field>} about
 * @param {boolean} standby
 */
function checkOlderFormat({ format, rules, changes }, standby) {
  if (rules.value !== undefined || changes.value !== undefined) {
    throw format.error(`must be ${FORMAT} with rules or changes`);
  }
  if (format.u32() !== (standby ? STANDBY_FORMAT : FIRST_FORMAT)) {
    throw format.error(`must be ${STANDBY_FORMAT} with standby = true, and ${FIRST_FORMAT} without`);
  }
}

/**
 * @param {Field} field
 * @param {number} least
 */
function readName(field, least, most = MAX_NAME_BYTES) {
  const { length } = utf8(field.text());
  if (length < least || length > most) throw field.error(`has ${length} bytes; ${least} to ${most} are allowed`);
  return field.text();
}

/** @param {Field} field */
const readKey = (field) => field.as(() => parsePublicKey(field.text()));

/**
 * @param {Field} table
 * @returns {Member}
 */
function readMember(table) {
  const given = table.fields("name", "vote", "transport", "peer", "api");
  const [vote, transport] = [given.vote, given.transport].map((field) => {
    const key = readKey(field);
    if (!isStrongKey(key)) throw field.error("is a weak or malformed key: a signature under it proves nothing");
    return key;
  });
  const [peer, api] = [given.peer, given.api].map((field) => field.or("").text());
  return { name: readName(given.name, 1), vote, transport, store: null, peer, api };
}

/**
 * Does not look for weak keys, which would take a minute for the most clients. No proof depends on these keys, and
 * the members refuse a genesis with a weak one.
 * @param {Field} table
 * @returns {NamedKey}
 */
function readNamedKey(table) {
  const { name, key } = table.fields("name", "key");
  return { name: readName(name.or(""), 0), key: readKey(key) };
}

/**
 * Refuses a key that appears twice: one signature would count for two owners.
 * @param {readonly NamedKey[]} keys
 */
function checkDistinct(keys) {
  /** @type {Map<string, string>} */
  const owners = new Map();
  for (const { name, key } of keys) {
    const digits = hex(key);
    const other = owners.get(digits);
    if (other !== undefined) {
      throw new LayoutError(`a key appears twice: ${quoted(other)} and ${quoted(name)} have ${publicKeyText(key)}`);
    }
    owners.set(digits, name);
  }
}

/** @param {Genesis} genesis */
function check({ app, params, members, faults, allowCrashOnly, standby, clients, operators }) {
  checkParams(params);
  if (app === "members") throw new LayoutError('ledger.app is "members", which is a reserved name');
  const twice = members.find(({ name }, at) => members.findIndex((other) => other.name === name) < at);
  if (twice) throw new LayoutError(`two members are named ${quoted(twice.name)}`);
  if (faults > mostFaults(members.length))
    throw new LayoutError(`${members.length} members cannot tolerate ${faults} faults`);
  if (standby && !allowCrashOnly)
    throw new LayoutError("standby needs allow-crash-only, because a pair trusts its primary");
  if (standby && operators.length === 0)
    throw new LayoutError("standby needs an operator, because only operators can promote the standby");
  if (!faults && !allowCrashOnly)
    throw new LayoutError("a ledger that tolerates no fault needs allow-crash-only = true");
  checkDistinct(
    members
      .flatMap(({ name, vote, transport }) => [
        { name, key: vote },
        { name, key: transport },
      ])
      .concat(clients),
  );
  checkDistinct(operators);
}

/** @param {string} text */
function tablesOf(text) {
  try {
    return new Field(parseToml(text));
  } catch (error) {
    const kind = kindOfFile(text);
    if (kind && kind !== "a genesis") throw new LayoutError(`it is ${kind}`);
    throw /^[^\n=]{1,300}\.toml$/.test(text) ? new LayoutError("pass the contents of the file, not its name") : error;
  }
}

/**
 * Reads and checks the contents of a genesis file. Throws a `GenesisError` that names what is wrong.
 * @param {import("./text-file.js").FileContents} contents
 */
export async function parseGenesis(contents) {
  try {
    return new Genesis(tablesOf(textFrom(contents)));
  } catch (cause) {
    throw cause instanceof LayoutError ? new GenesisError(`the genesis cannot be read: ${cause.message}`) : cause;
  }
}
