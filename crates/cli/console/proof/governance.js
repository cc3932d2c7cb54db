// Changes of members, clients, operators and rules, in words.

import { name } from "../ui/data.js";
import { h } from "../ui/dom.js";
import { to } from "../ui/routes.js";
import { count, duration, shortHash, shortKey } from "../ui/words.js";

/** @typedef {import("./operations.js").Deed} Deed */
/** @typedef {ReturnType<typeof import("../sdk/index.js").decodeMembersPayload>} Payload */

/** @param {string} verb @param {string} what @param {Uint8Array} key @returns {Deed} */
const aboutKey = (verb, what, key) => ({
  verb,
  subject: [what, " ", h("code", null, shortKey(key))],
  href: to.client(key),
});

/** @param {Extract<Payload, { kind: "proposeAccess" }>["changes"][number]} change @returns {Deed} */
export function accessDeed(change) {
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
  }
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
      return payload.changes.map(accessDeed).map(proposed);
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
    case "rotate":
      return [aboutKey("replace", "the sender’s key with", payload.key)];
  }
}
