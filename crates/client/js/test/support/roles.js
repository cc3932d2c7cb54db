// Changes applications, roles and budgets on a testnet, whose one operator needs no further approval.
import { concat, concatAll, utf8 } from "../../src/format/bytes.js";
import { short, u8, u32, u64 } from "../../src/format/layout.js";
import { encodeGrant } from "../../src/format/roles.js";
import { generateKey, loadKey } from "../../src/node.js";

const text = (name) => short(utf8(name));

export const EVERYTHING = { app: null, from: new Uint8Array(), to: null, read: true, write: true };

/** A grant on the keys (1), topics (2) or leases (3) of `kv` that begin with `prefix`. */
export function under(kind, prefix, rights = "rw") {
  const from = concat(u8(kind), utf8(prefix));
  const to = concat(from.subarray(0, -1), u8(from.at(-1) + 1));
  return { app: "kv", from, to, read: rights.includes("r"), write: rights.includes("w") };
}

export const change = {
  addClient: (name, key) => concat(u8(1), text(name), key.publicKey),
  setApprovals: (number) => Uint8Array.of(7, 0, number),
  addOperator: (name, key) => concat(u8(5), text(name), key.publicKey, u8(0)),
  removeOperator: (key) => concat(u8(6), key.publicKey),
  addApplication: (name) => concat(u8(12), text(name)),
  allow: (role, grant) => concat(u8(13), text(role), encodeGrant(grant)),
  revoke: (role, grant) => concat(u8(14), text(role), encodeGrant(grant)),
  give: (role, key) => concat(u8(15), text(role), key.publicKey),
  take: (role, key) => concat(u8(16), text(role), key.publicKey),
  budget: (role, bytes) => concat(u8(17), text(role), u64(bytes)),
};

/** Returns a function that proposes changes as the operator. It throws unless the proposal commits. */
export async function operatorOf(net) {
  return proposeAs(await net.connect({ key: await loadKey(await net.read("keys/operator.pem")) }));
}

/** The same for the operator whose key `ledger` has. */
export function proposeAs(ledger) {
  return (...changes) => ledger.executePayload("members", concatAll([u8(6), u32(changes.length), ...changes]));
}

/** Registers a new client with a role of the same name, and returns its key. */
export async function addHolder(propose, name, grants, ...others) {
  const key = await generateKey();
  const allowed = grants.map((grant) => change.allow(name, grant));
  await propose(change.addClient(name, key), ...allowed, change.give(name, key), ...others);
  return key;
}
