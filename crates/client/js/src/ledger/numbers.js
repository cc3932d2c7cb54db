// Hands out transaction numbers that the ledger will accept.
//
// The ledger accepts only a window of numbers above a session's lowest unused one. A number that is never used blocks
// the session for good. The client must notice that before it signs: a transaction that is signed a second time, in a
// new session, could execute twice.
import { ClientError, ProofError } from "../errors.js";
import { Inbox, Turns } from "../wire/waiting.js";
import { PATIENCE_MS } from "./gateway.js";
import { askLocal } from "./state.js";

/** @import { Core } from "./core.js" */
/** @import { Session, SessionNumber } from "./session.js" */

export class Numbers {
  #turns = new Turns(1);
  /** @type {bigint | undefined} */
  #session;
  /** The numbers of that session that are not known to be used, lowest first, with their calls in flight. */
  #open = /** @type {Map<bigint, number>} */ (new Map());
  /** The first number above the session's window, when the gateways were last asked. */
  #limit = 0n;
  #usedAt = Date.now();
  /** @type {Inbox<void> | undefined} */
  #changes;
  #core;
  #sender;
  #isShared;

  /** @param {Core} core @param {Uint8Array} sender @param {Session} store @param {boolean} isShared */
  constructor(core, sender, store, isShared) {
    this.#core = core;
    this.#sender = sender;
    this.store = store;
    this.#isShared = isShared;
  }

  /**
   * Takes a number, which counts as in flight until `leave`.
   * @param {AbortSignal} signal
   */
  async take(signal) {
    await this.#turns.enter(signal);
    try {
      for (;;) {
        const taken = await this.store.take();
        if (taken.session !== this.#session) this.#begin(taken.session);
        this.#open.set(taken.number, 0);
        if (taken.number === 0n || (await this.#fits(taken, signal))) return (this.enter(taken), taken);
        await this.store.renew(taken.session);
      }
    } finally {
      this.#turns.leave();
    }
  }

  /** @param {SessionNumber} taken */
  enter(taken) {
    this.#count(taken, 1);
  }

  /** @param {SessionNumber} taken */
  leave(taken) {
    this.#count(taken, -1);
  }

  /**
   * Notes that the ledger has executed a transaction with this number.
   * @param {SessionNumber} taken
   */
  used({ session, number }) {
    if (session !== this.#session) return;
    this.#open.delete(number);
    this.#usedAt = Date.now();
    this.#changes?.put();
  }

  /** @param {SessionNumber} taken @param {number} change */
  #count({ session, number }, change) {
    const calls = session === this.#session ? this.#open.get(number) : undefined;
    if (calls !== undefined) this.#open.set(number, Math.max(calls + change, 0));
    this.#changes?.put();
  }

  /** @param {bigint} session */
  #begin(session) {
    [this.#session, this.#limit, this.#usedAt] = [session, this.#window, Date.now()];
    this.#open.clear();
  }

  get #window() {
    return BigInt(this.#core.trust.genesis.params.sessionWindow);
  }

  /**
   * Waits while the window is held back by a transaction in flight.
   * @param {SessionNumber} taken
   * @param {AbortSignal} signal
   */
  async #fits({ session, number }, signal) {
    // The ledger forgets an idle session, and then expects its numbers to begin at 0 again.
    if (Date.now() - this.#usedAt > Number(this.#core.trust.genesis.params.evictAfterMs) / 2) return false;
    for (;;) {
      const [[lowest, calls] = [number, 0]] = this.#open;
      if (number >= lowest + this.#window && calls === 0) return false;
      if (number < lowest + this.#window) {
        if (!this.#isShared || number < this.#limit) return true;
        // Another process may have left a number unused, or the ledger may have forgotten the session.
        const low = await this.#lowestUnused(session, number, signal);
        if (low !== null) this.#limit = low + this.#window;
        return low === null || number < this.#limit;
      }
      await (this.#changes = new Inbox()).next(Infinity, signal).finally(() => (this.#changes = undefined));
    }
  }

  /**
   * Null if no gateway answers.
   * @param {bigint} session
   * @param {bigint} number
   * @param {AbortSignal} outer
   */
  async #lowestUnused(session, number, outer) {
    const [core, query] = [this.#core, { session: { sender: this.#sender, session } }];
    /** @type {bigint | null} */
    let highest = null;
    /** @param {import("./gateway.js").Gateway} gateway @param {AbortSignal} signal */
    const ask = async (gateway, signal) => {
      const low = await askLocal(core, gateway, query, signal, (answer) => answer.session?.low ?? 0n);
      if (highest === null || low > highest) highest = low;
      if (number >= low + this.#window) throw gateway.error("FAILED_PRECONDITION", "it may be behind");
    };
    try {
      await core.within({ signal: outer, timeoutMs: PATIENCE_MS }, (signal) => core.firstValid(ask, signal));
    } catch (error) {
      if (!(error instanceof ClientError || error instanceof ProofError)) throw error;
    }
    return /** @type {bigint | null} */ (highest);
  }
}
