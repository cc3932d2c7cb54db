// Chooses the gateway for each step of a long read of a topic.
//
// The read stays with a gateway while it delivers. But that one could drip entries. So if it takes too long for a
// page's worth, it gets rivals, and the next step goes to another. The time then doubles, since the link may be slow.

import { DELIVERING_HEDGE_MS, LIST_HEDGE_MS, race } from "../ledger/hedging.js";
import { MAX_ITEMS } from "../ledger/lists.js";

/** @import { Core } from "../ledger/core.js" */
/** @import { Gateway } from "../ledger/gateway.js" */

const PATIENCE_MS = 10_000;
// This many bytes are worth as much as one more entry.
const ENTRY_BYTES = 1_000;

export class Pace {
  #core;
  /** @type {Gateway | undefined} The one that has delivered last. */
  #gateway;
  #turns = 0;
  #delivered = 0;
  #patienceMs = PATIENCE_MS;
  /** When the next page's worth is due. Between two steps, the time stands still at `#leftMs`. */
  #due = 0;
  #leftMs = PATIENCE_MS;

  /** @param {Core} core */
  constructor(core) {
    this.#core = core;
  }

  /** @param {Uint8Array} entry One that has arrived during a step. */
  note(entry) {
    this.#delivered += 1 + entry.length / ENTRY_BYTES;
    if (this.#delivered >= MAX_ITEMS) [this.#delivered, this.#due] = [0, performance.now() + this.#patienceMs];
  }

  /** @template T @param {(gateway: Gateway, signal: AbortSignal) => Promise<T>} ask @param {AbortSignal} signal */
  async step(ask, signal) {
    if (this.#leftMs <= 0) {
      const { gateways } = this.#core;
      // It comes last, in case the next one fails.
      if (this.#gateway) this.#gateway.isSilent = true;
      if (gateways[++this.#turns % gateways.length] === this.#gateway) this.#turns++;
      this.#gateway = gateways[this.#turns % gateways.length];
      this.#leftMs = this.#patienceMs *= 2;
    }
    this.#due = performance.now() + this.#leftMs;
    const hedgeMs = this.#gateway ? DELIVERING_HEDGE_MS : LIST_HEDGE_MS;
    const result = await race(this.#core, ask, signal, { prefer: this.#gateway, hedgeMs, due: () => this.#due });
    this.#leftMs = this.#due - performance.now();
    if ("found" in result) this.#gateway = result.gateway;
    return result;
  }
}
