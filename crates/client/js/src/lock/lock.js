// Runs a function while this process holds a lease: takes the lease, renews it, and releases it.

import { InputError } from "../errors.js";
import { typeName } from "../format/bytes.js";
import { op } from "../format/operations.js";
import { checkOptions } from "../format/options.js";
import { withJson } from "../json-form.js";
import { describeOutcome } from "../ledger/outcome.js";
import { Scope, sleep } from "../wire/waiting.js";
import { LeaseLostError } from "./errors.js";
import { Lease } from "./lease.js";
import { take } from "./taking.js";

/** @import { BytesLike } from "../format/bytes.js" */
/** @import { Operation } from "../format/operations.js" */
/** @import { LockLedger } from "./ledger.js" */

const RENEWALS_PER_LEASE = 6;
const UNDECIDED = ": the renewal has no outcome yet";
// The pause after an attempt without a final outcome.
const RETRY_DELAY_MS = 200;
// Timers stand still while a machine sleeps, so the holder looks at its clocks this often.
const CLOCK_INTERVAL_MS = 200;

/**
 * @typedef {object} LockOptions
 * @property {number} [lastsMs] How long the lease outlives a holder that has died; 15,000 by default.
 * @property {BytesLike} [about] Tells those who wait who the holder is.
 * @property {number} [waitMs] How long to wait while another process holds the lease; by default for ever.
 * @property {AbortSignal} [signal] Ends the wait, and is passed on to the body.
 */

/**
 * @typedef {object} Guard
 * @property {Uint8Array} name
 * @property {bigint} fence Grows with each new holder. A resource outside the ledger should refuse a lower fence than
 *   the highest that it has seen.
 * @property {Operation} operation Fails a transaction if the lease has ended. Put it first.
 * @property {() => boolean} isHeld Whether the holder may still rely on the lease. It reads the clocks, so it is right
 *   even if a late timer has not aborted the signal yet.
 */

/**
 * @template T
 * @param {LockLedger} ledger
 * @param {BytesLike} name
 * @param {(guard: Guard, signal: AbortSignal) => T | PromiseLike<T>} body
 * @param {LockOptions} [options]
 * @returns {Promise<T>}
 */
export async function lock(ledger, name, body, options = {}) {
  if (typeof body !== "function") throw new InputError(`the body of a lock must be a function, not ${typeName(body)}`);
  checkOptions(options, ["lastsMs", "about", "waitMs", "signal"]);
  const { lastsMs = 15_000, about = "", waitMs = Infinity, signal } = options;
  if (typeof waitMs !== "number" || !(waitMs >= 0)) throw new InputError("waitMs must be a number, 0 or more");
  const lease = new Lease(ledger, name, lastsMs, about);
  signal?.throwIfAborted();
  try {
    await take(ledger, lease, waitMs, signal);
    const result = await new Holding(lease, lastsMs, new Scope(signal, ledger.closed)).run(body);
    if (await lease.hasEndedEarly(signal)) {
      throw new LeaseLostError(`the lease ${lease.shownName} was ended while the body ran`);
    }
    return result;
  } finally {
    await lease.release();
  }
}

/** The time during which the body runs. */
class Holding {
  #lease;
  #lastsMs;
  // The lease is renewed until the body has ended, even if the caller has asked the body to end.
  #keeping = new Scope();
  #working;
  /** @type {LeaseLostError | null} */
  #lost = null;
  #problem = "";

  /**
   * @param {Lease} lease
   * @param {number} lastsMs
   * @param {Scope} working Has the signal of the body.
   */
  constructor(lease, lastsMs, working) {
    this.#lease = lease;
    this.#lastsMs = lastsMs;
    this.#working = working;
  }

  /**
   * @template T
   * @param {(guard: Guard, signal: AbortSignal) => T | PromiseLike<T>} body
   */
  async run(body) {
    const { name, fence } = this.#lease;
    const operation = op.guard(name, fence);
    const guard = withJson({ name: name.slice(), fence, operation, isHeld: () => this.#isHeld() });
    const background = Promise.allSettled([this.#renew(operation), this.#watchClocks()]);
    try {
      const result = await body(guard, this.#working.signal);
      if (!this.#isHeld()) throw this.#lost;
      return result;
    } catch (error) {
      // The functions of Node.js wrap the reason of a signal in an `AbortError`.
      throw this.#lost !== null && error instanceof Error && error.cause === this.#lost ? this.#lost : error;
    } finally {
      this.#lose("was released");
      this.#working.end();
      await background;
    }
  }

  #isHeld() {
    if (this.#lease.leftMs === 0) this.#lose("was not renewed in time");
    return this.#lost === null;
  }

  /**
   * A lease that was lost stays lost, even if a late renewal commits.
   * @param {string} how
   */
  #lose(how) {
    if (this.#lost !== null) return;
    this.#lost = new LeaseLostError(`the lease ${this.#lease.shownName} ${how}${this.#problem}`);
    this.#keeping.abort(new Error("no receipt came in time"));
    this.#working.abort(this.#lost);
  }

  async #watchClocks() {
    while (this.#isHeld()) await sleep(Math.min(this.#lease.leftMs, CLOCK_INTERVAL_MS), this.#keeping.signal);
  }

  /** @param {Operation} guard */
  async #renew(guard) {
    const { signal } = this.#keeping;
    const { fence } = this.#lease;
    for (let before = [guard]; ;) {
      await sleep(
        this.#problem ? RETRY_DELAY_MS : Math.min(this.#lastsMs / RENEWALS_PER_LEASE, this.#lease.leftMs / 2),
        signal,
      );
      this.#problem ||= UNDECIDED;
      try {
        const outcome = await this.#lease.acquire(before, signal);
        // Only a renewal that the loss has cut short tells what the gateways did.
        if (this.#lost && this.#problem === UNDECIDED && outcome.kind === "unknown")
          this.#lost.message += `: ${outcome.why}`;
        this.#problem = outcome.kind === "committed" ? "" : `: the renewal ${describeOutcome(outcome)}`;
        if (this.#lease.fence !== fence) this.#lose("has ended");
        // Without budget, the lease lasts until its deadline, by which there may be budget again.
        if (outcome.kind !== "failed" || outcome.isOverBudget) continue;
        // A guard needs the right to read. Without it, a new fence shows that the lease had ended.
        if (outcome.missingRight && outcome.operation?.kind === "guard") before = [];
        else this.#lose(outcome.missingRight ? "cannot be renewed" : "has ended");
      } catch (error) {
        this.#problem = `: ${error instanceof Error ? error.message : error}`;
      }
    }
  }
}
