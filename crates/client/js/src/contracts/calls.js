// The calls of one contract.
import { CALLS, FAILED_CALLS } from "../format/changes.js";
import { appKey } from "../format/leaves.js";
import { watch } from "../streams/stream.js";
import { decodeJson } from "./payloads.js";

/** @import { Core } from "../ledger/core.js" */
/**
 * A call that the ledger has executed. All fields are proven.
 * @typedef {object} Call
 * @property {"committed" | "failed"} kind
 * @property {bigint} height
 * @property {number} index The call's position in its block.
 * @property {bigint} timeMs
 * @property {Uint8Array} txid
 * @property {Uint8Array} sender The key that signed it.
 * @property {Uint8Array} payload
 * @property {Uint8Array} output For a failed call, the text of the failure.
 * @property {any} value The output as JSON, or `undefined` if it is no JSON.
 */

/**
 * @param {Core} core @param {string} name @param {import("../streams/stream.js").WatchOptions & { failed?: boolean }} options
 * @returns {import("../streams/stream.js").Stream<Call>}
 */
export function watchCalls(core, name, options) {
  const selector = {
    kinds: CALLS | (options.failed ? FAILED_CALLS : 0),
    isExact: true,
    key: appKey(name, new Uint8Array()),
  };
  return watch(core, selector, options, (row) => {
    if (!("payload" in row)) return [];
    const { how: kind, height, index, timeMs, txid, sender, payload, output } = row;
    return [{ kind, height, index, timeMs, txid, sender, payload, output, value: decodeJson(output) }];
  });
}
