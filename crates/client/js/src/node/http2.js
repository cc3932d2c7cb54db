// The transport for Node.js: gRPC over `node:http2`, with one connection for each gateway.
import { connect, constants } from "node:http2";
import { isIP } from "node:net";
import { createSecureContext } from "node:tls";
import { InputError } from "../errors.js";
import { checkOptions } from "../format/options.js";
import { parseAddress } from "../wire/address.js";
import { NoAnswerError, SERVICE, checkStatus, frame, frames, httpError } from "../wire/grpc.js";
import { onAbort } from "../wire/waiting.js";
import { lookupUntil } from "./lookup.js";
import { REVOKED, revocationCheck } from "./revocation.js";

/** @import { Call, Transport } from "../wire/grpc.js" */
/**
 * How to reach https gateways. All files are PEM, and are given by their contents. With any of them, `HOST:PORT` means
 * `https://`.
 * @typedef {object} Tls
 * @property {string | Uint8Array} [ca] The authorities to trust, in place of the public ones, and their revocation
 *   lists.
 * @property {string | Uint8Array} [cert] The client's certificate, for gateways that demand one.
 * @property {string | Uint8Array} [key] The key of that certificate.
 */
/** @typedef {Pick<import("node:tls").ConnectionOptions, "secureContext" | "checkServerIdentity">} Security */

// While calls are open, a connection gets a ping after one tick without any byte, and counts as dead after a few more.
// Counting ticks, and not time, keeps a blocked event loop from condemning a healthy connection.
const [TICK_MS, DEAD_TICKS] = [750, 4];
const [LOOKUP, TCP] = ["the name lookup (DNS)", "the TCP handshake"];
// How long the rivals of an opening connection may take, in turn. Few are long, so a dead gateway ties up few sockets.
const RIVAL_LIMITS_MS = [30_000, 6_000, 6_000, 6_000];
// The longest time for which a TCP handshake outlasts the last call. It bridges the pauses between retries.
const MAX_LINGER_MS = 500;
const [STREAM_WINDOW, CONNECTION_WINDOW] = [2 ** 20, 2 ** 23];
// In megabytes. It must hold the requests of all transactions in flight.
const MAX_SESSION_MEMORY = 2_048;
/** @type {[RegExp, string][]} */
const REMEDIES = [
  [/SELF_SIGNED|UNABLE_TO_(GET|VERIFY)/, "set tls.ca to the authority that issued the gateway's certificate"],
  [new RegExp(REVOKED), "its operator must replace the certificate"],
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
  checkOptions(options, ["tls"], "grpc");
  const { tls = {} } = options;
  const context = () => security(typeof tls === "function" ? tls() : tls);
  const fixed = context();
  const [current, activity] = [typeof tls === "function" ? context : () => fixed, new Activity()];
  const hasCertificates = fixed.secureContext !== undefined;
  return {
    hasCertificates,
    open(given) {
      const link = new Link(parseAddress(given, hasCertificates ? "https" : "http"), current, activity);
      // Programs wrap a channel by copying its properties.
      return {
        address: link.address,
        call: (call) => link.call(call),
        openingStep: () => link.openingStep(),
        close: () => link.close(),
      };
    },
  };
}

/** @param {Tls} tls @returns {Security} */
function security(tls) {
  checkOptions(tls, ["ca", "cert", "key"], "tls");
  /** @type {Record<string, Buffer>} */
  const files = {};
  for (const [name, pem] of Object.entries(tls)) {
    if (pem === undefined) continue;
    files[name] = Buffer.from(pem);
    if (!files[name].includes("-----BEGIN ")) throw new InputError(`tls.${name} must be the contents of a PEM file`);
  }
  if (!files.cert !== !files.key) throw new InputError("tls.cert and tls.key must be given together");
  if (Object.keys(files).length === 0) return {};
  try {
    const checkServerIdentity = files.ca && revocationCheck(files.ca);
    return { secureContext: createSecureContext(files), ...(checkServerIdentity && { checkServerIdentity }) };
  } catch (error) {
    throw new InputError(`the files in tls cannot be used: ${/** @type {Error} */ (error).message}`);
  }
}

/**
 * The way to one gateway. A connection that is slow to open outlives the calls that give up on it. Since it may never
 * open, it gets rivals, and the first that opens takes its place.
 */
class Link {
  /** @type {Connection | undefined} */
  #connection;
  /** @type {Set<Connection>} */
  #rivals = new Set();
  #rivalCount = 0;
  #context;
  #activity;

  /** @param {string} address @param {() => Security} context @param {Activity} activity */
  constructor(address, context, activity) {
    if (new URL(address).pathname !== "/")
      throw new InputError(`the endpoint ${address} has a path, which needs grpcWeb`);
    this.address = address;
    this.#context = context;
    this.#activity = activity;
  }

  /** @param {Call} call */
  async *call(call) {
    this.#activity.begin();
    try {
      for (;;) {
        const connection = this.#usable();
        try {
          return yield* connection.call(call);
        } catch (error) {
          if (call.signal.aborted) throw error;
          if (connection.wasHasty && connection === this.#connection) this.#connection = this.#connect(true);
          if (!connection.isReplaced && !connection.wasHasty) throw error;
        }
      }
    } finally {
      this.#activity.end();
    }
  }

  openingStep() {
    return this.#connection?.isUsable ? this.#connection.step : undefined;
  }

  close() {
    for (const connection of [this.#connection, ...this.#rivals]) connection?.close();
    this.#rivals.clear();
  }

  #usable() {
    if (this.#connection?.isUsable) return this.#connection;
    this.#connection = [...this.#rivals].find((one) => one.isUsable) ?? this.#connect(false);
    this.#rivals.delete(this.#connection);
    return this.#connection;
  }

  /** @param {boolean} isPatient */
  #connect(isPatient) {
    const hooks = { onOpen: () => this.#choose(connection), onStall: () => this.#addRival() };
    /** @type {Connection} */
    const connection = new Connection(this.address, this.#context(), this.#activity, { isPatient, ...hooks });
    return connection;
  }

  #addRival() {
    const limitMs = RIVAL_LIMITS_MS[this.#rivalCount++ % RIVAL_LIMITS_MS.length];
    try {
      const rival = this.#connect(limitMs === RIVAL_LIMITS_MS[0]);
      this.#rivals.add(rival);
      setTimeout(() => this.#rivals.delete(rival) && rival.close(), limitMs).unref();
    } catch (error) {
      // The program's function for `tls` has failed, which only a call can report.
      this.#connection?.fail(error);
    }
  }

  /** @param {Connection} opened */
  #choose(opened) {
    for (const other of [this.#connection, ...this.#rivals]) if (other !== opened) other?.replace();
    this.#rivals.clear();
    [this.#connection, this.#rivalCount] = [opened, 0];
  }
}

/** Counts the open calls of a transport. Only they may keep the process alive. */
class Activity {
  calls = 0;
  /** @type {Set<() => void>} Called whenever the last call ends. */
  onIdle = new Set();

  begin() {
    this.calls++;
  }

  end() {
    if (--this.calls === 0) for (const listener of this.onIdle) listener();
  }
}

/**
 * Runs `ending`, which resets a stream or destroys a session, once the current read is over. Node.js runs promise
 * callbacks while its HTTP/2 library is still parsing, and frees memory that the parser uses if they end a stream.
 * @param {() => unknown} ending
 */
const afterRead = (ending) => void setImmediate(ending);

class Connection {
  /** @type {string | undefined} The step of opening that it is at. It is open once the server has sent its settings. */
  step;
  /** Whether another connection has opened first. */
  isReplaced = false;
  #session;
  #activity;
  #isPatient;
  #onStall;
  #opening = new AbortController();
  #begun = performance.now();
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #linger;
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

  /**
   * @param {string} address @param {Security} security @param {Activity} activity
   * @param {{ isPatient: boolean, onOpen: () => void, onStall: () => void }} options Unless `isPatient`, Node.js gives
   *   each address of a name but the last only a fraction of a second.
   */
  constructor(address, security, activity, { isPatient, onOpen, onStall }) {
    const settings = { enablePush: false, initialWindowSize: STREAM_WINDOW };
    const patience = isPatient ? { autoSelectFamilyAttemptTimeout: RIVAL_LIMITS_MS[0] } : {};
    const { signal } = this.#opening;
    const options = {
      ...security,
      settings,
      maxSessionMemory: MAX_SESSION_MEMORY,
      signal,
      lookup: lookupUntil(signal),
    };
    const session = connect(address, { ...options, ...patience });
    session.on("error", (error) => (this.#error ??= error));
    session.on("connect", () => {
      this.#mayLackTls = address.startsWith("http:");
      if (!session.destroyed) session.setLocalWindowSize(CONNECTION_WINDOW);
    });
    session.on("remoteSettings", () => {
      [this.#quietTicks, this.#mayLackTls] = [0, false];
      if (!this.step || !this.isUsable) return;
      this.#enter(undefined);
      onOpen();
    });
    session.on("close", () => activity.onIdle.delete(this.#letGo));
    session.socket.once("lookup", () => {
      // A slow lookup must not count against the handshakes, since a rival would repeat it.
      this.#quietTicks = 0;
      this.#enter(TCP);
    });
    session.socket.once("connect", () =>
      this.#enter(`the ${address.startsWith("https:") ? "TLS" : "HTTP/2"} handshake`),
    );
    this.#session = session;
    this.#activity = activity;
    this.#isPatient = isPatient;
    this.#onStall = onStall;
    this.#enter(isIP(new URL(address).hostname.replace(/^\[|]$/g, "")) ? TCP : LOOKUP);
  }

  /** Whether it has failed after Node.js gave up early on one of the name's addresses. */
  get wasHasty() {
    const { errors = [] } = /** @type {{ errors?: { code: string }[] }} */ (Object(this.#error));
    return !this.#isPatient && errors.some(({ code }) => code === "ETIMEDOUT");
  }

  get isUsable() {
    return !this.#isClosed && !this.#session.closed && !this.#session.destroyed;
  }

  close() {
    this.#stopTicks();
    this.#isClosed = true;
    clearTimeout(this.#linger);
    afterRead(() => {
      // The session alone would let a handshake go on, and with it the process.
      if (this.#session.connecting) this.#opening.abort();
      this.#session.destroy();
    });
  }

  replace() {
    this.isReplaced = this.isUsable;
    this.close();
  }

  /** @param {unknown} error */
  fail(error) {
    [this.#error, this.#mayLackTls] = [this.#error ?? error, false];
    this.close();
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
      if (call.signal.reason instanceof NoAnswerError && this.#quietTicks >= 2 && !this.step) this.#abandon();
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
    if (--this.#calls === 0) this.#session.unref();
  }

  /** @param {string | undefined} step */
  #enter(step) {
    this.step = step;
    clearTimeout(this.#linger);
    if (this.#calls === 0) this.#session.unref();
    if (step !== TCP || !this.isUsable) return void this.#activity.onIdle.delete(this.#letGo);
    this.#activity.onIdle.add(this.#letGo);
    if (this.#activity.calls === 0) this.#letGo();
  }

  // A TCP handshake keeps the process alive in spite of `unref`, so it must end soon after the last call.
  #letGo = () => {
    const lingerMs = Math.min((performance.now() - this.#begun) / 4, MAX_LINGER_MS);
    clearTimeout(this.#linger);
    this.#linger = setTimeout(() => this.#activity.calls > 0 || this.close(), lingerMs).unref();
  };

  #tick() {
    const session = this.#session;
    // The ticks outlast calls that end early. Otherwise a series of short calls would never expose a dead connection.
    if (session.destroyed || (this.#calls === 0 && !this.#isOwed)) this.#stopTicks();
    else if (++this.#quietTicks >= DEAD_TICKS) return this.step ? this.#stall() : this.#abandon();
    else if (!this.step) session.ping((error) => error || this.#hear());
  }

  #stall() {
    this.#hear();
    // A rival would only wait for the same lookup.
    if (this.step !== LOOKUP) this.#onStall();
  }

  #hear() {
    [this.#quietTicks, this.#isOwed] = [0, false];
  }

  #stopTicks() {
    clearInterval(this.#ticker);
    this.#ticker = undefined;
  }

  #abandon() {
    this.fail(new Error("it is silent"));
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
