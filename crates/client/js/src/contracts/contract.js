// A handle for one contract: its calls, its queries and its record.
import { asU64 } from "../format/bytes.js";
import { asContractName } from "../format/contracts.js";
import { CALL, READ, checkOptions } from "../format/options.js";
import { asDuration } from "../ledger/core.js";
import { TimeUp } from "../ledger/hedging.js";
import { asLimit } from "../ledger/lists.js";
import { committed } from "../ledger/outcome.js";
import { sleep } from "../wire/waiting.js";
import { decodeJson, encodeRequest } from "./payloads.js";
import { MAX_RECENT, recentCalls } from "./recent.js";
import { provenRecord } from "./records.js";

/** @import { CallOptions, Core } from "../ledger/core.js" */
/** @import { Sender } from "../ledger/sender.js" */
/** @import { Freshness } from "../ledger/state.js" */
/** @import { ContractRequest } from "./payloads.js" */
/** @import { Queries } from "./queries.js" */

// The pauses before a busy call is signed again. No debt lasts longer than a second.
const [MIN_PAUSE_MS, MAX_PAUSE_MS] = [100, 1_000];

export class Contract {
  #core;
  #sender;
  #queries;

  /** @param {string} name @param {Core} core @param {Sender} sender @param {Queries} queries */
  constructor(name, core, sender, queries) {
    /** @readonly */
    this.name = asContractName(name);
    this.#core = core;
    this.#sender = sender;
    this.#queries = queries;
  }

  /**
   * Sends a request in a transaction, and returns its outcome. While a receipt proves that the call was busy, signs it
   * again after a pause, until the timeout. So the call takes effect at most once.
   * @param {ContractRequest} request @param {CallOptions} [options]
   */
  async attempt(request, options = {}) {
    checkOptions(options, CALL);
    const { signal, timeoutMs = this.#core.timeoutMs } = options;
    const call = this.#sender.request(this.name, encodeRequest(request));
    let begun = performance.now();
    const end = begun + asDuration(timeoutMs, "timeoutMs");
    let outcome = await this.#sender.attempt(call, options);
    for (let ms = MIN_PAUSE_MS; outcome.kind === "failed" && outcome.isBusy; ms = Math.min(2 * ms, MAX_PAUSE_MS)) {
      const now = performance.now();
      // A known failure is more useful than a last attempt whose outcome stays unknown.
      if (now + 2 * (ms + now - begun) >= end) break;
      try {
        await this.#core.within({ signal, timeoutMs: Infinity }, (signal) => sleep(ms, signal));
        begun = performance.now();
        outcome = await this.#sender.attempt(call, { signal, timeoutMs: Math.max(end - begun, 0) });
      } catch (error) {
        if (error instanceof TimeUp || signal?.aborted || this.#core.closed.aborted) break;
        throw error;
      }
    }
    return outcome;
  }

  /**
   * Like `attempt`, but throws a `NotCommittedError` unless the call commits. `value` is the output as JSON, or
   * `undefined` if it is no JSON.
   * @param {ContractRequest} request @param {CallOptions} [options]
   */
  async call(request, options) {
    const outcome = committed(await this.attempt(request, options));
    return Object.assign(outcome, { value: decodeJson(outcome.output) });
  }

  /**
   * Lets one gateway run a request with this client as its sender, and discard the writes. Throws a `QueryFailedError`
   * if the call would fail. An honest answer includes every call that was acknowledged before, but A GATEWAY CAN LIE.
   * With `since`, any state from that block on will do, which needs no quorum.
   * @param {ContractRequest} request @param {CallOptions & { since?: bigint | number }} [options]
   */
  async query(request, options = {}) {
    checkOptions(options, ["since", ...CALL]);
    const { payload } = this.#sender.request(this.name, encodeRequest(request));
    const since = options.since === undefined ? null : asU64(options.since, "since");
    const lowest = async (/** @type {AbortSignal} */ signal) =>
      since ?? (await provenRecord(this.#core, this.name, {}, signal)).height;
    return this.#core.result(options, (signal) => this.#queries.run(this.name, payload, lowest, signal));
  }

  /**
   * The contract's `record`, proven. It is null if the ledger has no such contract.
   * @param {CallOptions & Freshness} [options]
   */
  async record(options = {}) {
    checkOptions(options, READ);
    return this.#core.result(options, (signal) => provenRecord(this.#core, this.name, options, signal));
  }

  /**
   * The last calls that one gateway remembers; by default 20. Each outcome is proven. The choice of calls, their fuel
   * and the totals are that gateway's word.
   * @param {CallOptions & { limit?: number }} [options]
   */
  async recentCalls(options = {}) {
    checkOptions(options, ["limit", ...CALL]);
    const limit = asLimit(options.limit ?? 20, MAX_RECENT);
    return this.#core.result(options, (signal) => recentCalls(this.#core, this.name, limit, signal));
  }
}
