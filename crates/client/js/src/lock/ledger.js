// What a lock needs from its client. Tests put a scripted ledger in its place.

import { QuorateError } from "../errors.js";
import { compare, concat } from "../format/bytes.js";
import { provenRightsOf } from "../ledger/roles.js";
import { provenLease } from "../ledger/values.js";

/** @import { Lease } from "../format/leaves.js" */
/** @import { Operation } from "../format/operations.js" */
/** @import { CallOptions, Core } from "../ledger/core.js" */
/** @import { Outcome } from "../ledger/outcome.js" */
/** @import { Sender } from "../ledger/sender.js" */
/**
 * @typedef {{ lease: Lease | null, height: bigint, timeMs: bigint, guarantee: string }} Look
 * @typedef {{ turns: import("../wire/waiting.js").Turns, waiters: number, mayLock: boolean }} Line One client's waiters
 *   for one lease. Only the first of them asks the ledger.
 *
 * @typedef {object} LockLedger
 * @property {number} maxClockSkewMs
 * @property {AbortSignal} [closed] Aborted when the client is closed, which can then renew nothing.
 * @property {() => number} nowMs The time of day, corrected by the gateways' clocks.
 * @property {(operations: Operation[], options: CallOptions) => Promise<Outcome>} attempt
 * @property {(name: Uint8Array, signal: AbortSignal) => Promise<Look | null>} look Null if the read fails.
 * @property {(name: Uint8Array, signal: AbortSignal) => Promise<boolean>} isBarred Whether a read shows that the ledger
 *   would refuse the key even a free lease.
 * @property {(name: Uint8Array, from: bigint, signal: AbortSignal, listener: () => void) => Promise<void>} onRelease
 *   Follows the blocks, and reports each that may have freed the lease.
 * @property {Map<string, Line>} lines The client's waiters, by the lease's name in hex.
 */

// These reads only spare a transaction, so they must not delay one for long.
const READ_TIMEOUT_MS = 4_000;
// In a grant on `kv`, the name of a lease follows this byte.
const LEASES = Uint8Array.of(3);

/**
 * @param {Core} core @param {Sender} sender @param {Pick<LockLedger, "attempt" | "onRelease">} calls
 * @returns {LockLedger}
 */
export function lockLedger(core, sender, calls) {
  /** @template T @param {AbortSignal} signal @param {(signal: AbortSignal) => Promise<T>} read */
  const tried = (signal, read) =>
    core.within({ signal, timeoutMs: Math.min(core.timeoutMs, READ_TIMEOUT_MS) }, read).catch((error) => {
      signal.throwIfAborted();
      if (error instanceof QuorateError) return null;
      throw error;
    });
  /** @returns {import("../ledger/state.js").Freshness} */
  const newest = () => ({ guarantee: core.readIndex.hasEnoughGateways ? "current" : "proven", atLeast: core.height });
  return {
    ...calls,
    maxClockSkewMs: Number(core.trust.genesis.params.maxClockSkewMs),
    closed: core.closed,
    lines: new Map(),
    nowMs: () => core.clock.now(),
    look: (name, signal) => tried(signal, (signal) => provenLease(core, name, newest(), signal)),
    async isBarred(name, signal) {
      const [{ key }, place] = [sender, concat(LEASES, name)];
      if (!key) return true;
      const rights = await tried(signal, (signal) => provenRightsOf(core, key.publicKey, newest(), signal));
      if (!rights) return false;
      /** @param {import("../format/roles.js").Grant} grant */
      const allows = ({ app, from, to, write }) =>
        write && (app ?? "kv") === "kv" && compare(from, place) <= 0 && (!to || compare(place, to) < 0);
      return !rights.maySend || rights.isExhausted || !rights.roles.some(({ grants }) => grants.some(allows));
    },
  };
}
