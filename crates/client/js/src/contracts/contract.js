// A handle for one contract: its calls, its queries, its keys and its record.
import { InputError } from "../errors.js";
import { asBytes } from "../format/bytes.js";
import { selectorOf } from "../format/changes.js";
import { asContractName } from "../format/contracts.js";
import { appKey } from "../format/leaves.js";
import { keyBytes } from "../format/operations.js";
import { CALL, READ, checkOptions, limitArguments } from "../format/options.js";
import { asDuration } from "../ledger/core.js";
import { TimeUp } from "../ledger/hedging.js";
import { Listing, asLimit, contractSpace } from "../ledger/lists.js";
import { committed } from "../ledger/outcome.js";
import { asLevel } from "../ledger/pages.js";
import { readLeaf } from "../ledger/values.js";
import { sleep } from "../wire/waiting.js";
import { KeyHistory } from "../streams/history.js";
import { changesOf, watch } from "../streams/stream.js";
import { watchCalls } from "./calls.js";
import { decodeJson, encodeRequest } from "./payloads.js";
import { MAX_RECENT, recentCalls } from "./recent.js";
import { provenRecord } from "./records.js";

/** @import { BytesLike } from "../format/bytes.js" */
/** @import { CallOptions, Core } from "../ledger/core.js" */
/** @import { ListOptions } from "../ledger/lists.js" */
/** @import { ListLevel } from "../ledger/pages.js" */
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
   * Runs a request with this client as its sender, and discards the writes. Throws a `QueryFailedError` if the call
   * would fail. Without a key, the sender is 32 zeros. On a private ledger, the key needs the right to call the
   * contract, or to read all its keys.
   * @param {ContractRequest} request @param {CallOptions & ListLevel} [options]
   */
  async query(request, options = {}) {
    checkOptions(options, ["since", "guarantee", ...CALL]);
    const [payload, most] = [encodeRequest(request), this.#core.trust.genesis.params.maxTxBytes];
    if (payload.length > most) {
      throw new InputError(`the request is too large: it has ${payload.length} bytes, and may have ${most}`, {
        code: "Q0404",
      });
    }
    return this.#core.result(options, (signal) => this.#queries.run(this.name, payload, asLevel(options), signal));
  }

  /**
   * Reads one of the contract's keys; by default `current`: linearizable and proven. `value` is null if the key is
   * absent. This works while the contract is paused, and so does `keys`.
   * @param {BytesLike} key @param {CallOptions & Freshness} [options]
   */
  async get(key, options = {}) {
    checkOptions(options, READ);
    const stateKey = appKey(this.name, keyBytes(key));
    return this.#core.result(options, async (signal) => {
      const { leaf, ...place } = await readLeaf(this.#core, stateKey, options, signal);
      return { value: leaf, ...place };
    });
  }

  /**
   * The contract's keys with a prefix, in order, with their values.
   * @param {BytesLike} [prefix]
   * @param {Omit<ListOptions, "limit">} [options]
   */
  keys(prefix = "", options = {}) {
    checkOptions(options, ["after", "pageSize", "since", "guarantee", ...CALL]);
    return new Listing(this.#core, contractSpace(this.name), prefix, options, (entry) => entry);
  }

  /**
   * The contract's committed calls from the block `from` on; by default from the next new block. With `failed`, also
   * those that have failed. It shows only the transactions that name this contract, and no messages from other
   * contracts. On a private ledger, its key needs the right to read all keys of the contract, or with `failed` everything.
   * @param {import("../streams/stream.js").WatchOptions & { failed?: boolean }} [options]
   */
  watch(options = {}) {
    checkOptions(options, ["from", "failed", "guarantee", "signal"]);
    return watchCalls(this.#core, this.name, options);
  }

  /**
   * Every write to the contract's keys with a prefix, as the client's `watch` gives those of `kv`. That includes the
   * writes for messages from other contracts.
   * @param {BytesLike} [prefix] @param {{ from?: bigint | number, signal?: AbortSignal }} [options]
   */
  watchKeys(prefix = "", options = {}) {
    checkOptions(options, ["from", "signal"]);
    return watch(this.#core, selectorOf(appKey(this.name, asBytes(prefix, "the prefix")), false), options, changesOf);
  }

  /**
   * The writes of one of the contract's keys, newest first. Members know those since their upgrade to release 0.5.
   * @param {BytesLike} key @param {import("../streams/history.js").HistoryOptions} [options]
   */
  history(key, options = {}) {
    checkOptions(options, ["before", "downTo", "maxBlocks", "signal"]);
    return new KeyHistory(this.#core, appKey(this.name, asBytes(key, "the key")), options);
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
limitArguments("contract", Contract.prototype, { attempt: 2, call: 2, query: 2 });
