// The proven records of contracts.
import { decodeContractRecord } from "../format/contracts.js";
import { applicationKey } from "../format/roles.js";
import { addedApplications } from "../ledger/roles.js";
import { readLeaf } from "../ledger/values.js";

/** @import { Core } from "../ledger/core.js" */
/** @import { Freshness } from "../ledger/state.js" */

/** @param {Core} core @param {string} name @param {Freshness} freshness @param {AbortSignal} signal */
export async function provenRecord(core, name, freshness, signal) {
  const { leaf, ...place } = await readLeaf(core, applicationKey(name), freshness, signal);
  return { record: decodeContractRecord(leaf), ...place };
}

/** @param {Core} core @param {Freshness} freshness @param {AbortSignal} signal */
export async function provenContracts(core, freshness, signal) {
  const { added, ...place } = await addedApplications(core, freshness, signal);
  const contracts = added.flatMap(({ name, leaf }) => {
    const record = decodeContractRecord(leaf);
    return record ? [{ name, ...record }] : [];
  });
  return { contracts, ...place };
}
