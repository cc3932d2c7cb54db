// The time as the gateways and the ledger see it.
import { ClientError, OTHER_LEDGER } from "../errors.js";
import { equal, hex } from "../format/bytes.js";
import { Inbox } from "../wire/waiting.js";
import { TimeUp } from "./hedging.js";
import { saysPrimary } from "./pair.js";

/** @import { Status } from "../wire/messages.js" */
/** @import { Core } from "./core.js" */

// The client corrects its clock if it is off by more than the tolerance, and refuses to sign beyond the limit.
const [TOLERANCE_MS, LIMIT_MS] = [60_000, 600_000];
// How long the client waits for the gateways' clocks, and how soon it asks again if too few have answered.
const [WAIT_MS, RETRY_MS] = [2_000, 5_000];

export class Clock {
  #aheadMs = 0;
  #ledgerMs = 0n;
  /** @type {Promise<void> | undefined} */
  #asking;
  #askAgainAt = Infinity;
  #core;

  /** @param {Core} core */
  constructor(core) {
    this.#core = core;
  }

  /** The local time, corrected if f + 1 gateways say that it is far off. */
  now() {
    return Date.now() + this.#aheadMs;
  }

  /** The ledger's time never goes back, so it can be ahead of all clocks. */
  ledgerNow() {
    const now = BigInt(this.now());
    return now > this.#ledgerMs ? now : this.#ledgerMs;
  }

  /**
   * Notes a time that the ledger has certainly reached.
   * @param {bigint} timeMs
   */
  observe(timeMs) {
    if (timeMs > this.#ledgerMs) this.#ledgerMs = timeMs;
  }

  /** Compares the clocks, once. If too few gateways answer, the local clock stands until a later call. */
  synchronized() {
    if (performance.now() > this.#askAgainAt) [this.#asking, this.#askAgainAt] = [undefined, Infinity];
    return (this.#asking ??= this.#synchronize());
  }

  async #synchronize() {
    const { gateways, faults, trust } = this.#core;
    const needed = Math.min(faults + 1, gateways.length);
    let isSettled = false;
    try {
      const all = await this.#core.briefly(undefined, WAIT_MS, (signal) => this.#statuses(needed, signal));
      const ours = all.filter((one) => equal(one.ledgerId, trust.ledger));
      if (ours.length === 0 && all.length >= needed) {
        const theirs = hex(all[0].ledgerId.subarray(0, 32));
        throw new ClientError(`the gateways have the ledger ${theirs}, but the genesis is of ${hex(trust.ledger)}`, {
          code: OTHER_LEDGER,
        });
      }
      if (ours.length >= needed) this.#adopt(ours, needed);
      isSettled = ours.length >= needed;
    } finally {
      if (!isSettled) this.#askAgainAt = performance.now() + RETRY_MS;
    }
  }

  /**
   * Stops waiting once `needed` gateways agree with the local clock.
   * @param {number} needed
   * @param {AbortSignal} signal
   */
  async #statuses(needed, signal) {
    const { gateways, trust } = this.#core;
    /** @type {Inbox<Status | null>} */
    const inbox = new Inbox();
    /** @type {Status[]} */
    const found = [];
    const agrees = (/** @type {Status} */ one) =>
      equal(one.ledgerId, trust.ledger) && Math.abs(offset(one)) <= TOLERANCE_MS;
    for (const gateway of gateways)
      gateway.call("GetStatus", {}, signal).then(
        (one) => {
          gateway.isPrimary = trust.genesis.standby && saysPrimary(one);
          inbox.put(one);
        },
        () => inbox.put(null),
      );
    try {
      for (let left = gateways.length; left > 0 && found.filter(agrees).length < needed; left--) {
        const status = await inbox.next(Infinity, signal);
        if (status) found.push(status);
      }
    } catch (error) {
      if (!(error instanceof TimeUp)) throw error;
    }
    return found;
  }

  /**
   * Believes only what `needed` gateways say.
   * @param {Status[]} statuses
   * @param {number} needed
   */
  #adopt(statuses, needed) {
    const offsets = statuses.map(offset).sort((a, b) => a - b);
    const [atLeast, atMost] = [offsets[offsets.length - needed], offsets[needed - 1]];
    const aheadMs = atLeast > TOLERANCE_MS ? atLeast : atMost < -TOLERANCE_MS ? atMost : 0;
    if (Math.abs(aheadMs) > LIMIT_MS) {
      const seconds = Math.round(Math.abs(aheadMs) / 1_000);
      throw new ClientError(`the clock of this machine and those of the gateways are ${seconds} s apart: set it`, {
        code: "Q0206",
      });
    }
    this.#aheadMs = aheadMs;
    // A client with fewer gateways learns the ledger's time from proofs alone.
    const times = statuses.map((one) => one.ledgerTimeMs).sort((a, b) => Number(b - a));
    this.observe(times[this.#core.faults] ?? 0n);
  }
}

/** @param {Status} status */
const offset = (status) => Number(status.wallMs) - Date.now();
