// The transport for Node.js: gRPC over `node:http2`, with one connection for each gateway.
import { connect, constants } from "node:http2";
import { createSecureContext } from "node:tls";
import { InputError } from "../errors.js";
import { warnOfIgnored } from "../format/ignored.js";
import { checkOptions } from "../format/options.js";
import { parseAddress } from "../wire/address.js";
import { NoAnswerError, SERVICE, checkStatus, frame, frames, httpError } from "../wire/grpc.js";
import { onAbort } from "../wire/waiting.js";

/** @import { Call, Channel, Transport } from "../wire/grpc.js" */
/**
 * How to reach https gateways. All files are PEM, and are given by their contents.
 * @typedef {object} Tls
 * @property {string | Uint8Array} [ca] The authorities to trust, in place of the public ones.
 * @property {string | Uint8Array} [cert] The client's certificate, for gateways that demand one.
 * @property {string | Uint8Array} [key] The key of that certificate.
 */

// While calls are open, a connection gets a ping after one tick without any byte, and counts as dead after a few more.
// Counting ticks, and not time, keeps a blocked event loop from condemning a healthy connection.
const [TICK_MS, DEAD_TICKS] = [750, 4];
const [STREAM_WINDOW, CONNECTION_WINDOW] = [2 ** 20, 2 ** 23];
// In megabytes. It must hold the requests of all transactions in flight.
const MAX_SESSION_MEMORY = 2_048;
/** @type {[RegExp, string][]} */
const REMEDIES = [
  [/SELF_SIGNED|UNABLE_TO_(GET|VERIFY)/, "set tls.ca to the authority that issued the gateway's certificate"],
  [/ALTNAME/, "use an address that the gateway's certificate names"],
  [/CERTIFICATE_REQUIRED/, "the gateway demands a client certificate: set tls.cert and tls.key"],
  [/ALERT_(UNKNOWN_CA|BAD_CERT|CERTIFICATE|DECRYPT)/, "the gateway does not accept the certificate in tls.cert"],
  [/WRONG_VERSION|PACKET_LENGTH/, "the gateway does not use TLS: use http://"],
];

/**
 * @param {{ tls?: Tls | (() => Tls) }} [options] A function is called for each new connection, so it can supply
 *   renewed certificates.
 * @returns {Transport}
 */
export function grpc(options = {}) {
  warnOfIgnored("grpc", options, ["tls"]);
  const { tls = {} } = options;
  const context = () => secureContext(typeof tls === "function" ? tls() : tls);
  const fixed = context();
  return { open: (address) => channel(parseAddress(address), typeof tls === "function" ? context : () => fixed) };
}

/** @param {Tls} tls */
function secureContext(tls) {
  checkOptions(tls, ["ca", "cert", "key"], "tls");
  /** @type {Record<string, Buffer>} */
  const files = {};
  for (const [name, pem] of Object.entries(tls)) {
    if (pem === undefined) continue;
    files[name] = Buffer.from(pem);
    if (!files[name].includes("-----BEGIN ")) throw new InputError(`tls.${name} must be the contents of a PEM file`);
  }
  if (!files.cert !== !files.key) throw new InputError("tls.cert and tls.key must be given together");
  try {
    return Object.keys(files).length > 0 ? createSecureContext(files) : undefined;
  } catch (error) {
    throw new InputError(`the files in tls cannot be used: ${/** @type {Error} */ (error).message}`);
  }
}

/** @param {string} address @param {() => import("node:tls").SecureContext | undefined} context @returns {Channel} */
function channel(address, context) {
  if (new URL(address).pathname !== "/")
    throw new InputError(`the endpoint ${address} has a path, which needs grpcWeb`);
  /** @type {Connection | undefined} */
  let connection;
  return {
    address,
    call(call) {
      if (!connection?.isUsable) connection = new Connection(address, context());
      return connection.call(call);
    },
    close: () => connection?.close(),
  };
}

/**
 * Runs `ending`, which resets a stream or destroys a session, once the current read is over. Node.js runs promise
 * callbacks while its HTTP/2 library is still parsing, and frees memory that the parser uses if they end a stream.
 * @param {() => unknown} ending
 */
const afterRead = (ending) => void setImmediate(ending);

class Connection {
  #session;
  #isClosed = false;
  #calls = 0;
  #quietTicks = 0;
  /** Whether nothing has arrived since the last call began. */
  #isOwed = false;
  #hasAnswered = false;
  /** Whether a server has accepted a plain connection, but has not spoken HTTP/2. */
  #mayLackTls = false;
  /** @type {ReturnType<typeof setInterval> | undefined} */
  #ticker;
  /** @type {unknown} */
  #error;

  /** @param {string} address @param {import("node:tls").SecureContext | undefined} secureContext */
  constructor(address, secureContext) {
    const settings = { enablePush: false, initialWindowSize: STREAM_WINDOW };
    const session = connect(address, { secureContext, settings, maxSessionMemory: MAX_SESSION_MEMORY });
    session.on("error", (error) => (this.#error ??= error));
    session.on("connect", () => {
      this.#mayLackTls = address.startsWith("http:");
      if (!session.destroyed) session.setLocalWindowSize(CONNECTION_WINDOW);
    });
    session.on("remoteSettings", () => ([this.#quietTicks, this.#mayLackTls] = [0, false]));
    this.#session = session;
  }

  get isUsable() {
    return !this.#isClosed && !this.#session.closed && !this.#session.destroyed;
  }

  close() {
    this.#stopTicks();
    this.#isClosed = true;
    afterRead(() => this.#session.destroy());
  }

  /** @param {Call} call */
  async *call(call) {
    this.#begin();
    try {
      yield* this.#exchange(call);
    } catch (error) {
      if (Object(error).code === "ERR_HTTP2_OUT_OF_STREAMS") {
        this.#isClosed = true;
        afterRead(() => this.#session.close());
      }
      // A call that has timed out while a ping is overdue is worth repeating on a new connection.
      if (call.signal.reason instanceof NoAnswerError && this.#quietTicks >= 2) this.#abandon();
      if (error instanceof NoAnswerError && ((this.isUsable && !this.#mayLackTls) || !error.isSilence)) throw error;
      const why = explain(this.#error ?? error) + (this.#mayLackTls ? "; if the gateway uses TLS, use https://" : "");
      throw Object.assign(new NoAnswerError("UNAVAILABLE", why), { isBroken: this.#hasAnswered });
    } finally {
      this.#end();
    }
  }

  /** @param {Call} call */
  async *#exchange({ method, message, headers, signal, onProgress }) {
    signal.throwIfAborted();
    const own = {
      ":method": "POST",
      ":path": `/${SERVICE}/${method}`,
      "content-type": "application/grpc",
      te: "trailers",
    };
    const stream = this.#session.request({ ...headers, ...own });
    const cancel = () =>
      stream.destroyed || afterRead(() => (stream.close(constants.NGHTTP2_CANCEL), stream.destroy()));
    const undo = onAbort(signal, cancel);
    const hear = () => (this.#hear(), (this.#hasAnswered = true), onProgress());
    /** @type {Record<string, any>} */
    const said = {};
    /** @type {Error | undefined} */
    let notGrpc;
    stream.on("error", () => {});
    stream.on("trailers", (trailers) => Object.assign(said, trailers));
    stream.on("response", (response) => {
      hear();
      Object.assign(said, response);
      const isGrpc = response[":status"] === 200 && response["content-type"]?.startsWith("application/grpc");
      if (!isGrpc && !said["grpc-status"]) {
        notGrpc = httpError(response[":status"] ?? 0);
        cancel();
      }
    });
    try {
      stream.end(frame(message));
      onProgress();
      for await (const found of frames(stream.iterator({ destroyOnReturn: false }), { method, onProgress: hear })) {
        if (notGrpc || signal.aborted) break;
        yield found.message;
      }
      if (notGrpc) throw notGrpc;
      signal.throwIfAborted();
      checkStatus(said["grpc-status"], said["grpc-message"], said["grpc-status-details-bin"]);
    } catch (error) {
      throw notGrpc ?? error;
    } finally {
      undo();
      cancel();
    }
  }

  // Only open calls keep the process alive.
  #begin() {
    if (this.#calls++ === 0) this.#session.ref();
    this.#isOwed = true;
    this.#ticker ??= setInterval(() => this.#tick(), TICK_MS).unref();
  }

  #end() {
    if (--this.#calls > 0) return;
    // An attempt to connect would keep the process alive in spite of `unref`.
    if (this.#session.connecting) this.close();
    else this.#session.unref();
  }

  #tick() {
    const session = this.#session;
    // The ticks outlast calls that end early. Otherwise a series of short calls would never expose a dead connection.
    if (session.destroyed || (this.#calls === 0 && !this.#isOwed)) this.#stopTicks();
    else if (++this.#quietTicks >= DEAD_TICKS) this.#abandon();
    else if (!session.connecting) session.ping((error) => error || this.#hear());
  }

  #hear() {
    [this.#quietTicks, this.#isOwed] = [0, false];
  }

  #stopTicks() {
    clearInterval(this.#ticker);
    this.#ticker = undefined;
  }

  #abandon() {
    [this.#error, this.#mayLackTls] = [this.#error ?? new Error("it is silent"), false];
    this.close();
  }
}

/**
 * The cause of a failed connection, and its remedy if it is a mistake with TLS.
 * @param {any} error
 */
function explain(error) {
  const { code = "", reason, message } = error.cause ?? error;
  const remedy = REMEDIES.find(([codes]) => codes.test(code))?.[1];
  return `${reason ?? (message || code)}${remedy ? `; ${remedy}` : ""}`;
}
