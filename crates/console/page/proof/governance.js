// Changes of members, clients, operators, roles, contracts and rules, in words.

import { isContractName, permissionsOf, utf8 } from "../sdk/index.js";
import { name, wholeHash } from "../ui/data.js";
import { h } from "../ui/dom.js";
import { to } from "../ui/routes.js";
import { count, duration, shortHash, shortKey, size } from "../ui/words.js";
import { budgetText, permissionDeeds } from "./roles.js";

/** @typedef {import("./operations.js").Deed} Deed */
/** @typedef {ReturnType<typeof import("../sdk/index.js").decodeMembersPayload>} Payload */
/** @typedef {Extract<Payload, { kind: "proposeAccess" }>["changes"][number]} Change */

/** @param {string} verb @param {Deed["subject"]} what @param {Uint8Array} key @returns {Deed} */
const aboutKey = (verb, what, key) => ({
  verb,
  subject: [what, " ", h("code", null, shortKey(key))],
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
      return aboutKey("add", `client ${change.name}`, change.key);
    case "removeClient":
      return aboutKey("remove", "client", change.key);
    case "freezeClient":
      return aboutKey("freeze", "client", change.key);
    case "unfreezeClient":
      return aboutKey("unfreeze", "client", change.key);
    case "addOperator":
      return {
        ...aboutKey("add", `operator ${change.name}`, change.key),
        detail: change.spareOf && `as a spare key of ${shortKey(change.spareOf)}`,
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
        subject: `the view timeouts to ${duration(Number(change.firstMs))} and ${duration(Number(change.longestMs))}`,
      };
    case "endLease":
      return { verb: "end", subject: ["the lease ", name(change.name)], href: to.lease(change.name) };
    case "addApplication":
      return { verb: "add", subject: `the application ${change.name}` };
    case "deployContract":
      return aboutContract(change.replaces ? "upgrade" : "deploy", change.name, [
        [`with ${size(change.module.bytes)} of code, whose SHA-256 is `, wholeHash(change.module.hash)],
        change.replaces && [" in place of ", h("code", null, shortHash(change.replaces))],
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

/** One permission can take three changes, so neighbours that do the same to one role are stated together. @param {Change[]} changes */
export function accessDeeds(changes) {
  /** @type {Deed[]} */
  const deeds = [];
  /** @type {import("../sdk/index.js").Grant[]} */
  let grants = [];
  for (const [index, change] of changes.entries()) {
    if (change.kind !== "addGrant" && change.kind !== "removeGrant") {
      deeds.push(accessDeed(change));
      continue;
    }
    grants.push(change.grant);
    const [{ kind, role }, next] = [change, changes.at(index + 1)];
    if (next?.kind === kind && next.role === role) continue;
    const [verb, whom] =
      kind === "addGrant" ? ["allow", [theRole(role), " to"]] : ["revoke", ["from ", theRole(role), " the right to"]];
    for (const right of permissionDeeds(permissionsOf(grants))) {
      deeds.push({ verb, subject: [whom, ` ${right.verb} `, right.subject], href: to.role(role) });
    }
    grants = [];
  }
  return deeds;
}

/** @param {Extract<Payload, { kind: "propose" }>["change"]} change @returns {Deed[]} */
export function memberDeeds({ remove, add, faults }) {
  return [
    ...(remove === null ? [] : [{ verb: "remove", subject: `member ${remove}` }]),
    ...(add ? [{ verb: "add", subject: `member ${add.name}`, detail: `peers: ${add.peer}, API: ${add.api}` }] : []),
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
        { verb: "recover", subject: ["the member with the vote key ", h("code", null, shortKey(payload.ready.vote))] },
      ];
    case "raiseRules":
      return [
        {
          verb: "raise",
          subject: `the rules${payload.application && ` of ${payload.application}`} to version ${payload.version}`,
        },
      ];
    case "upload":
      return [{ verb: "upload", subject: `${size(payload.part.length)} of a contract’s code` }];
    case "rotate":
      return [aboutKey("replace", "the sender’s key with", payload.key)];
  }
}
