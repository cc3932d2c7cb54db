// Which approvals of a proposal count (A4).
import { hex } from "./bytes.js";

/**
 * The keys among `approvals` that count: the first of each person, and none that is not an operator's now.
 * @param {readonly Uint8Array[]} approvals
 * @param {readonly { key: Uint8Array, person: Uint8Array }[]} operators the current keys, each with its owner
 * @returns {Uint8Array[]}
 */
export function countedApprovals(approvals, operators) {
  const owners = new Map(operators.map(({ key, person }) => [hex(key), hex(person)]));
  const waiting = new Set(owners.values());
  return approvals.filter((key) => waiting.delete(owners.get(hex(key)) ?? ""));
}
