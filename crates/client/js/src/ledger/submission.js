// Sends one signed transaction to more and more gateways, until one of them proves its outcome (C3).
import { LayoutError, ProofError, isCode } from "../errors.js";
import { equal, hex } from "../format/bytes.js";
import { BUDGET_EXHAUSTED, Result, isOfGateways } from "../format/results.js";
import { NoAnswerError } from "../wire/grpc.js";
import { Inbox, Scope, sleep } from "../wire/waiting.js";
import { mayCome, summary } from "./failures.js";
import { honestFirst } from "./hedging.js";
import { NO_BUDGET, noBudget, overBudget, refused, rejected, unknown } from "./outcome.js";
import { hasFlaw, provenOutcome, provenSuperseded } from "./receipts.js";

/** @import { SignedTransaction } from "../format/transaction.js" */
/** @import { Outcome as Answer, Refused } from "../wire/messages.js" */
/** @import { Core } from "./core.js" */
/** @import { Gateway } from "./gateway.js" */
/** @import { Outcome } from "./outcome.js" */

// How long the client waits for an outcome before it tries another gateway too. The delay doubles each time.
const [MIN_DELAY_MS, MAX_DELAY_MS] = [1_000, 8_000];
// If transactions usually take longer, copies would only load slow links further. The first delay is then twice
// that time, up to this limit.
const MAX_FIRST_DELAY_MS = 4_000;
// A sample also goes to the preferred gateway after twice the usual time and this much, so a dead gateway costs little.
const SAMPLE_GRACE_MS = 20;
// A gateway that is behind refuses even a valid number, so the client doubts such a refusal for this long.
const WINDOW_DOUBT_MS = 2_000;
const MAX_PAUSE_MS = 1_000;
const [BUSY, NOT_READY, PRUNED] = ["Q0502", "Q0503", "Q0509"];
export const OUTSIDE_WINDOW = "Q0409";

export class Submission {
  /** After a refusal for a missing right: the failure on which enough gateways agree. @type {Result | undefined} */
  forbidden;
  /** @type {Inbox<{ gateway: Gateway, outcome?: Outcome, error?: unknown }>} */
  #inbox = new Inbox();
  #waiting = /** @type {Set<Gateway>} */ (new Set());
  #busy = /** @type {Set<Gateway>} */ (new Set());
  /** Those whose last answer was that they are not ready, as for a transaction whose block is on its way. */
  #notReady = /** @type {Set<Gateway>} */ (new Set());
  #attempts = /** @type {Map<Gateway, number>} */ (new Map());
  #refusals = /** @type {Map<Gateway, string>} */ (new Map());
  /** The failures that gateways name, by what stands for them in `#refusals`. */
  #results = /** @type {Map<string, Result>} */ (new Map());
  #failures = /** @type {Map<Gateway, Error>} */ (new Map());
  #begun = performance.now();
  #nextAttempt = 0;
  #delayMs;
  #pick;
  #core;
  #signed;

  /** @param {Core} core @param {SignedTransaction} signed */
  constructor(core, signed) {
    this.#core = core;
    this.#signed = signed;
    this.#delayMs = Math.min(Math.max(2 * core.usualMs, MIN_DELAY_MS), MAX_FIRST_DELAY_MS);
    // In a pair, no transaction may wait for the standby (P3).
    this.#pick = core.trust.members.isPair ? undefined : core.choice.pick(core.gateways, this.#begun);
  }

  /**
   * Returns `unknown` when `signal` is aborted.
   * @param {AbortSignal} signal
   * @returns {Promise<Outcome>}
   */
  async send(signal) {
    const [core, pick, scope] = [this.#core, this.#pick, new Scope(signal)];
    core.inFlight++;
    try {
      for (;;) {
        signal.throwIfAborted();
        if (performance.now() >= this.#nextAttempt) this.#sendToAnother(scope.signal);
        const result = await this.#inbox.next(this.#nextAttempt - performance.now(), signal);
        const outcome = result && this.#onResult(result);
        if (!outcome) continue;
        const waitMs = performance.now() - this.#begun;
        core.usualMs += (waitMs - core.usualMs) / 4;
        if (pick && "receipt" in outcome) core.choice.record(pick, result.gateway, waitMs, core.inFlight);
        // It got its copy late, so it has not failed.
        if (pick?.isSample && core.choice.preferred) this.#waiting.delete(core.choice.preferred);
        return outcome;
      }
    } catch (error) {
      if (!signal.aborted) throw error;
      const cause = signal.reason instanceof Error ? signal.reason.message : "the call was aborted";
      return unknown(this.#signed, [cause, summary([...this.#failures.values()])].filter(Boolean).join("; "));
    } finally {
      core.inFlight--;
      // Other gateways should get the next transactions.
      for (const gateway of this.#waiting) gateway.avoid();
      scope.end();
    }
  }

  /** @param {AbortSignal} signal */
  #sendToAnother(signal) {
    const now = performance.now();
    const { gateways, choice, usualMs } = this.#core;
    const sampled = this.#pick?.isSample && this.#attempts.size === 0 ? this.#pick.gateway : undefined;
    const preferred = this.#pick && !choice.preferred?.isSilent ? choice.preferred : undefined;
    const inOrder = honestFirst(gateways, sampled && sampled.avoidUntil <= now ? sampled : preferred);
    const free = inOrder.filter((one) => !this.#waiting.has(one) && !this.#refusals.has(one));
    let ready = free.filter((one) => one.avoidUntil <= now);
    if (ready.length === 0 && [...this.#waiting].every((one) => one.isSilent)) {
      ready = free.filter((one) => one.lastResortFrom <= now);
    }
    const attempts = (/** @type {Gateway} */ one) => this.#attempts.get(one) ?? 0;
    const [gateway] = ready.sort((a, b) => attempts(a) - attempts(b));
    if (!gateway) {
      this.#nextAttempt = Math.min(now + MAX_PAUSE_MS, ...free.map((one) => one.avoidUntil));
      return;
    }
    this.#attempts.set(gateway, attempts(gateway) + 1);
    this.#waiting.add(gateway);
    this.#nextAttempt = now + Math.min(this.#delayMs, gateway === sampled ? 2 * usualMs + SAMPLE_GRACE_MS : Infinity);
    this.#delayMs = Math.min(2 * this.#delayMs, MAX_DELAY_MS);
    const request = { tx: this.#signed.toMessage(), waitMs: MAX_DELAY_MS };
    this.#core
      .ask(gateway, "SubmitAndWait", request, signal, (answer) => this.#read(gateway, answer, signal))
      .then(
        (outcome) => this.#inbox.put({ gateway, outcome }),
        (error) => this.#inbox.put({ gateway, error }),
      );
  }

  /** @param {Gateway} gateway @param {Answer} answer @param {AbortSignal} signal @returns {Promise<Outcome>} */
  async #read(gateway, answer, signal) {
    const [core, signed] = [this.#core, this.#signed];
    this.#notReady.delete(gateway);
    if (answer.receipt) return provenOutcome(core, gateway, answer.receipt, signal, signed.id, signed);
    if (answer.superseded) return provenSuperseded(core, gateway, answer.superseded, signal, signed);
    if (answer.refused) return this.#onRefused(gateway, answer.refused, signal);
    throw answer.unknown ? gateway.error("UNKNOWN", answer.unknown.why) : new ProofError("its answer has no outcome");
  }

  /**
   * One gateway may lie, so its refusal counts only if the client finds the same flaw.
   * @param {Gateway} gateway
   * @param {Refused} refusal
   * @param {AbortSignal} signal
   */
  async #onRefused(gateway, { code, retryAfterMs, overBudget: isOverBudget, result }, signal) {
    if (!isCode(code)) throw new ProofError("its refusal has no error code");
    if (code === BUSY && isOverBudget) {
      // That can last for hours, so it counts like a refusal, and is not waited out (A16). If no wait helps, the
      // gateway names none.
      const cause = retryAfterMs === 0 ? NO_BUDGET : BUDGET_EXHAUSTED;
      this.#refusals.set(gateway, cause);
      throw gateway.error("ABORTED", `it says that ${cause}`);
    }
    if (await hasFlaw(this.#core.trust, this.#signed, code)) return rejected(this.#signed, code);
    const mayBeBehind = code === OUTSIDE_WINDOW && performance.now() < this.#begun + WINDOW_DOUBT_MS;
    if (code === BUSY || code === NOT_READY || mayBeBehind) {
      if (code === BUSY) this.#busy.add(gateway);
      if (code === NOT_READY) this.#notReady.add(gateway);
      await sleep(Math.min(retryAfterMs, MAX_PAUSE_MS), signal);
    } else {
      // Gateways agree on a missing right only if they blame the same operation.
      const forbidden = forbiddenResult(result, this.#signed, code);
      if (forbidden) this.#results.set(hex(result), forbidden);
      this.#refusals.set(gateway, forbidden ? hex(result) : code);
    }
    throw gateway.error("ABORTED", `it refuses the transaction: ${code}`);
  }

  /** @param {{ gateway: Gateway, outcome?: Outcome, error?: unknown }} result */
  #onResult({ gateway, outcome, error }) {
    this.#waiting.delete(gateway);
    if (outcome) return (gateway.recordSuccess(), outcome);
    // No error may end the call: another gateway may have the transaction, so the caller must get an outcome.
    this.#failures.set(gateway, error instanceof Error ? error : new Error(String(error)));
    // A gateway that refuses this transaction may well take the next one.
    if (!this.#refusals.has(gateway)) gateway.avoid(this.#busy.delete(gateway));
    this.#nextAttempt = 0;
    return this.#refusal();
  }

  /** The refusal on which f + 1 gateways agree, or the commonest one if all refuse. */
  #refusal() {
    const { gateways, faults } = this.#core;
    const by = (/** @type {string} */ code) => gateways.filter((one) => this.#refusals.get(one) === code);
    const isDown = (/** @type {unknown} */ error) => error instanceof NoAnswerError && error.isSilence;
    // Another gateway may still have a block that some have pruned, or get it.
    const others = gateways.filter((one) => !this.#refusals.has(one));
    const awaiting = others.filter((one) => this.#notReady.has(one));
    const hasHeardAll =
      others.every((one) => awaiting.includes(one) || isDown(this.#failures.get(one))) &&
      !mayCome(awaiting.length, by(PRUNED).length, faults);
    const code = [...this.#refusals.values()]
      .sort((a, b) => by(b).length - by(a).length)
      .find(
        (one) =>
          gateways.every((gateway) => this.#refusals.has(gateway)) ||
          (by(one).length > faults && (one !== PRUNED || hasHeardAll)),
      );
    if (code === undefined) return;
    const addresses = by(code).map((one) => one.address);
    if (code === NO_BUDGET) return noBudget(this.#signed, addresses);
    if (code === BUDGET_EXHAUSTED) return overBudget(this.#signed, addresses);
    const result = this.#results.get(code);
    if (addresses.length > faults || addresses.length === gateways.length) this.forbidden = result;
    return refused(this.#signed, result?.code ?? code, addresses);
  }
}

/**
 * The failure that a refusal with `code` names for `signed`, if it is one that a gateway may decide.
 * @param {Uint8Array} leaf
 * @param {SignedTransaction} signed
 * @param {string} code
 */
function forbiddenResult(leaf, { id, transaction }, code) {
  try {
    const { txid, result } = Result.fromLeaf(leaf);
    if (equal(txid, id) && result.code === code && isOfGateways(result, transaction.app)) return result;
  } catch (error) {
    if (!(error instanceof LayoutError)) throw error;
  }
  return null;
}
