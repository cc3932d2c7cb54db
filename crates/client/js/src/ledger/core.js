// What all calls of a client share: the gateways, the trust root, the clock, and the rules for asking.
import { ClientError, FALSE_ANSWER, InputError, ProofError } from "../errors.js";
import { Handover } from "../format/header.js";
import { withJson } from "../json-form.js";
import { Scope, onProgress } from "../wire/waiting.js";
import { Choice } from "./choice.js";
import { Clock } from "./clock.js";
import { summary } from "./failures.js";
import { Gateway } from "./gateway.js";
import { TimeUp, firstValid } from "./hedging.js";
import { ReadIndex } from "./marks.js";
import { hasTooFew, prolongation, stalls } from "./patience.js";

/** @import { Header } from "../format/header.js" */
/** @import { Trust } from "../proof/trust.js" */
/** @import { Transport } from "../wire/grpc.js" */
/** @import { Access } from "./access.js" */
/** @import { Answer, Method, Request } from "./gateway.js" */
/** @import { Hedging } from "./hedging.js" */
/**
 * @typedef {object} CallOptions
 * @property {AbortSignal} [signal]
 * @property {number} [timeoutMs] By default the client's. It may be `Infinity`.
 */
/**
 * An answer that is provably false.
 * @typedef {object} FalseAnswer
 * @property {{ index: number, address: string }} gateway
 * @property {Method} method
 * @property {string} check The check that it failed, as a sentence.
 * @property {unknown} answer The decoded message.
 */
/**
 * @typedef {object} Parts
 * @property {Transport} transport
 * @property {Access} access
 * @property {Gateway[]} gateways
 * @property {number} timeoutMs
 * @property {(found: FalseAnswer) => void} [onFalseAnswer]
 */

const MAX_BRIEF_MS = 30_000;

/** @param {unknown} ms @param {string} what */
export function asDuration(ms, what) {
  if (typeof ms === "number" && ms >= 0) return ms;
  throw new InputError(`${what} must be a number of milliseconds, 0 or more, not ${String(ms)}`);
}

/**
 * Returns the gateway at `address`, which it adds unless it is known.
 * @param {Pick<Parts, "gateways" | "transport" | "access">} parts
 * @param {string} address
 */
export function addGateway({ gateways, transport, access }, address) {
  const channel = transport.open(address);
  const known = gateways.find((one) => one.address === channel.address);
  if (!known) gateways.push(new Gateway(gateways.length, channel, access, transport.maxWaitMs ?? Infinity));
  return known ?? gateways[gateways.length - 1];
}

/** Records a false answer, and returns an error that names the gateway. */
export function blame(
  /** @type {Pick<Parts, "onFalseAnswer">} */ { onFalseAnswer },
  /** @type {Gateway} */ gateway,
  /** @type {Method} */ method,
  /** @type {unknown} */ answer,
  /** @type {ProofError} */ cause,
) {
  const { index, address } = gateway;
  gateway.falseAnswers++;
  // An error of the listener is reported as uncaught, and does not disturb the call.
  queueMicrotask(() =>
    onFalseAnswer?.(withJson({ gateway: { index, address }, method, check: cause.message, answer })),
  );
  return new ProofError(`${address}: ${cause.message}`, cause.step, { cause, code: FALSE_ANSWER });
}

export class Core {
  /** The highest block that this client has verified. */
  height = 0n;
  /** The smoothed time from a transaction's first attempt to its outcome. */
  usualMs = 0;
  /** How many transactions wait for their outcome. */
  inFlight = 0;
  /** @type {Choice<Gateway>} */
  choice = new Choice();
  clock = new Clock(this);
  readIndex = new ReadIndex(this);
  /** @type {import("./following.js").Following | undefined} */
  following;
  #lifetime = new Scope();
  /** Aborted when the client is closed. */
  closed = this.#lifetime.signal;

  /** @param {Trust} trust @param {Parts} parts */
  constructor(trust, parts) {
    this.trust = trust;
    this.transport = parts.transport;
    this.access = parts.access;
    /** All gateways that the client has had, by index. */
    this.listed = parts.gateways;
    /** Those for reads and writes. */
    this.gateways = [...parts.gateways];
    /** Those to ask for marks and signed answers. */
    this.signers = this.gateways;
    this.timeoutMs = parts.timeoutMs;
    this.onFalseAnswer = parts.onFalseAnswer;
    for (const gateway of this.listed) gateway.known = this;
    this.access.now = () => this.clock.synchronized().then(() => this.clock.now(), Date.now);
  }

  get faults() {
    return this.trust.members.faults;
  }

  close() {
    this.#lifetime.abort(new ClientError("the client was closed"));
    for (const gateway of this.listed) gateway.close();
    this.following?.close();
  }

  /** @param {string} address */
  addGateway(address) {
    const gateway = addGateway({ transport: this.transport, access: this.access, gateways: this.listed }, address);
    gateway.known = this;
    if (this.following) this.following.give(gateway);
    else this.gateways = this.signers = [...this.listed];
    return gateway;
  }

  /** @param {number} index */
  gateway(index) {
    if (Number.isInteger(index) && this.listed[index]) return this.listed[index];
    throw new InputError(`there is no gateway ${index}: the indexes are 0 to ${this.listed.length - 1}`);
  }

  /**
   * Notes a header that a certificate has proven.
   * @param {Header} header
   */
  observe(header) {
    if (header.height > this.height) this.height = header.height;
    this.clock.observe(header.timeMs);
  }

  /**
   * Runs `work` with a signal that is aborted by the caller, by `close`, with a `TimeUp`, or when `work` has ended.
   * @template T
   * @param {CallOptions} options
   * @param {(signal: AbortSignal) => Promise<T>} work
   * @param {number} [stepMs] How long gateways may be silent, if the timeout is longer for the sake of a download.
   * @returns {Promise<T>}
   */
  async within({ signal, timeoutMs = this.timeoutMs }, work, stepMs = timeoutMs) {
    asDuration(timeoutMs, "timeoutMs");
    if (signal !== undefined && !signal?.addEventListener) throw new InputError("signal must be an AbortSignal");
    const scope = new Scope(signal, this.closed);
    const restart = () => scope.limit(timeoutMs, () => this.#timeUp(timeoutMs));
    restart();
    onProgress(scope.signal, restart, stepMs);
    try {
      return await work(scope.signal);
    } finally {
      scope.end();
    }
  }

  /**
   * Like `within`, for work that a call can do without. It gets `ms`, and up to half of the client's timeout while
   * the connections that it needs are opening.
   * @template T
   * @param {AbortSignal | undefined} signal
   * @param {number} ms
   * @param {(signal: AbortSignal) => Promise<T>} work
   */
  async briefly(signal, ms, work) {
    const end = performance.now() + Math.min(this.timeoutMs / 2, MAX_BRIEF_MS);
    const isNeeded = () => this.gateways.some((one) => one.isOpening) && hasTooFew(this);
    const scope = new Scope(signal, this.closed);
    scope.limit(ms, () => this.#timeUp(ms), prolongation(isNeeded, end));
    try {
      return await work(scope.signal);
    } finally {
      scope.end();
    }
  }

  /** @param {number} ms */
  #timeUp(ms) {
    return new TimeUp([`no answer within ${ms} ms`, summary(stalls(this.gateways))].filter(Boolean).join(": "));
  }

  /**
   * Like `within`, for work whose result goes to the program.
   * @template T
   * @param {CallOptions} options
   * @param {(signal: AbortSignal) => Promise<T>} work
   */
  async result(options, work) {
    return withJson(await this.within(options, work));
  }

  /**
   * Asks one gateway after another, until `ask` throws neither `NoAnswerError` nor `ProofError`.
   * @template T
   * @param {(gateway: Gateway, signal: AbortSignal) => Promise<T>} ask
   * @param {AbortSignal} signal
   * @param {Hedging} [hedging]
   */
  firstValid(ask, signal, hedging) {
    return firstValid(this, ask, signal, hedging);
  }

  /**
   * Calls a gateway, and returns what `check` makes of the answer.
   * @template {Method} M
   * @template T
   * @param {Gateway} gateway
   * @param {M} method
   * @param {Request<M>} request
   * @param {AbortSignal} signal
   * @param {(answer: Answer<M>) => T | Promise<T>} check
   */
  async ask(gateway, method, request, signal, check) {
    return this.judge(gateway, method, await gateway.call(method, request, signal), check);
  }

  /**
   * Returns what `check` makes of an answer. If it throws a `ProofError`, the answer counts as false.
   * @template A, T
   * @param {Gateway} gateway
   * @param {Method} method
   * @param {A} answer
   * @param {(answer: A) => T | Promise<T>} check
   * @returns {Promise<T>}
   */
  async judge(gateway, method, answer, check) {
    try {
      return await check(answer);
    } catch (error) {
      // The check may have needed another answer, which was false and has been blamed.
      throw error instanceof ProofError && error.code !== FALSE_ANSWER
        ? blame(this, gateway, method, answer, error)
        : error;
    }
  }

  /**
   * Learns the members that must have signed a chain. One whose certificate is for another header is false without that.
   * @param {Gateway} gateway
   * @param {Omit<import("../proof/chain.js").Chain, "handovers">} chain
   * @param {AbortSignal} signal
   */
  async learnSigners(gateway, { header, links, certificate }, signal) {
    if (certificate.isFor(links.at(-1) ?? header)) await this.learn(gateway, certificate.epoch, signal);
  }

  /**
   * Follows the handovers up to `epoch`. If the gateway does not send them, this throws a `NoAnswerError`: the answer
   * that names the epoch cannot be checked, but may be true.
   * @param {Gateway} gateway
   * @param {bigint | undefined} epoch
   * @param {AbortSignal} signal
   */
  async learn(gateway, epoch, signal) {
    for (let trust = this.trust; epoch !== undefined && epoch > trust.epoch; trust = this.trust) {
      await this.ask(gateway, "GetHandovers", { fromEpoch: trust.epoch }, signal, async ({ handovers }) => {
        const followed = await trust.follow(handovers.map(Handover.fromMessage));
        if (followed.epoch > this.trust.epoch) this.trust = followed;
      });
      if (this.trust === trust) throw gateway.error("UNKNOWN", `it does not prove the members of epoch ${epoch}`);
      this.following?.look();
    }
  }
}
