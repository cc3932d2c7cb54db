// Waits for a lease, and takes it. A waiter reads, and signs only when the lease is free or due to expire.

import { fromUtf8, hex, quoted } from "../format/bytes.js";
import { describeOutcome } from "../ledger/outcome.js";
import { Inbox, Scope, Turns, sleep } from "../wire/waiting.js";
import { LeaseHeldError, LeaseRefusedError, LeaseTimeoutError } from "./errors.js";

/** @import { Outcome } from "../ledger/outcome.js" */
/** @import { Lease } from "./lease.js" */
/** @import { Line, LockLedger } from "./ledger.js" */
/**
 * @typedef {{ by: import("../format/leaves.js").Lease | null, height: bigint }} Held A receipt shows the holder only to
 *   a key that may read the lease (A13).
 */

// How often a waiter reads the lease if it cannot follow the blocks, and if it can.
const [POLL_MS, FOLLOWING_POLL_MS] = [1_000, 5_000];
// A waiter that cannot even read must sign to look. Its pauses double up to this length.
const MAX_BLIND_PAUSE_MS = 16_000;
const MIN_PAUSE_MS = 50;
// The pause after an attempt without a final outcome.
const RETRY_DELAY_MS = 200;
const MAX_REFUSALS = 3;

/**
 * @param {LockLedger} ledger
 * @param {Lease} lease
 * @param {number} waitMs
 * @param {AbortSignal} [signal]
 */
export async function take(ledger, lease, waitMs, signal) {
  const [id, end, scope] = [hex(lease.name), performance.now() + waitMs, new Scope(signal, ledger.closed)];
  const line = ledger.lines.get(id) ?? { turns: new Turns(1), waiters: 0, mayLock: false };
  ledger.lines.set(id, line);
  line.waiters++;
  // A waiter whose time ends in the line still looks once.
  const queueing = new Scope(scope.signal).limit(waitMs, () => null);
  const hasTurn = await line.turns.enter(queueing.signal).then(
    () => true,
    () => false,
  );
  try {
    scope.signal.throwIfAborted();
    await new Waiter(ledger, lease, line, end, scope.signal).take();
  } finally {
    scope.end();
    if (hasTurn) line.turns.leave();
    if (--line.waiters === 0) ledger.lines.delete(id);
  }
}

class Waiter {
  #ledger;
  #lease;
  #line;
  #end;
  #signal;
  /** How far the ledger's time is ahead of this machine's. */
  #aheadMs = 0;
  #refusals = 0;
  #failedLooks = 0;
  /** @type {"no" | "yes" | "denied"} */
  #following = "no";
  /** @type {Inbox<true>} Has an item if there is news since the last look. */
  #news = new Inbox();

  /** @param {LockLedger} ledger @param {Lease} lease @param {Line} line @param {number} end @param {AbortSignal} signal */
  constructor(ledger, lease, line, end, signal) {
    this.#ledger = ledger;
    this.#lease = lease;
    this.#line = line;
    this.#end = end;
    this.#signal = signal;
  }

  get #leftMs() {
    return Math.ceil(this.#end - performance.now());
  }

  async take() {
    for (;;) {
      this.#news = new Inbox();
      let held = await this.#look();
      if (!held) {
        const outcome = await this.#lease.acquire([], this.#signal);
        this.#signal.throwIfAborted();
        if (this.#lease.leftMs > 0) return;
        held = this.#heldBy(outcome);
      }
      await (held ? this.#wait(held) : sleep(Math.min(RETRY_DELAY_MS, this.#leftMs), this.#signal));
    }
  }

  /** @param {{ expiresMs: bigint }} lease */
  #dueInMs({ expiresMs }) {
    return Number(expiresMs) - this.#ledger.nowMs() - this.#aheadMs;
  }

  /**
   * Null if only a transaction can tell.
   * @returns {Promise<Held | null>}
   */
  async #look() {
    const seen = await this.#ledger.look(this.#lease.name, this.#signal);
    this.#failedLooks = seen ? 0 : this.#failedLooks + 1;
    if (!seen?.lease || this.#lease.isOwn(seen.lease)) return null;
    this.#aheadMs = Math.max(this.#aheadMs, Number(seen.timeMs) - this.#ledger.nowMs());
    // An idle ledger's time stands still, so no read may ever show the expiry.
    if (this.#dueInMs(seen.lease) <= 0) return null;
    this.#line.mayLock ||= !(await this.#ledger.isBarred(this.#lease.name, this.#signal));
    // An old state is a reason to wait, but not to give up.
    const isDoubtful = seen.guarantee !== "current" && this.#leftMs <= 0;
    return this.#line.mayLock && !isDoubtful ? { by: seen.lease, height: seen.height } : null;
  }

  /**
   * Null if the attempt should be repeated.
   * @param {Outcome} outcome One that has granted no usable lease.
   * @returns {Held | null}
   */
  #heldBy(outcome) {
    this.#refusals = outcome.kind === "refused" ? this.#refusals + 1 : 0;
    if (outcome.kind === "failed" && outcome.reason === "lease-held") {
      const [by] = outcome.outputs;
      this.#line.mayLock = true;
      this.#aheadMs = Number(outcome.timeMs) - this.#ledger.nowMs();
      return { by: by?.kind === "lease" ? by : null, height: outcome.height };
    }
    const what = `the transaction ${describeOutcome(outcome)}`;
    if (outcome.kind === "committed") {
      if (this.#leftMs > 0) return null;
      throw new LeaseTimeoutError("the lease was granted, but by this machine's clock it is nearly over");
    }
    if (outcome.kind === "failed" || outcome.kind === "rejected" || this.#refusals >= MAX_REFUSALS) {
      throw new LeaseRefusedError(`the ledger refuses the lease: ${what}`, { code: outcome.code });
    }
    if (this.#leftMs > 0) return null;
    throw new LeaseTimeoutError(`the ledger did not decide: ${what}`, { code: outcome.code });
  }

  /** @param {Held} held */
  async #wait({ by, height }) {
    if (this.#leftMs <= 0) {
      const holder = by ? `${quoted(fromUtf8(by.about) ?? hex(by.about))} with fence ${by.fence}` : "another process";
      const shown = by ? { kind: "lease", ...by } : { fence: 0n, expiresMs: 0n, about: new Uint8Array() };
      throw new LeaseHeldError(`${this.#lease.shownName} is held by ${holder}`, shown);
    }
    if (this.#following === "no") void this.#follow(height + 1n);
    const blindMs = Math.min(POLL_MS * 2 ** (this.#failedLooks - 1), MAX_BLIND_PAUSE_MS);
    const pollMs = Math.max(this.#following === "yes" ? FOLLOWING_POLL_MS : POLL_MS, blindMs);
    const dueInMs = by ? Math.max(this.#dueInMs(by), MIN_PAUSE_MS) : Infinity;
    await this.#news.next(Math.min(pollMs, dueInMs, this.#leftMs), this.#signal);
  }

  /** @param {bigint} from */
  async #follow(from) {
    this.#following = "yes";
    try {
      await this.#ledger.onRelease(this.#lease.name, from, this.#signal, () => this.#news.put(true));
    } catch (error) {
      await sleep(POLL_MS, this.#signal).catch(() => {});
      this.#following = Object(error).code === "Q0304" ? "denied" : "no";
      this.#news.put(true);
    }
  }
}
