// The transport for browsers: gRPC-web through `fetch`.
import { InputError } from "../errors.js";
import { checkOptions } from "../format/options.js";
import { parseAddress } from "./address.js";
import { NoAnswerError, SERVICE, TRAILERS, checkStatus, frame, frames, httpError } from "./grpc.js";
import { Turns } from "./waiting.js";

/** @import { Call, Transport } from "./grpc.js" */
/**
 * @typedef {object} GrpcWebOptions
 * @property {Record<string, string>} [headers] Further headers for every call.
 * @property {number} [maxCalls] How many calls may be open at a time, to all gateways together. Others wait.
 * @property {number} [maxCallsEach] The same for one gateway. Below `maxCalls`, no gateway can hold up the others.
 * @property {number} [maxWaitMs] The longest time for which a call may ask a gateway to wait.
 * @property {boolean} [streams] With `false`, the client polls for blocks and holds no lasting stream. That is the
 *   default if only one call may be open, since `blocks` asks for the expiries in a second one.
 */

const CONTENT_TYPE = "application/grpc-web+proto";
const STATUS_FIELDS = ["grpc-status", "grpc-message", "grpc-status-details-bin"];

/**
 * A transport for endpoints that are URLs, or paths on the page's own origin. A node accepts its calls from the
 * origins in `api.origins`.
 * @param {GrpcWebOptions} [options]
 * @returns {Transport}
 */
export function grpcWeb(options = {}) {
  checkOptions(options, ["headers", "maxCalls", "maxCallsEach", "maxWaitMs", "streams"], "grpcWeb");
  const { headers = {}, maxCalls = Infinity, maxCallsEach = Infinity, maxWaitMs = Infinity } = options;
  const { streams = Math.min(maxCalls, maxCallsEach) > 1 } = options;
  if (!(maxCalls >= 1 && maxWaitMs >= 0)) throw new InputError("maxCalls must be 1 or more, and maxWaitMs 0 or more");
  if (!(maxCallsEach >= 1)) throw new InputError("maxCallsEach must be 1 or more");
  const turns = new Turns(maxCalls);
  /** @param {string} address @param {Turns} own @param {Call} call */
  async function* inOwnTurn(address, own, call) {
    await own.enter(call.signal);
    try {
      yield* inTurn(address, call);
    } finally {
      own.leave();
    }
  }
  /** @param {string} address @param {Call} call */
  async function* inTurn(address, call) {
    await turns.enter(call.signal);
    try {
      yield* post(address, { ...call, headers: { ...headers, ...call.headers } });
    } catch (error) {
      if (error instanceof NoAnswerError) throw error;
      throw new NoAnswerError("UNAVAILABLE", `it cannot be reached, or does not accept this origin: ${error}`);
    } finally {
      turns.leave();
    }
  }
  return {
    maxWaitMs,
    streams,
    open(given) {
      const address = /^\/(?![/\\])/.test(given) ? given.replace(/\/+$/, "") : parseAddress(given);
      const own = new Turns(maxCallsEach);
      // `fetch` does not tell how far a connection is, so it counts as opening until the first answer.
      let [calls, hasAnswered] = [0, false];
      return {
        address,
        async *call(call) {
          let steps = 0;
          calls++;
          try {
            yield* inOwnTurn(address, own, {
              ...call,
              onProgress: () => ((hasAnswered ||= ++steps > 1), call.onProgress()),
            });
          } finally {
            calls--;
          }
        },
        openingStep: () => (calls > 0 && !hasAnswered ? "the attempt to connect" : undefined),
        close() {},
      };
    },
  };
}

/** @param {string} address @param {Call} call */
async function* post(address, call) {
  call.onProgress();
  const response = await fetch(`${address}/${SERVICE}/${call.method}`, {
    method: "POST",
    headers: { ...call.headers, "content-type": CONTENT_TYPE, "x-grpc-web": "1" },
    body: frame(call.message),
    signal: call.signal,
    credentials: "omit",
    redirect: "error",
    referrerPolicy: "no-referrer",
  });
  call.onProgress();
  let [status, message, details] = STATUS_FIELDS.map((name) => response.headers.get(name));
  const isGrpc = response.ok && response.headers.get("content-type")?.startsWith("application/grpc");
  if (!isGrpc) {
    if (status) checkStatus(status, message, details);
    throw httpError(response.status);
  }
  let hasTrailers = false;
  for await (const found of frames(chunksOf(response), call)) {
    if (hasTrailers) throw new NoAnswerError("INTERNAL", "its answer continues after the status");
    hasTrailers = found.flags === TRAILERS;
    if (hasTrailers) [status, message, details] = trailers(found.message);
    else yield found.message;
  }
  checkStatus(status, message, details);
}

/**
 * Safari cannot iterate over a stream.
 * @param {Response} response
 */
async function* chunksOf(response) {
  const reader = response.body?.getReader();
  for (let next; (next = await reader?.read()) && !next.done;) yield next.value;
}

/** @param {Uint8Array} bytes */
function trailers(bytes) {
  const text = new TextDecoder().decode(bytes);
  return STATUS_FIELDS.map((name) => new RegExp(`^${name}:(.*)`, "im").exec(text)?.[1].trim() ?? null);
}
