// The names of contracts, their records in the state, and the ledger's reasons to refuse a change (W1 to W3).

import { InputError } from "../errors.js";
import { quoted } from "./bytes.js";
import { Reader } from "./layout.js";

/**
 * A module's SHA-256, its length, and the SHA-256 of each part in which it was uploaded.
 * @typedef {{ hash: Uint8Array, bytes: number, parts: Uint8Array[] }} Module
 */
/**
 * The module runs from the block after `deployed` on.
 * @typedef {{ paused: boolean, deployed: bigint, module: Module }} ContractRecord
 */

const MAX_PARTS = 64;
/** The first byte of an application's leaf if the application is a contract. */
const CONTRACT = Uint8Array.of(2);
const [NAME, RESERVED] = [/^[a-z][a-z\d-]{0,31}$/, /^(members|kv|coord|quorate-.*)$/];
const BAD_NAME = "a contract's name has 1 to 32 of the characters a-z, 0-9 and -, and begins with a letter";
const RESERVED_NAME = "the names members, kv, coord, quorate-* and that of the genesis application are reserved";
const FIRST_REFUSAL = 96;
const REFUSALS = [
  BAD_NAME,
  RESERVED_NAME,
  "the ledger has no contract with this name",
  "the contract has another module than the proposal expects",
  "the contract is paused already",
  "the contract is not paused",
  "a proposal may name only one module",
  "the ledger would have more than 1,000 contracts",
  "the contracts that are not paused would have more than 8 MiB of code",
  "this block has checked too many modules: try again",
  "a part of the module was never uploaded",
  "the parts do not make up the module that the proposal names",
  "the module is invalid, too large, or uses what contracts may not",
];

/**
 * Whether a contract can have this name. The application of a genesis can have such a name too.
 * @param {string} name
 */
export const isContractName = (name) => typeof name === "string" && NAME.test(name) && !RESERVED.test(name);

/** @param {string} name */
export function asContractName(name) {
  if (isContractName(name)) return name;
  if (typeof name !== "string") throw new InputError(`a contract's name must be a string, not ${quoted(name)}`);
  throw new InputError(`no contract can be named ${quoted(name)}: ${NAME.test(name) ? RESERVED_NAME : BAD_NAME}`);
}

/** @param {Reader} reader @returns {Module} */
export function readModule(reader) {
  return { hash: reader.fixed(32), bytes: reader.u32(), parts: reader.list(MAX_PARTS, () => reader.fixed(32)) };
}

/**
 * Reads the leaf of an application. Null if there is none, or the application is no contract.
 * @param {Uint8Array | null} leaf
 * @returns {ContractRecord | null}
 */
export function decodeContractRecord(leaf) {
  const reader = new Reader(leaf ?? new Uint8Array());
  if (!reader.skip(CONTRACT)) return null;
  const record = { paused: reader.flag(), deployed: reader.u64(), module: readModule(reader) };
  reader.end();
  return record;
}

/**
 * Why the ledger has refused a change of a contract, or null. A *committed* approval can have such a reason too: it has
 * found that the module is bad, and ended the proposal without any change.
 * @param {{ output: Uint8Array }} result
 * @param {string} app The transaction's application.
 */
export function contractRefusal({ output }, app) {
  return (app === "members" && output.length === 1 && REFUSALS[output[0] - FIRST_REFUSAL]) || null;
}
