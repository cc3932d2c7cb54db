// One holder's view of a lease: a named lock that ends when the ledger's time reaches its deadline.
//
// The ledger decides who holds a lease. For work outside the ledger, the holder must watch its own clocks, and stop
// before the ledger can grant the lease to another.

import { InputError } from "../errors.js";
import { asBytes, equal, fromUtf8, hex, quoted, randomBytes } from "../format/bytes.js";
import { op } from "../format/operations.js";
import { Scope } from "../wire/waiting.js";

/** @import { BytesLike } from "../format/bytes.js" */
/** @import { Operation } from "../format/operations.js" */
/** @import { CallOptions } from "../ledger/core.js" */
/** @import { LockLedger } from "./ledger.js" */

// Ledger time may run ahead of real time by up to this many times `max-clock-skew`.
const SKEW_FACTOR = 4;
const MAX_ABOUT_BYTES = 255;
const MAX_LASTS_MS = 86_400_000;
const RELEASE_TIMEOUT_MS = 1_000;
// A smaller difference between the clocks may come from their resolution, which some browsers lower to 100 ms.
const JUMP_MS = 250;

export class Lease {
  fence = 0n;
  #ledger;
  #lastsMs;
  #marginMs;
  #holder = randomBytes(16);
  #wanted;
  // The holder's deadline by both clocks. The monotonic one can stand still while the machine sleeps, and the time of
  // day can be set back.
  #until = { monotonic: -Infinity, wall: -Infinity };
  #mayBeGranted = false;

  /**
   * @param {LockLedger} ledger
   * @param {BytesLike} name
   * @param {number} lastsMs
   * @param {BytesLike} about
   */
  constructor(ledger, name, lastsMs, about) {
    this.#marginMs = SKEW_FACTOR * ledger.maxClockSkewMs;
    const least = Math.max(2 * this.#marginMs, 1_000);
    if (!Number.isInteger(lastsMs) || lastsMs < least || lastsMs > MAX_LASTS_MS) {
      throw new InputError(`lastsMs must be a whole number from ${least} to ${MAX_LASTS_MS} on this ledger`, {
        code: "Q0415",
      });
    }
    this.name = asBytes(name, "the lease's name");
    this.shownName = quoted(fromUtf8(this.name) ?? hex(this.name));
    this.#ledger = ledger;
    this.#lastsMs = lastsMs;
    this.#wanted = op.acquire(this.name, this.#holder, lastsMs, asBytes(about, "about").slice(0, MAX_ABOUT_BYTES));
  }

  /** For how long the holder may still rely on the lease; 0 if it may not. */
  get leftMs() {
    const [monotonic, wall] = [performance.now(), Date.now()];
    const [byMonotonic, byWall] = [this.#until.monotonic - monotonic, this.#until.wall - wall];
    const leftMs = Math.min(byMonotonic, byWall);
    // After a jump, both deadlines become the earlier one. So setting the time of day back neither undoes a sleep nor
    // hides the next.
    if (Math.abs(byMonotonic - byWall) > JUMP_MS) this.#until = { monotonic: monotonic + leftMs, wall: wall + leftMs };
    return Math.max(leftMs, 0);
  }

  /**
   * An attempt whose outcome is unknown may have taken the lease.
   * @param {{ holder: Uint8Array }} recorded
   */
  isOwn({ holder }) {
    return equal(holder, this.#holder);
  }

  /**
   * Asks for the lease, or for its renewal.
   * @param {Operation[]} before
   * @param {AbortSignal} [signal]
   */
  async acquire(before, signal) {
    const [monotonic, wall, nowMs] = [performance.now(), Date.now(), this.#ledger.nowMs()];
    const wasInDoubt = this.#mayBeGranted;
    this.#mayBeGranted = true;
    const outcome = await this.#ledger.attempt([...before, this.#wanted], { signal });
    if (outcome.kind === "failed" || outcome.kind === "rejected") this.#mayBeGranted = wasInDoubt;
    const granted = outcome.kind === "committed" ? outcome.outputs.at(-1) : undefined;
    if (granted?.kind === "lease") {
      // The lease starts at the time of the block that grants it. A faulty primary may backdate that block, so the end
      // that the ledger has recorded limits the deadline too.
      const recordedMs = Number(granted.expiresMs) - nowMs - this.#marginMs / 2;
      const forMs = Math.min(this.#lastsMs - Math.max(this.#marginMs, this.#lastsMs / 5), recordedMs);
      this.fence = granted.fence;
      this.#until = { monotonic: monotonic + forMs, wall: wall + forMs };
    }
    return outcome;
  }

  /** Lets others take the lease at once. If that fails, the lease lasts until it expires. */
  async release() {
    if (this.#mayBeGranted) await this.#release({ timeoutMs: RELEASE_TIMEOUT_MS });
  }

  /**
   * Releases a lease that is held by the clocks, and returns whether the ledger had ended it, as operators can. Only an
   * answer before the deadline tells that from an expiry, so this waits no longer.
   * @param {AbortSignal} [signal]
   */
  async hasEndedEarly(signal) {
    const scope = new Scope(signal).limit(this.leftMs, () => null);
    const output = await this.#release({ signal: scope.signal }).finally(() => scope.end());
    return output?.kind === "done" && !output.existed && this.leftMs > 0;
  }

  /** @param {CallOptions} options */
  async #release(options) {
    const outcome = await this.#ledger.attempt([op.release(this.name, this.#holder)], options).catch(() => null);
    this.#mayBeGranted = outcome === null || outcome.kind === "unknown";
    return outcome?.kind === "committed" ? outcome.outputs[0] : undefined;
  }
}
