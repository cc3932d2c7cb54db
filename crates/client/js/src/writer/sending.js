// Sends a writer's transactions, and settles those whose outcome is unknown or that gateways have refused.

import { u32 } from "../format/layout.js";
import { NotCommittedError } from "../ledger/outcome.js";

/** @import { SignedTransaction } from "../format/transaction.js" */
/** @import { Core } from "../ledger/core.js" */
/** @import { Outcome, Refused, Unknown } from "../ledger/outcome.js" */
/** @import { Sender } from "../ledger/sender.js" */

// How many more timeouts a transaction may wait. By default, it has expired after these.
const FURTHER_TIMEOUTS = 5;

/**
 * @typedef {Refused | Unknown} Doubt A transaction that may still commit, although its callers have their answer. If
 *   they were told of a refusal, the writer does not send it again.
 *
 * @typedef {object} WriterLedger What a writer needs from its client. Tests put a model of the ledger in its place.
 * @property {number} mostBytes The limit of the ledger and the key on a transaction.
 * @property {number} room How many bytes of operations fit into one.
 * @property {(payload: Uint8Array) => Promise<Outcome>} execute If it throws, the payload can never be executed.
 * @property {(signed: SignedTransaction) => Promise<Outcome>} resend
 * @property {(signed: SignedTransaction) => Promise<Outcome>} cancel Submits an empty transaction with its number.
 * @property {() => bigint} timeMs An estimate of the ledger's time. No guarantee depends on it.
 */

/**
 * @param {Core} core
 * @param {Sender} sender
 * @returns {WriterLedger}
 */
export function writerLedger(core, sender) {
  const empty = sender.operations([]);
  return {
    mostBytes: sender.mostBytes,
    room: sender.room(empty.app) - empty.payload.length,
    execute: (payload) => sender.attempt({ ...empty, payload }, {}),
    resend: (signed) => sender.submit(signed, {}),
    cancel: (signed) => sender.cancel(signed.transaction, {}),
    timeMs: () => core.clock.ledgerNow(),
  };
}

export class Courier {
  #ledger;
  // How many transactions have a receipt.
  #executed = 0;

  /** @param {WriterLedger} ledger */
  constructor(ledger) {
    this.#ledger = ledger;
  }

  /**
   * Executes a payload. Under a rate limit or on a slow link, transactions time out only because they wait for each
   * other. So the same bytes are sent again if others were executed meanwhile.
   * @param {Uint8Array} payload
   * @returns {Promise<Outcome>}
   */
  async execute(payload) {
    let seen = this.#executed;
    let outcome = await this.#ledger.execute(payload);
    for (let tries = 0; tries < FURTHER_TIMEOUTS && outcome.kind === "unknown" && seen < this.#executed; tries++) {
      seen = this.#executed;
      const again = await this.#ledger.resend(outcome.signed).catch(() => null);
      // A refusal says nothing about the first attempt, so the outcome stays unknown.
      if (again !== null && again.kind !== "refused") outcome = again;
    }
    if ("receipt" in outcome) this.#executed += 1;
    return outcome;
  }

  /**
   * Makes one attempt to prove that a transaction has been executed or never will be. Throws if that fails.
   * @param {Doubt} doubt
   */
  async settle({ signed, kind }) {
    const { validUntilMs } = signed.transaction;
    if (this.#ledger.timeMs() > validUntilMs) {
      // No block after one with a later time can execute the transaction. This proof needs no particular transaction
      // number, so it also works if the session is blocked or forgotten.
      const outcome = await this.execute(u32(0));
      if (!("timeMs" in outcome)) throw new NotCommittedError(outcome);
      if (outcome.timeMs > validUntilMs) return;
    }
    const outcome = await (kind === "refused" ? this.#ledger.cancel(signed) : this.#ledger.resend(signed));
    // A receipt shows that the number is used. A proof of expiry must be late enough: if the clock was set back, a
    // cancellation expires before the transaction that it should cancel.
    if ("receipt" in outcome || (outcome.kind === "expired" && outcome.timeMs > validUntilMs)) return;
    throw new NotCommittedError(outcome);
  }
}
