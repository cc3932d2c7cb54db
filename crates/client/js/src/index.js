// The client for Quorate ledgers. Browsers can load this file as it is.
/// <reference lib="esnext.disposable" preserve="true" />
import { asBytes } from "./format/bytes.js";
import { selectorOf } from "./format/changes.js";
import { kvKey, topicKey } from "./format/leaves.js";
import { keyBytes, topicBytes } from "./format/operations.js";
import { Contract } from "./contracts/contract.js";
import { Queries } from "./contracts/queries.js";
import { readContracts } from "./contracts/records.js";
import { CALL, READ, checkOptions, limitArguments } from "./format/options.js";
import { LedgerClient } from "./ledger/client.js";
import { prepare } from "./ledger/connect.js";
import { asLevel } from "./ledger/pages.js";
import { lockLedger } from "./lock/ledger.js";
import { lock } from "./lock/lock.js";
import { entries } from "./streams/entries.js";
import { KeyHistory } from "./streams/history.js";
import { blocks, changesOf, entriesOf, onRelease, watch } from "./streams/stream.js";
import { TopicHistory } from "./streams/topic-history.js";
import { Writers } from "./writer/account.js";
import { writerLedger } from "./writer/sending.js";
import { Writer } from "./writer/writer.js";

/** @import { BytesLike } from "./format/bytes.js" */
/** @import { ListFreshness } from "./ledger/pages.js" */
/** @import { LockOptions } from "./lock/lock.js" */
/** @import { HistoryOptions } from "./streams/history.js" */
/** @import { StreamOptions, WatchOptions } from "./streams/stream.js" */

export * from "./offline.js";
export { Contract };
export { QueryFailedError } from "./contracts/queries.js";
export { NotCommittedError, describeOutcome } from "./ledger/outcome.js";
export { LeaseHeldError, LeaseLostError, LeaseRefusedError, LeaseTimeoutError } from "./lock/errors.js";
export { BlocksError } from "./streams/feeds.js";
export { NotSentError, WriteError } from "./writer/results.js";
export { Writer };
export { NoAnswerError } from "./wire/grpc.js";
export { decodeMessage, encodeMessage } from "./wire/protobuf.js";
export { grpcWeb } from "./wire/web.js";

/** @typedef {import("./contracts/calls.js").Call} Call */
/** @typedef {import("./ledger/lists.js").ContractEntry} ContractEntry */
/** @typedef {import("./contracts/queries.js").QueryAnswer} QueryAnswer */
/** @typedef {import("./contracts/recent.js").RecentCalls} RecentCalls */
/** @typedef {import("./ledger/blocks.js").Block} Block */
/** @typedef {import("./ledger/core.js").CallOptions} CallOptions */
/** @typedef {import("./ledger/core.js").FalseAnswer} FalseAnswer */
/** @typedef {import("./ledger/outcome.js").Committed} Committed */
/** @typedef {import("./ledger/outcome.js").Outcome} Outcome */
/** @typedef {import("./ledger/roles.js").Role} Role */
/** @typedef {import("./ledger/session.js").Sessions} Sessions */
/** @typedef {import("./ledger/values.js").Value} Value */
/** @typedef {import("./lock/lock.js").Guard} Guard */
/** @typedef {import("./streams/entries.js").Entry} Entry */
/** @typedef {import("./streams/stream.js").Change} Change */
/** @typedef {import("./streams/stream.js").FollowedBlock} FollowedBlock */
/** @typedef {import("./streams/topic-history.js").PastEntry} PastEntry */
/** @typedef {import("./streams/history.js").PastWrite} PastWrite */
/** @typedef {import("./writer/results.js").Written} Written */
/** @typedef {import("./wire/grpc.js").Transport} Transport */
/** @typedef {import("./wire/messages.js").Messages} Messages */

/** By what the clients from `withKey` share. @type {WeakMap<object, Writers>} */
const WRITERS = new WeakMap();

/** A client that talks to several gateways and trusts none of them. `connect` makes one. */
export class Ledger extends LedgerClient {
  #queries = new Queries(this.core, this.sender.key);
  #locks = lockLedger(this.core, this.sender, {
    attempt: (operations, options) => this.attempt(operations, options),
    onRelease: onRelease.bind(null, this.core),
  });

  /**
   * A topic's entries from the index `from` on, each proven, and with its author unless its `unproven` says otherwise.
   * The timeout applies to each step. `authors: false` proves no author, and reads the whole topic.
   * @param {BytesLike} topic @param {import("./streams/entries.js").EntryOptions} [options]
   */
  entries(topic, options = {}) {
    checkOptions(options, ["from", "authors", ...CALL]);
    return entries(this.core, topic, options);
  }

  /**
   * All blocks from a height on, verified and without gaps. The stream has no end.
   * @param {bigint | number} [from] @param {StreamOptions} [options]
   */
  blocks(from = 1n, options = {}) {
    checkOptions(options, ["guarantee", "signal"]);
    return blocks(this.core, from, options);
  }

  /**
   * Every change of the keys with a prefix, from the block `from` on; by default from the next new block.
   * @param {BytesLike} [prefix] @param {WatchOptions} [options]
   */
  watch(prefix = "", options = {}) {
    checkOptions(options, ["from", "guarantee", "signal"]);
    return watch(this.core, selectorOf(kvKey(asBytes(prefix, "the prefix")), false), options, changesOf);
  }

  /**
   * Every new entry of a topic, from the block `from` on; by default from the next new block.
   * @param {BytesLike} topic @param {WatchOptions} [options]
   */
  watchTopic(topic, options = {}) {
    checkOptions(options, ["from", "guarantee", "signal"]);
    return watch(this.core, selectorOf(topicKey(topicBytes(topic)), true), options, entriesOf);
  }

  /** The proven writes of a key, newest first. @param {BytesLike} key @param {HistoryOptions} [options] */
  history(key, options = {}) {
    checkOptions(options, ["before", "downTo", "maxBlocks", "signal"]);
    return new KeyHistory(this.core, kvKey(keyBytes(key)), options);
  }

  /**
   * The proven entries of a topic, newest first. With `before`, only those with a lower index.
   * @param {BytesLike} topic @param {{ before?: bigint | number, signal?: AbortSignal }} [options]
   */
  topicHistory(topic, options = {}) {
    checkOptions(options, ["before", "signal"]);
    return new TopicHistory(this.core, topic, options);
  }

  /**
   * Runs `body` while this client holds a lease, and returns its result. The body's signal is aborted before the lease
   * can have ended. If that happens, `lock` throws a `LeaseLostError` once the body has ended.
   * @template T
   * @param {BytesLike} name
   * @param {(guard: Guard, signal: AbortSignal) => T | PromiseLike<T>} body
   * @param {LockOptions} [options]
   * @returns {Promise<T>}
   */
  lock(name, body, options) {
    return lock(this.#locks, name, body, options);
  }

  /**
   * Makes a writer, which joins writes into shared transactions. It sends no write after one that has failed, unless
   * `stopOnFailure` is false.
   * @param {{ stopOnFailure?: boolean }} [options]
   */
  writer(options = {}) {
    checkOptions(options, ["stopOnFailure"]);
    return new Writer(writerLedger(this.core, this.sender), options, this.#writers);
  }

  get #writers() {
    const writers = WRITERS.get(this.core) ?? new Writers();
    WRITERS.set(this.core, writers);
    return writers;
  }

  /**
   * A handle for a contract, which need not exist yet.
   * @param {string} name
   */
  contract(name) {
    return new Contract(name, this.core, this.sender, this.#queries);
  }

  /**
   * The `contracts` in the order of their names.
   * @param {CallOptions & ListFreshness} [options]
   */
  async contracts(options = {}) {
    checkOptions(options, READ);
    return this.core.result(options, (signal) => readContracts(this.core, asLevel(options), signal));
  }

  /**
   * Waits for the writes of all writers, and then ends all calls and connections, also those of the clients from
   * `withKey`. Throws if one of those writes fails, or an earlier one has failed unnoticed.
   */
  async close() {
    const flushed = this.#writers.close();
    if (this.#writers.open.size > 0) await flushed.catch(() => {});
    this.core.close();
    return flushed;
  }

  /** For `await using`. */
  async [Symbol.asyncDispose]() {
    await this.close();
  }
}
limitArguments("ledger", Ledger.prototype, { writer: 1, contract: 1, lock: 3 });
// An engine without that symbol has named the method "undefined".
Reflect.deleteProperty(Ledger.prototype, "undefined");

/**
 * Makes a client. With the text of the genesis, no gateway needs to be up: connections open later.
 * @param {import("./ledger/connect.js").ConnectOptions} options
 */
export async function connect(options) {
  return new Ledger(...(await prepare(options)));
}
