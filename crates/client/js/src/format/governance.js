// Reads the payloads and proposals of `members`, which changes members, clients, roles, contracts and rules.

import { LayoutError } from "../errors.js";
import { withJson } from "../json-form.js";
import { readModule } from "./contracts.js";
import { Reader } from "./layout.js";
import { readRegistryMode } from "./leaves.js";
import { MAX_MEMBERS } from "./members.js";
import { readBudget, readGrant } from "./roles.js";

/** @typedef {ReturnType<typeof readMemberChange>} MemberChange */
/** @typedef {ReturnType<typeof readAccessChange>} AccessChange */
/** @typedef {ReturnType<typeof decodeMembersPayload>} MembersPayload */

const [MAX_CHANGES, MAX_OPERATORS] = [1_024, 10_000];

/** @param {Reader} reader */
function readJoiner(reader) {
  return {
    name: reader.text(),
    vote: reader.fixed(32),
    transport: reader.fixed(32),
    store: reader.fixed(16),
    peer: reader.text(),
    api: reader.text(),
    voteProof: reader.fixed(64),
    transportProof: reader.fixed(64),
  };
}

/** @param {Reader} reader */
function readMemberChange(reader) {
  return {
    remove: reader.optional(() => reader.text()),
    add: reader.optional(() => readJoiner(reader)),
    faults: reader.u16(),
  };
}

/** @param {Reader} reader */
function readReady(reader) {
  return { vote: reader.fixed(32), store: reader.fixed(16), height: reader.u64(), signature: reader.fixed(64) };
}

/** @param {Reader} reader */
function readAccessChange(reader) {
  const key = () => reader.fixed(32);
  const hash = key;
  const text = () => reader.text();
  const type = reader.u8();
  if (type === 1) return /** @type {const} */ ({ kind: "addClient", name: text(), key: key() });
  if (type === 2) return /** @type {const} */ ({ kind: "removeClient", key: key() });
  if (type === 3) return /** @type {const} */ ({ kind: "freezeClient", key: key() });
  if (type === 4) return /** @type {const} */ ({ kind: "unfreezeClient", key: key() });
  if (type === 5)
    return /** @type {const} */ ({ kind: "addOperator", name: text(), key: key(), spareOf: reader.optional(key) });
  if (type === 6) return /** @type {const} */ ({ kind: "removeOperator", key: key() });
  if (type === 7) return /** @type {const} */ ({ kind: "setApprovals", number: reader.u16() });
  if (type === 8) return /** @type {const} */ ({ kind: "setRegistry", mode: readRegistryMode(reader) });
  if (type === 9)
    return /** @type {const} */ ({
      kind: "setMemberAddress",
      member: text(),
      peer: reader.optional(text),
      api: reader.optional(text),
    });
  if (type === 10)
    return /** @type {const} */ ({ kind: "setViewTimeouts", firstMs: reader.u64(), longestMs: reader.u64() });
  if (type === 11) return /** @type {const} */ ({ kind: "endLease", name: reader.short() });
  if (type === 12) return /** @type {const} */ ({ kind: "addApplication", name: text() });
  if (type === 13) return /** @type {const} */ ({ kind: "addGrant", role: text(), grant: readGrant(reader) });
  if (type === 14) return /** @type {const} */ ({ kind: "removeGrant", role: text(), grant: readGrant(reader) });
  if (type === 15) return /** @type {const} */ ({ kind: "giveRole", role: text(), key: key() });
  if (type === 16) return /** @type {const} */ ({ kind: "takeRole", role: text(), key: key() });
  if (type === 17) return /** @type {const} */ ({ kind: "setBudget", role: text(), budget: readBudget(reader) });
  if (type === 18)
    return /** @type {const} */ ({
      kind: "deployContract",
      name: text(),
      module: readModule(reader),
      replaces: reader.optional(hash),
    });
  if (type === 19) return /** @type {const} */ ({ kind: "pauseContract", name: text() });
  if (type === 20) return /** @type {const} */ ({ kind: "resumeContract", name: text(), hash: hash() });
  if (type === 21) return /** @type {const} */ ({ kind: "upgradeApplication", name: text() });
  throw new LayoutError("a change is of an unknown kind");
}

/** @param {Reader} reader */
const readAccessChanges = (reader) => reader.list(MAX_CHANGES, () => readAccessChange(reader));

/**
 * An empty `application` means the ledger's own rules.
 * @param {Reader} reader
 */
function readRaise(reader) {
  return {
    application: reader.text(),
    version: reader.u32(),
    untilMs: reader.u64(),
    approvals: reader.list(MAX_OPERATORS, () => ({ key: reader.fixed(32), signature: reader.fixed(64) })),
    declarations: reader.list(MAX_MEMBERS, () => ({
      vote: reader.fixed(32),
      store: reader.fixed(16),
      signature: reader.fixed(64),
    })),
  };
}

/**
 * What a transaction of the application `members` asks for. Expect a `LayoutError`: any client can send other bytes.
 * @param {Uint8Array} payload
 */
export function decodeMembersPayload(payload) {
  const found = Reader.whole(payload, (reader) => {
    const ready = () => reader.optional(() => readReady(reader));
    const type = reader.u8();
    if (type === 1) return /** @type {const} */ ({ kind: "propose", change: readMemberChange(reader), ready: ready() });
    if (type === 2) return /** @type {const} */ ({ kind: "approve", proposal: reader.fixed(32), ready: ready() });
    if (type === 3) return /** @type {const} */ ({ kind: "withdraw", proposal: reader.fixed(32) });
    if (type === 4) return /** @type {const} */ ({ kind: "recover", ready: readReady(reader) });
    if (type === 5) return /** @type {const} */ ({ kind: "raiseRules", ...readRaise(reader) });
    if (type === 6) return /** @type {const} */ ({ kind: "proposeAccess", changes: readAccessChanges(reader) });
    if (type === 7)
      return /** @type {const} */ ({
        kind: "rotate",
        key: reader.fixed(32),
        signature: reader.fixed(64),
        atOnce: reader.flag(),
      });
    if (type === 8) return /** @type {const} */ ({ kind: "upload", part: reader.rest() });
    if (type === 9) return /** @type {const} */ ({ kind: "prune", from: reader.fixed(32) });
    throw new LayoutError("the payload is of an unknown kind");
  });
  return withJson(found);
}

/** @param {Reader} reader */
export function readApprovals(reader) {
  return {
    proposer: reader.fixed(32),
    untilMs: reader.u64(),
    approvals: reader.list(MAX_OPERATORS, () => reader.fixed(32)),
  };
}

/**
 * Reads the leaf of a proposal to change the members, which waits for approvals.
 * @param {Uint8Array} leaf
 */
export function decodeMemberProposal(leaf) {
  return withJson(Reader.whole(leaf, (reader) => ({ change: readMemberChange(reader), ...readApprovals(reader) })));
}

/**
 * Reads the leaf of a proposal to change clients, operators, roles, contracts or settings, which waits for approvals.
 * @param {Uint8Array} leaf
 */
export function decodeAccessProposal(leaf) {
  return withJson(Reader.whole(leaf, (reader) => ({ ...readApprovals(reader), changes: readAccessChanges(reader) })));
}
