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

const MAX_DETAILS_CHARS = 16_384;
const decode = /** @type {(name: string, bytes: Uint8Array) => any} */ (decodeMessage);

/**
 * Nodes of earlier releases send no details. Only this function knows their sentences.
 * @param {string} status
 * @param {string} text
 * @param {string | null} [details] The trailer `grpc-status-details-bin`.
 * @returns {Refusal}
 */
export function readRefusal(status, text, details) {
  const stated = details && details.length <= MAX_DETAILS_CHARS && errorInfo(details);
  if (stated) return stated;
  if (status === "OUT_OF_RANGE" || (status === "NOT_FOUND" && /has removed block [1-9]/.test(text))) {
    return {
      reason: "BLOCK_PRUNED",
      code: "Q0509",
      firstKept: figure(/it has the blocks from (\d+) on/.exec(text)?.[1]),
    };
  }
  if (status === "DATA_LOSS") return { reason: "BLOCK_DAMAGED", code: ON_ITS_WAY };
  if (status === "UNAUTHENTICATED") {
    const right = /roles lack the right to (.+)/.exec(text)?.[1];
    return { reason: right && "MISSING_RIGHT", code: "Q0304", right };
  }
  return status === "NOT_FOUND" ? { code: "Q0506" } : {};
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
