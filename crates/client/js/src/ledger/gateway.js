// The calls to one gateway, and the record of its failures and false answers.
import { SignerError, InputError, LayoutError } from "../errors.js";
import { quoted } from "../format/bytes.js";
import { METHODS } from "../wire/fields.js";
import { NoAnswerError } from "../wire/grpc.js";
import { decodeMessage, encodeMessage } from "../wire/protobuf.js";
import { Scope, stepLimitMs } from "../wire/waiting.js";
import { hasTooFew, prolongation } from "./patience.js";

/** @import { Channel } from "../wire/grpc.js" */
/** @import { Messages } from "../wire/messages.js" */
/** @import { Draft } from "../wire/protobuf.js" */
/** @import { Access } from "./access.js" */
/** @import { Known } from "./patience.js" */
/** @typedef {keyof typeof METHODS} Method */
/** @template {Method} M @typedef {Draft<Messages[(typeof METHODS)[M][0]]>} Request */
/** @template {Method} M @typedef {Messages[(typeof METHODS)[M][1]]} Answer */

/** How long a gateway may send nothing, beyond the time for which the request asks it to wait, if enough others answer. */
export const PATIENCE_MS = 2_000;
// How long writes avoid a gateway after a failure. The time doubles with each failure.
const [MIN_AVOIDANCE_MS, MAX_AVOIDANCE_MS] = [50, 8_000];
// A write that has no other gateway to turn to avoids one for at most this long, unless it is busy.
const MAX_LAST_RESORT_MS = 1_000;

export class Gateway {
  falseAnswers = 0;
  /** Whether the last call went unanswered. If so, the client asks other gateways first. */
  isSilent = false;
  /** Whether it was last seen as the primary of a pair. If so, the client asks it first. */
  isPrimary = false;
  /** From which `performance.now()` writes use the gateway again, and from which they do if they have no other. */
  avoidUntil = 0;
  lastResortFrom = 0;
  /** @type {Known | undefined} The client's gateways and timeout. Without them, no call waits beyond its patience. */
  known;
  #hasAnswered = false;
  #avoidanceMs = MIN_AVOIDANCE_MS;
  #channel;
  #access;
  #maxWaitMs;

  /** @param {number} index @param {Channel} channel @param {Access} access @param {number} maxWaitMs */
  constructor(index, channel, access, maxWaitMs) {
    this.index = index;
    this.address = channel.address;
    this.#channel = channel;
    this.#access = access;
    this.#maxWaitMs = maxWaitMs;
  }

  /** Whether it has answered its last call, and has not lied. */
  get isAnswering() {
    return this.#hasAnswered && !this.isSilent && !this.isOpening && this.falseAnswers === 0;
  }

  get isOpening() {
    return this.#channel.openingStep?.() !== undefined;
  }

  avoid(isBusy = false) {
    const now = performance.now();
    this.avoidUntil = now + this.#avoidanceMs;
    this.lastResortFrom = isBusy ? this.avoidUntil : now + Math.min(this.#avoidanceMs, MAX_LAST_RESORT_MS);
    this.#avoidanceMs = Math.min(2 * this.#avoidanceMs, MAX_AVOIDANCE_MS);
  }

  recordSuccess() {
    this.#avoidanceMs = MIN_AVOIDANCE_MS;
  }

  close() {
    this.#channel.close();
  }

  /**
   * Returns the unverified answer. Throws `NoAnswerError`, or the reason of `signal`. An answer that keeps arriving
   * has no time limit, so that large ones pass a slow link. A caller must therefore ask other gateways meanwhile.
   * @template {Method} M
   * @param {M} method
   * @param {Request<M>} request
   * @param {AbortSignal} signal
   * @param {{ access?: Access, patienceMs?: number }} [own] In place of the client's access, and of `PATIENCE_MS`.
   * @returns {Promise<Answer<M>>}
   */
  async call(method, request, signal, { access, patienceMs = PATIENCE_MS } = {}) {
    const asked = /** @type {{ waitMs?: number }} */ (request).waitMs ?? 0;
    const waitMs = Math.floor(Math.min(asked, this.#maxWaitMs));
    const capped = Object.assign({}, request, { waitMs });
    let found;
    for await (const answer of this.stream(method, capped, signal, waitMs + patienceMs, access)) {
      if (found) throw this.error("INTERNAL", "it sends several answers");
      found = answer;
    }
    if (!found) throw this.error("INTERNAL", "it sends no answer");
    return /** @type {Answer<M>} */ (found);
  }

  /**
   * Like `call`, for any number of answers. It repeats a call that needs a token, or whose connection breaks before
   * the first answer. That is safe for every method, since the ledger executes a transaction at most once.
   * @template {Method} M
   * @param {M} method
   * @param {Request<M>} request
   * @param {AbortSignal} signal
   * @param {number} [patienceMs] How long the gateway may send nothing.
   * @param {Access} [access]
   * @returns {AsyncGenerator<Answer<M>, void>}
   */
  async *stream(method, request, signal, patienceMs = Infinity, access = this.#access) {
    if (!Object.hasOwn(METHODS, method)) throw new InputError(`there is no method ${quoted(method)}`);
    const message = encodeMessage(METHODS[method][0], /** @type {any} */ (request));
    const { known } = this;
    const end = performance.now() + (stepLimitMs(signal) < Infinity ? stepLimitMs(signal) : (known?.timeoutMs ?? 0));
    const isNeeded = () => {
      this.isSilent = true;
      return known !== undefined && hasTooFew(known);
    };
    for (let mayRepeat = true; ; mayRepeat = false) {
      const headers = await access.headers(method, signal).catch((error) => {
        // Once a signer has worked, its failure is an outage, which streams and locks must outlast.
        throw error instanceof SignerError && access.hasWorked
          ? this.error("UNAVAILABLE", `no access token: ${error.message}`)
          : error;
      });
      const scope = new Scope(signal);
      const onProgress = () => void scope.limit(patienceMs, () => this.silence(), prolongation(isNeeded, end));
      try {
        scope.signal.throwIfAborted();
        for await (const bytes of this.#channel.call({ method, message, headers, signal: scope.signal, onProgress })) {
          this.isSilent = mayRepeat = false;
          this.#hasAnswered = true;
          yield /** @type {Answer<M>} */ (decodeMessage(METHODS[method][1], bytes));
        }
        return;
      } catch (thrown) {
        signal.throwIfAborted();
        const error = this.#failure(
          thrown instanceof NoAnswerError && thrown.isBroken ? thrown : (scope.signal.reason ?? thrown),
        );
        const needsToken = error.status === "UNAUTHENTICATED" && !headers.authorization && access.demand();
        if (!mayRepeat || !(error.isBroken || needsToken)) throw error;
      } finally {
        scope.end();
      }
    }
  }

  /**
   * An error that names this gateway.
   * @param {NoAnswerError["status"]} status
   * @param {string} why
   */
  error(status, why) {
    return this.#named(new NoAnswerError(status, why));
  }

  /** The error for a call that got no answer in time. It names the step if the connection has not opened. */
  silence(why = "it is silent") {
    const step = this.#channel.openingStep?.();
    return this.error("DEADLINE_EXCEEDED", step ? `${step} did not finish` : why);
  }

  /** @param {unknown} error */
  #failure(error) {
    if (error instanceof LayoutError) return this.error("INTERNAL", `its answer cannot be read: ${error.message}`);
    if (!(error instanceof NoAnswerError)) throw error;
    this.isSilent = error.isSilence;
    this.#hasAnswered ||= !error.isSilence;
    return this.#named(error);
  }

  /** @param {NoAnswerError} error */
  #named(error) {
    return Object.assign(error, { address: this.address, message: `${this.address}: ${error.why}` });
  }
}
