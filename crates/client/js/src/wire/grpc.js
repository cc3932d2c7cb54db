// What gRPC and gRPC-web have in common: frames, status codes, and the interface of a transport.
import { ClientError } from "../errors.js";
import { escaped } from "../format/bytes.js";
import { readRefusal } from "./details.js";

/**
 * How calls reach gateways.
 * @typedef {object} Transport
 * @property {(address: string) => Channel} open Checks an address. It does not connect before the first call.
 * @property {number} [maxWaitMs] The longest time for which a call may ask a gateway to wait.
 * @property {boolean} [hasCertificates] Whether the program has given it certificates, and so expects TLS.
 * @property {boolean} [streams] False if blocks must be polled, because no call may stay open.
 */
/**
 * @typedef {object} Channel
 * @property {string} address The address in its normal form.
 * @property {(call: Call) => AsyncIterable<Uint8Array>} call Yields the messages of the answer. Throws `NoAnswerError`.
 * @property {() => void} close
 * @property {() => string | undefined} [openingStep] While a connection is opening, the step that it is at.
 */
/**
 * @typedef {object} Call
 * @property {string} method
 * @property {Uint8Array} message
 * @property {Record<string, string>} headers
 * @property {AbortSignal} signal
 * @property {() => void} onProgress To be called when the request leaves, and when a piece of the answer arrives.
 */

export const SERVICE = "quorate.v1.Ledger";
// prettier-ignore
export const STATUSES = /** @type {const} */ ([
  "OK", "CANCELLED", "UNKNOWN", "INVALID_ARGUMENT", "DEADLINE_EXCEEDED", "NOT_FOUND", "ALREADY_EXISTS",
  "PERMISSION_DENIED", "RESOURCE_EXHAUSTED", "FAILED_PRECONDITION", "ABORTED", "OUT_OF_RANGE", "UNIMPLEMENTED",
  "INTERNAL", "UNAVAILABLE", "DATA_LOSS", "UNAUTHENTICATED",
]);
/** @typedef {(typeof STATUSES)[number]} StatusName */

/** The flag of gRPC-web's last frame, which holds the status. */
export const TRAILERS = 0x80;
const PREFIX_BYTES = 5;
const MAX_SHOWN_CHARS = 400;

/** One gateway did not answer a call, refused it, or sent bytes that cannot be decoded. */
export class NoAnswerError extends ClientError {
  name = "NoAnswerError";
  /** The gateway's address. */
  address = "";
  /** Whether a connection that used to work has broken, so that a new one may work. */
  isBroken = false;
  unproven = ["*"];

  /** @param {StatusName} status @param {string} why @param {string | null} [details] `grpc-status-details-bin`. */
  constructor(status, why, details) {
    const { code, reason = null, firstKept = null, right } = readRefusal(status, details);
    const text = right ? `the client's roles lack the right to ${right}` : why;
    super(printable(text), { code });
    /** The gateway's reason for programs, such as `BLOCK_PRUNED`. */
    this.reason = reason;
    /** The oldest block that the gateway says it has, if it lacks one. */
    this.firstKept = firstKept;
    /** The right that the gateway says the key lacks. */
    this.right = right ? printable(right) : null;
    /** The gRPC status. */
    this.status = status;
    /** The message without the address. */
    this.why = this.message;
  }

  /** Whether the error says no more than that the gateway cannot be reached. */
  get isSilence() {
    return this.status === "UNAVAILABLE" || this.status === "DEADLINE_EXCEEDED";
  }
}

/**
 * Shortens a gateway's text, and escapes what could steer a terminal.
 * @param {string} text
 */
export function printable(text) {
  return escaped(text.slice(0, MAX_SHOWN_CHARS));
}

/**
 * Throws unless the status of a call is OK.
 * @param {string | null | undefined} status
 * @param {string | null | undefined} message
 * @param {string | null} [details]
 */
export function checkStatus(status, message, details) {
  if (status === "0") return;
  if (!status) throw new NoAnswerError("UNAVAILABLE", "the answer was cut off");
  const name = STATUSES[Number(status) || 2] ?? "UNKNOWN";
  let why = message || name;
  try {
    why = decodeURIComponent(why);
  } catch {
    // gRPC asks clients to show a badly encoded message as it is.
  }
  if (name === "UNIMPLEMENTED") why = `it does not know this call: upgrade the node${why && ` (${why})`}`;
  throw new NoAnswerError(name, why, details);
}

/**
 * The error for an HTTP answer that is not gRPC.
 * @param {number} status
 */
export function httpError(status) {
  /** @type {Record<number, StatusName>} */
  const names = { 401: "UNAUTHENTICATED", 403: "PERMISSION_DENIED", 404: "UNIMPLEMENTED" };
  const name = names[status] ?? ([429, 502, 503, 504].includes(status) ? "UNAVAILABLE" : "UNKNOWN");
  const hint = status === 403 ? "; a node takes gRPC-web only from the origins in its api.origins" : "";
  const error = new NoAnswerError(name, `it answers with HTTP status ${status}, and not with gRPC${hint}`);
  // Whatever has answered is no node, so an upgrade would not help.
  return Object.assign(error, { reason: null });
}

/** @param {Uint8Array} message */
export function frame(message, flags = 0) {
  const framed = new Uint8Array(PREFIX_BYTES + message.length);
  framed[0] = flags;
  new DataView(framed.buffer).setUint32(1, message.length);
  framed.set(message, PREFIX_BYTES);
  return framed;
}

/**
 * Cuts the body of an answer into frames.
 * @param {AsyncIterable<Uint8Array>} chunks
 * @param {Pick<Call, "method" | "onProgress">} call
 * @returns {AsyncGenerator<{ flags: number, message: Uint8Array }>}
 */
export async function* frames(chunks, { method, onProgress }) {
  const limit = (method === "GetBlock" || method === "Subscribe" ? 32 : 4) * 2 ** 20;
  let [buffer, filled, wanted, flags] = [new Uint8Array(PREFIX_BYTES), 0, PREFIX_BYTES, -1];
  for await (let chunk of chunks) {
    onProgress();
    while (chunk.length > 0 || filled === wanted) {
      const part = chunk.subarray(0, wanted - filled);
      // The buffer grows with the bytes that arrive, and not with the length that the gateway announces.
      if (filled + part.length > buffer.length) buffer = grown(buffer, Math.min(wanted, 4 * (filled + part.length)));
      buffer.set(part, filled);
      [chunk, filled] = [chunk.subarray(part.length), filled + part.length];
      if (filled < wanted) break;
      if (flags >= 0) yield { flags, message: buffer };
      [flags, wanted] = flags >= 0 ? [-1, PREFIX_BYTES] : [buffer[0], new DataView(buffer.buffer).getUint32(1)];
      [buffer, filled] = [new Uint8Array(), 0];
      if (flags > 0 && flags !== TRAILERS) throw new NoAnswerError("INTERNAL", "its answer is not plain gRPC");
      if (wanted > limit) throw new NoAnswerError("RESOURCE_EXHAUSTED", `its answer has more than ${limit} bytes`);
    }
  }
  if (filled > 0 || flags >= 0) throw new NoAnswerError("UNAVAILABLE", "the answer was cut off");
}

/** @param {Uint8Array} buffer @param {number} length */
function grown(buffer, length) {
  const larger = new Uint8Array(length);
  larger.set(buffer);
  return larger;
}
