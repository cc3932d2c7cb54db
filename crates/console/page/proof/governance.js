// Changes of members, clients, operators, roles, contracts and rules, in words.

import { hex, isContractName, permissionsOf, utf8 } from "../sdk/index.js";
import { name, value, wholeHash, wholeKey } from "../ui/data.js";
import { h } from "../ui/dom.js";
import { to } from "../ui/routes.js";
import { count, exactDuration, exactSize, moment, shortHash, size } from "../ui/words.js";
import { budgetText, permissionDeeds } from "./roles.js";

/** @typedef {import("./deeds.js").Deed} Deed */
/** @typedef {ReturnType<typeof import("../sdk/index.js").decodeMembersPayload>} Payload */
/** @typedef {Extract<Payload, { kind: "proposeAccess" }>["changes"][number]} Change */

/** @param {string} verb @param {Deed["subject"]} what @param {Uint8Array} key @returns {Deed} */
const aboutKey = (verb, what, key) => ({
  verb,
  subject: [what, " ", wholeKey(key)],
  href: to.client(key),
});

/** Bold, so that a name cannot pass for the rest of the sentence. @param {string} role */
const theRole = (role) => ["the role ", h("b", null, role)];

/** A failed proposal can have any name. @param {string} verb @param {string} contract @param {Deed["detail"]} [detail] @returns {Deed} */
const aboutContract = (verb, contract, detail) => ({
  verb,
  subject: ["the contract ", name(utf8(contract))],
  href: isContractName(contract) ? to.contract(contract) : undefined,
  detail,
});

/** @param {Exclude<Change, { kind: "addGrant" | "removeGrant" }>} change @returns {Deed} */
function accessDeed(change) {
  switch (change.kind) {
    case "addClient":
      return aboutKey("add", ["client ", h("b", null, change.name)], change.key);
    case "removeClient":
      return aboutKey("remove", "client", change.key);
    case "freezeClient":
      return aboutKey("freeze", "client", change.key);
    case "unfreezeClient":
      return aboutKey("unfreeze", "client", change.key);
    case "addOperator":
      return {
        ...aboutKey("add", ["operator ", h("b", null, change.name)], change.key),
        detail: change.spareOf && ["as a spare key of ", wholeKey(change.spareOf)],
      };
    case "removeOperator":
      return aboutKey("remove", "operator", change.key);
    case "setApprovals":
      return { verb: "require", subject: count(change.number, "approval") };
    case "setRegistry":
      return { verb: "make", subject: `the ledger ${change.mode}` };
    case "setMemberAddress":
      return {
        verb: "move",
        subject: `member ${change.member}`,
        detail: [change.peer && `peers: ${change.peer} `, change.api && `API: ${change.api}`],
      };
    case "setViewTimeouts":
      return {
        verb: "set",
        subject: `the view timeouts to ${exactDuration(change.firstMs)} and ${exactDuration(change.longestMs)}`,
      };
    case "endLease":
      return { verb: "end", subject: ["the lease ", name(change.name)], href: to.lease(change.name) };
    case "addApplication":
      return { verb: "add", subject: `the application ${change.name}` };
    case "upgradeApplication":
      return { verb: "upgrade", subject: `the application ${change.name} for good` };
    case "deployContract":
      return aboutContract(change.replaces ? "upgrade" : "deploy", change.name, [
        [`with ${exactSize(change.module.bytes)} of code, whose SHA-256 is `, wholeHash(change.module.hash)],
        change.replaces && [" in place of ", wholeHash(change.replaces)],
      ]);
    case "pauseContract":
      return aboutContract("pause", change.name);
    case "resumeContract":
      return aboutContract("resume", change.name, ["with the code whose SHA-256 is ", wholeHash(change.hash)]);
    case "giveRole":
      return aboutKey("give", [theRole(change.role), " to"], change.key);
    case "takeRole":
      return aboutKey("take", [theRole(change.role), " from"], change.key);
    case "setBudget":
      return {
        verb: "set",
        subject: ["the budget of ", theRole(change.role), ` to ${budgetText(change.budget)}`],
        href: to.role(change.role),
      };
  }
}

/** Names what `change` decides, if a later change can decide it anew. @param {Change} change */
function settingOf(change) {
  switch (change.kind) {
    case "setApprovals":
    case "setRegistry":
    case "setViewTimeouts":
      return change.kind;
    case "setBudget":
      return `budget ${change.role}`;
    case "setMemberAddress":
      return `address ${change.peer !== null} ${change.api !== null} ${change.member}`;
    case "addClient":
    case "removeClient":
      return `client ${hex(change.key)}`;
    case "addOperator":
    case "removeOperator":
      return `operator ${hex(change.key)}`;
    case "freezeClient":
    case "unfreezeClient":
      return `frozen ${hex(change.key)}`;
    case "giveRole":
    case "takeRole":
      return `role ${hex(change.key)} ${change.role}`;
    case "deployContract":
      return `code ${change.name}`;
    case "pauseContract":
    case "resumeContract":
      return `paused ${change.name}`;
  }
}

/** One permission can take three changes, so neighbours that do the same to one role are stated together. @param {Change[]} changes */
export function accessDeeds(changes) {
  /** @type {Deed[]} */
  const deeds = [];
  /** @type {import("../sdk/index.js").Grant[]} */
  let grants = [];
  for (const [index, change] of changes.entries()) {
    if (change.kind !== "addGrant" && change.kind !== "removeGrant") {
      deeds.push({ ...accessDeed(change), sets: settingOf(change) });
      continue;
    }
    grants.push(change.grant);
    const [{ kind, role }, next] = [change, changes.at(index + 1)];
    if (next?.kind === kind && next.role === role) continue;
    const [verb, whom] =
      kind === "addGrant" ? ["allow", [theRole(role), " to"]] : ["revoke", ["from ", theRole(role), " the right to"]];
    for (const right of permissionDeeds(permissionsOf(grants))) {
      deeds.push({
        verb,
        subject: [whom, ` ${right.verb} `, right.subject],
        href: to.role(role),
        sets: JSON.stringify([role, right]),
      });
    }
    grants = [];
  }
  return deeds;
}

/** @param {NonNullable<Extract<Payload, { kind: "propose" }>["change"]["add"]>} member */
const joiner = ({ peer, api, vote, transport, store }) => [
  h("p", null, `peers: ${peer}, API: ${api}`),
  h("p", null, "vote key: ", wholeKey(vote)),
  h("p", null, "transport key: ", wholeKey(transport)),
  h("p", null, "data directory: ", h("code", null, hex(store))),
];

/** @param {Extract<Payload, { kind: "propose" }>["change"]} change @returns {Deed[]} */
export function memberDeeds({ remove, add, faults }) {
  return [
    ...(remove === null ? [] : [{ verb: "remove", subject: `member ${remove}` }]),
    ...(add ? [{ verb: "add", subject: `member ${add.name}`, detail: joiner(add) }] : []),
    { verb: "tolerate", subject: count(faults, "faulty member") },
  ];
}

/** @param {Deed} deed @returns {Deed} */
const proposed = (deed) => ({ ...deed, verb: "propose", subject: [`to ${deed.verb} `, deed.subject] });

/** @param {Payload} payload @returns {Deed[]} */
export function governanceDeeds(payload) {
  switch (payload.kind) {
    case "propose":
      return memberDeeds(payload.change).map(proposed);
    case "proposeAccess":
      return accessDeeds(payload.changes).map(proposed);
    case "approve":
    case "withdraw":
      return [
        {
          verb: payload.kind,
          subject: ["proposal ", h("code", null, shortHash(payload.proposal))],
          href: to.transaction(payload.proposal),
        },
      ];
    case "recover":
      return [
        {
          verb: "recover",
          subject: ["the member with the vote key ", wholeKey(payload.ready.vote)],
          detail: ["with the data directory ", h("code", null, hex(payload.ready.store))],
        },
      ];
    case "raiseRules":
      return [
        {
          verb: "raise",
          subject: `the rules${payload.application && ` of ${payload.application}`} to version ${payload.version}`,
          detail: [
            `by ${moment(payload.untilMs)}, with approvals in the name of`,
            payload.approvals.map(({ key }) => h("p", null, wholeKey(key))),
          ],
        },
      ];
    case "upload":
      return [
        { verb: "upload", subject: `${size(payload.part.length)} of a contract’s code`, detail: value(payload.part) },
      ];
    case "prune":
      return [{ verb: "remove", subject: "uploads that no contract or proposal uses" }];
    case "rotate":
      return [
        {
          ...aboutKey("replace", "the sender’s key with", payload.key),
          detail: payload.atOnce && "the old key ends at once",
        },
      ];
  }
}
