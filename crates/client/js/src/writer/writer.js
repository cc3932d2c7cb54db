// The writer, which joins concurrent writes into shared transactions. Every replica verifies, indexes and proves each
// transaction, and the writes in one share that cost.
/// <reference lib="esnext.disposable" preserve="true" />

import { ClientError, InputError } from "../errors.js";
import { hex } from "../format/bytes.js";
import { checkOptions, checkSurplus } from "../format/options.js";
import { encodeOperations, op } from "../format/operations.js";
import { abortable } from "../wire/waiting.js";
import { Account, Writers } from "./account.js";
import { Queue } from "./queue.js";
import { Courier } from "./sending.js";

/** @import { BytesLike } from "../format/bytes.js" */
/** @import { Operation } from "../format/operations.js" */
/** @import { Flight } from "./queue.js" */
/** @import { Written } from "./results.js" */
/** @import { WriterLedger } from "./sending.js" */

// A payload begins with the count of its operations.
const COUNT_BYTES = 4;
// The writer stops waiting for its callers after so many microtasks in a row that bring no write.
const EMPTY_TURNS = 32;

/**
 * Joins writes into shared transactions. Create one with `ledger.writer()`, and share it.
 *
 * A write takes its place in the order at its call. The writes to one key or topic take effect in that order, each at
 * most once. A write's promise rejects with an `InputError` or a `WriteError`. Nobody has to await it: `flush` reports
 * the failure too, or else the client's `close`. By default, the writer sends no write after one that has failed.
 */
export class Writer {
  #ledger;
  #courier;
  #queue;
  #writers;
  #account;
  #isScheduled = false;
  #isClosed = false;
  /** @type {{promise: Promise<void>, resolve: () => void} | null} */
  #room = null;

  /**
   * @param {WriterLedger} ledger
   * @param {{stopOnFailure?: boolean}} [options]
   * @param {Writers} [writers] Those of the same client.
   */
  constructor(ledger, { stopOnFailure = true } = {}, writers = new Writers()) {
    if (typeof stopOnFailure !== "boolean") throw new InputError("stopOnFailure must be true or false");
    this.#writers = writers;
    this.#account = new Account(writers);
    this.#ledger = ledger;
    this.#courier = new Courier(ledger);
    this.#queue = new Queue(ledger.room, stopOnFailure);
  }

  /**
   * Sets a key.
   * @param {BytesLike} key
   * @param {BytesLike} value
   * @param {...never} surplus
   */
  put(key, value, ...surplus) {
    return this.#write("writer.put", 2, surplus, () => [op.put(key, value)]);
  }

  /**
   * Sets a key that expires `lastsMs` after the time of its block.
   * @param {BytesLike} key
   * @param {BytesLike} value
   * @param {bigint | number} lastsMs
   * @param {...never} surplus
   */
  putFor(key, value, lastsMs, ...surplus) {
    return this.#write("writer.putFor", 3, surplus, () => [op.put(key, value), op.expire(key, lastsMs)]);
  }

  /**
   * Deletes a key. The write commits even if the key is absent.
   * @param {BytesLike} key
   * @param {...unknown} surplus
   */
  delete(key, ...surplus) {
    return this.#write("writer.delete", 1, surplus, () => [op.delete(key)]);
  }

  /**
   * Appends an entry to a topic. The result has the `index` of the entry.
   * @param {BytesLike} topic
   * @param {BytesLike} entry
   * @param {...never} surplus
   */
  append(topic, entry, ...surplus) {
    return this.#write("writer.append", 2, surplus, () => [op.append(topic, entry)]);
  }

  /**
   * Waits while the queue is full. A loop that does not await its writes awaits this, so that its memory is bounded.
   * If the writer has stopped, it throws the failure.
   * @param {{signal?: AbortSignal}} [options]
   */
  async drain(options = {}) {
    checkOptions(options, ["signal"], "writer.drain");
    const { signal } = options;
    while (this.#queue.isFull) {
      if (this.#room === null) {
        let resolve = () => {};
        this.#room = { promise: new Promise((done) => (resolve = done)), resolve };
      }
      await abortable(this.#room.promise, signal);
    }
    const { stopped } = this.#queue;
    if (stopped === null) return;
    await this.flush({ signal });
    throw stopped.error;
  }

  /**
   * Waits until all earlier writes have their result. Throws the error of the first that has failed since the last
   * flush. `signal` ends only the wait.
   * @param {{signal?: AbortSignal}} [options]
   * @returns {Promise<void>}
   */
  async flush(options = {}) {
    checkOptions(options, ["signal"], "writer.flush");
    const { signal } = options;
    signal?.throwIfAborted();
    const end = this.#queue.taken;
    /** @type {Promise<import("./flushes.js").Earliest>} */
    const flushed = new Promise((resolve) => this.#queue.flush((failure) => (resolve(failure), !signal?.aborted)));
    this.#queue.answerFlushes();
    const failure = await abortable(flushed, signal);
    this.#account.forgetBelow(end);
    if (failure !== null) throw failure.error;
  }

  /**
   * Refuses further writes, and flushes.
   * @param {{signal?: AbortSignal}} [options]
   */
  async close(options = {}) {
    checkOptions(options, ["signal"], "writer.close");
    this.#isClosed = true;
    return this.flush(options);
  }

  /** For `await using`. */
  async [Symbol.asyncDispose]() {
    await this.close();
  }

  /**
   * @param {string} call
   * @param {number} count How many arguments the call takes.
   * @param {unknown[]} surplus
   * @param {() => Operation[]} build
   * @returns {Promise<Written>}
   */
  #write(call, count, surplus, build) {
    // No flush will report this error, so it may count as unhandled.
    if (this.#isClosed) return Promise.reject(new ClientError("the writer was closed: make a new one"));
    if (this.#writers.isClosed) return Promise.reject(new ClientError("the client was closed"));
    const written = this.#account.enter(this.#queue.taken, (resolve, reject) => {
      try {
        checkSurplus(call, count, surplus);
        this.#queue.push(this.#encode(build(), resolve, reject));
      } catch (error) {
        this.#queue.pushInvalid(error);
        reject(error);
      }
    });
    this.#schedule(0);
    return written;
  }

  /**
   * @param {Operation[]} operations
   * @param {(written: Written) => void} resolve
   * @param {(error: unknown) => void} reject
   */
  #encode(operations, resolve, reject) {
    const { room, mostBytes } = this.#ledger;
    const bytes = encodeOperations(operations).subarray(COUNT_BYTES);
    if (bytes.length > room) {
      throw new InputError(
        `the write is too large: a transaction may have ${mostBytes} bytes, and with this write alone it has ` +
          `${mostBytes - room + bytes.length}; split the value, or store it elsewhere and write its hash`,
        { code: "Q0404" },
      );
    }
    const [first] = /** @type {({key: Uint8Array} | {topic: Uint8Array})[]} */ (operations);
    const target = "topic" in first ? { name: first.topic, isTopic: true } : { name: first.key, isTopic: false };
    const id = (target.isTopic ? "topic " : "key ") + hex(target.name);
    return { target, id, bytes, operations: operations.length, resolve, reject };
  }

  /**
   * Sends what may leave. Callers that have just been answered run first, since most write again at once. Otherwise
   * the first of them would get a block of its own, and all others would wait for it. A timer would not do, because
   * browsers delay timers.
   * @param {number} answered
   */
  async #schedule(answered) {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    const enough = this.#queue.taken + answered;
    let emptyTurns = 0;
    do {
      const before = this.#queue.taken;
      await null;
      emptyTurns = this.#queue.taken > before ? 0 : emptyTurns + 1;
    } while (this.#queue.taken < enough && emptyTurns < EMPTY_TURNS);
    this.#isScheduled = false;
    const doubt = this.#queue.nextDoubt();
    if (doubt !== null) void this.#settle(doubt);
    for (const flight of this.#queue.departures()) void this.#send(flight);
  }

  /** @param {Flight} flight */
  async #send(flight) {
    await this.#courier.execute(flight.payload).then(
      (outcome) => this.#queue.onOutcome(flight, outcome),
      (error) => this.#queue.onUnsent(flight, error),
    );
    this.#goOn(flight.entries.length);
  }

  /** @param {import("./sending.js").Doubt} doubt */
  async #settle(doubt) {
    await this.#courier.settle(doubt).then(
      () => this.#queue.onSettled(),
      (error) => this.#queue.onUnsettled(error),
    );
    this.#goOn(0);
  }

  /** @param {number} answered */
  #goOn(answered) {
    this.#queue.answerFlushes();
    if (!this.#queue.isFull) {
      this.#room?.resolve();
      this.#room = null;
    }
    void this.#schedule(answered);
  }
}
// An engine without `Symbol.asyncDispose` has named that method "undefined".
Reflect.deleteProperty(Writer.prototype, "undefined");
