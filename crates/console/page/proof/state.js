// The facts of a key, a topic, a lease and a client, whether a current read or a proof file has proven them.

import { hex } from "../sdk/index.js";
import { value, wholeHash, wholeKey } from "../ui/data.js";
import { h } from "../ui/dom.js";
import { fields, link } from "../ui/parts.js";
import { to } from "../ui/routes.js";
import { exactSize, moment, number, ordinal, shortKey } from "../ui/words.js";

/** @param {bigint} height */
const block = (height) => link(to.block(height), `block ${number(height)}`);

/** @param {{ value: Uint8Array | null, revision: { height: bigint, index: number } | null, expiresMs: bigint | null }} stored */
export const valueFields = ({ value, revision, expiresMs }) =>
  fields([
    ["Size", value && exactSize(value.length)],
    ["Written", revision && [`by the ${ordinal(revision.index + 1)} transaction of `, block(revision.height)]],
    ["Expires", expiresMs === null ? "never" : moment(expiresMs)],
  ]);

/** @param {{ length: bigint, hash: Uint8Array }} topic */
export const topicFields = ({ length, hash }) =>
  fields([
    ["Entries", number(length)],
    ["Hash", length > 0n && wholeHash(hash)],
  ]);

/** @param {import("../sdk/index.js").Lease} lease @param {ReturnType<typeof import("./sender.js").senderView>} sender */
export const leaseFields = (lease, sender) =>
  fields([
    ["Holder", sender(lease.sender)],
    ["Holder’s id", h("code", null, hex(lease.holder))],
    ["About", lease.about.length > 0 && value(lease.about)],
    ["Fence", String(lease.fence)],
    ["Ends", moment(lease.expiresMs)],
  ]);

/** @param {import("../sdk/index.js").KeyRights} rights */
export function standing({ record, operatorRecord }) {
  if (record?.removed) return ["removed in ", block(record.changed)];
  if (record?.frozen) return ["frozen in ", block(record.changed)];
  if (typeof record?.endsMs === "bigint") {
    return [
      "replaced by ",
      link(to.client(record.newest), h("code", null, shortKey(record.newest))),
      `; valid until ${moment(record.endsMs)}`,
    ];
  }
  return typeof operatorRecord?.removed === "bigint" && ["removed as an operator in ", block(operatorRecord.removed)];
}

/** @param {import("../sdk/index.js").KeyRights} rights */
export const rightsFields = (rights) =>
  fields([
    ["Key", wholeKey(rights.key)],
    ["Client", rights.client ?? "not registered"],
    ["Operator", rights.operator ?? "no"],
    ["Standing", standing(rights)],
    ["May write", rights.maySend ? "yes, as its roles allow" : "no"],
    ["May read", rights.mayRead ? (rights.registry === "private" ? "yes, as its roles allow" : "yes") : "no"],
    ["Ledger", rights.registry],
  ]);
