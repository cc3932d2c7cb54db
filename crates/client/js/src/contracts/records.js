// The proven records of contracts.
import { decodeContractRecord } from "../format/contracts.js";
import { decodeName } from "../format/leaves.js";
import { leavesUnder } from "../format/page.js";
import { applicationKey } from "../format/roles.js";
import { readLists } from "../ledger/pages.js";
import { APPLICATIONS } from "../ledger/roles.js";
import { readLeaf } from "../ledger/values.js";

/** @import { Core } from "../ledger/core.js" */
/** @import { Freshness } from "../ledger/state.js" */

/** @param {Core} core @param {string} name @param {Freshness} freshness @param {AbortSignal} signal */
export async function provenRecord(core, name, freshness, signal) {
  const { leaf, ...place } = await readLeaf(core, applicationKey(name), freshness, signal);
  return { record: decodeContractRecord(leaf), ...place };
}

/** @param {Core} core @param {import("../ledger/pages.js").Level} level @param {AbortSignal} signal */
export function readContracts(core, level, signal) {
  return readLists(core, [leavesUnder(APPLICATIONS)], level, signal, ([added]) => ({
    contracts: added.flatMap(({ key, leaf }) => {
      const record = decodeContractRecord(leaf);
      return record ? [{ name: decodeName(key), ...record }] : [];
    }),
  }));
}
