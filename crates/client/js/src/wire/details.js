// Why a gateway has refused a call, from the `google.rpc.ErrorInfo` in the details of its status.
import { ON_ITS_WAY, isCode } from "../errors.js";
import { decodeMessage } from "./protobuf.js";

/**
 * All of it is the gateway's word.
 * @typedef {object} Refusal
 * @property {string} [reason] Such as `BLOCK_PRUNED`: see docs/reference/formats.md.
 * @property {string} [code]
 * @property {bigint} [firstKept] The oldest block that the gateway has.
 * @property {string} [right] What the key's roles lack.
 */

/**
 * What a status without details means, as a load balancer may send it.
 * @type {Record<string, Refusal>}
 */
const BARE = {
  OUT_OF_RANGE: { reason: "BLOCK_PRUNED", code: "Q0509" },
  DATA_LOSS: { reason: "BLOCK_DAMAGED", code: ON_ITS_WAY },
  UNAUTHENTICATED: { code: "Q0304" },
  NOT_FOUND: { code: "Q0506" },
  UNIMPLEMENTED: { reason: "UNSUPPORTED" },
};
const MAX_DETAILS_CHARS = 16_384;
const decode = /** @type {(name: string, bytes: Uint8Array) => any} */ (decodeMessage);

/**
 * @param {string} status
 * @param {string | null} [details] The trailer `grpc-status-details-bin`.
 * @returns {Refusal}
 */
export function readRefusal(status, details) {
  return (details && details.length <= MAX_DETAILS_CHARS && errorInfo(details)) || (BARE[status] ?? {});
}

const figure = (text = "") => (/^\d{1,20}$/.test(text) ? BigInt(text) : undefined);

/**
 * Null if the details are malformed, or not a node's.
 * @param {string} base64
 * @returns {Refusal | null}
 */
function errorInfo(base64) {
  try {
    const bytes = Uint8Array.from(atob(base64), (letter) => letter.charCodeAt(0));
    for (const { typeUrl, value } of decode("google.rpc.Status", bytes).details) {
      if (!typeUrl.endsWith("/google.rpc.ErrorInfo")) continue;
      const { reason, domain, metadata } = decode("google.rpc.ErrorInfo", value);
      if (domain !== "quorate" || !/^[A-Z\d_]{1,63}$/.test(reason)) continue;
      const { code, first_kept, right } = Object.fromEntries(metadata.map(Object.values));
      return { reason, code: isCode(code) ? code : undefined, firstKept: figure(first_kept), right };
    }
    return null;
  } catch {
    return null;
  }
}
