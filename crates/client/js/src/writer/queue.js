// The rules of a writer: which writes leave together, and what each caller is told. Nothing here waits or sends.
//
// Writes are numbered in the order of their calls, and a transaction takes a run of them from the front. The ledger
// may order two transactions in flight either way. So a run ends before a write whose key or topic is in flight, and
// nothing leaves while an earlier transaction is in doubt.

import { concatAll } from "../format/bytes.js";
import { u32 } from "../format/layout.js";
import { MAX_OPERATIONS } from "../format/operations.js";
import { withJson } from "../json-form.js";
import { NotCommittedError } from "../ledger/outcome.js";
import { Flushes } from "./flushes.js";
import { NotSentError, WriteError } from "./results.js";

/** @import { Committed, Outcome } from "../ledger/outcome.js" */
/** @import { Target, Written } from "./results.js" */
/** @import { Doubt } from "./sending.js" */

const MAX_IN_FLIGHT = 32;
// A gateway lets this much of one sender wait, and a long link needs several blocks under way.
const MAX_BYTES_IN_FLIGHT = 4 << 20;
// The queue is full when its unfinished writes take this many bytes, each with some more for its promise.
const QUEUE_BYTES = 4 << 20;
const WRITE_OVERHEAD_BYTES = 256;
const STOPPED = "the writer has stopped at an earlier failure (make a new one, or pass stopOnFailure: false)";

/**
 * @typedef {object} Write
 * @property {Target} target
 * @property {string} id Equal for the writes to one target.
 * @property {Uint8Array} bytes What the write adds to a payload.
 * @property {number} operations
 * @property {(written: Written) => void} resolve
 * @property {(error: unknown) => void} reject
 *
 * @typedef {Write & {number: number}} Entry
 * @typedef {{entries: Entry[], ids: Set<string>, bytes: number, payload: Uint8Array}} Flight
 */

export class Queue {
  #room;
  #stopsOnFailure;
  // A failed write halves this and a commit doubles it, so that many failures do not resend the same neighbours
  // again and again.
  #mostWrites = MAX_OPERATIONS;
  #nextNumber = 0;
  /** @type {Entry[]} The writes that are not in flight, sorted by number. */
  #waiting = [];
  #waitingBytes = 0;
  #unfinishedBytes = 0;
  /** @type {Set<Flight>} */
  #flights = new Set();
  /** @type {Doubt[]} */
  #doubts = [];
  /** @type {number | null} While the first doubt is being settled: the first write that came after the attempt began. */
  #settling = null;
  /** @type {{number: number, error: unknown} | null} The earliest write that has stopped the writer. */
  #stopped = null;
  #flushes = new Flushes();

  /**
   * @param {number} room How many bytes of operations fit into a transaction.
   * @param {boolean} stopsOnFailure
   */
  constructor(room, stopsOnFailure) {
    this.#room = room;
    this.#stopsOnFailure = stopsOnFailure;
  }

  get isFull() {
    return this.#unfinishedBytes >= QUEUE_BYTES;
  }

  get stopped() {
    return this.#stopped;
  }

  /** How many writes the queue has taken so far. */
  get taken() {
    return this.#nextNumber;
  }

  /** @param {Write} write */
  push(write) {
    this.#unfinishedBytes += write.bytes.length + WRITE_OVERHEAD_BYTES;
    this.#enqueue({ ...write, number: this.#nextNumber++ });
  }

  /**
   * Gives an invalid write its place in the order, which `flush` and `stopOnFailure` need.
   * @param {unknown} error
   */
  pushInvalid(error) {
    this.#noteFailure(this.#nextNumber++, error);
  }

  /** @param {import("./flushes.js").Flush["answer"]} answer */
  flush(answer) {
    this.#flushes.add(this.#nextNumber, answer);
  }

  answerFlushes() {
    const flying = [...this.#flights].map((flight) => flight.entries[0].number);
    this.#flushes.finishBelow(Math.min(this.#waiting[0]?.number ?? this.#nextNumber, ...flying));
  }

  /**
   * Takes the writes that should leave now. An idle writer sends at once. A later transaction costs a further block,
   * so it waits until it is full. It then takes the remaining writes along into that block.
   */
  departures() {
    const isFull = this.#waiting.length >= this.#mostWrites || this.#waitingBytes >= this.#room;
    if (this.#doubts.length > 0 || (this.#flights.size > 0 && !isFull)) return [];
    const leaving = [];
    for (let count = this.#nextRun(); count > 0; count = this.#nextRun()) {
      const entries = this.#take(0, count);
      const operations = entries.reduce((sum, entry) => sum + entry.operations, 0);
      const payload = concatAll([u32(operations), ...entries.map((entry) => entry.bytes)]);
      const flight = { entries, payload, bytes: size(entries), ids: new Set(entries.map((entry) => entry.id)) };
      this.#flights.add(flight);
      leaving.push(flight);
    }
    return leaving;
  }

  /** How many of the waiting writes the next transaction may take. */
  #nextRun() {
    const flights = [...this.#flights];
    const flying = flights.reduce((sum, flight) => sum + flight.bytes, Math.min(this.#waitingBytes, this.#room));
    if (flights.length === MAX_IN_FLIGHT || (flights.length > 0 && flying > MAX_BYTES_IN_FLIGHT)) return 0;
    let [count, operations, bytes] = [0, 0, 0];
    for (const entry of this.#waiting) {
      operations += entry.operations;
      bytes += entry.bytes.length;
      if (count === this.#mostWrites || operations > MAX_OPERATIONS || bytes > this.#room) break;
      if (flights.some((flight) => flight.ids.has(entry.id))) break;
      count += 1;
    }
    return this.#withoutSplitTarget(count);
  }

  /**
   * Shortens a run by less than half, if it would end amid the writes to one key. The rest of those would have to
   * wait for this run, and all later writes with them.
   * @param {number} count
   */
  #withoutSplitTarget(count) {
    let same = 0;
    while (same < count && this.#waiting[count - 1 - same].id === this.#waiting[count]?.id) same += 1;
    return 2 * same < count ? count - same : count;
  }

  /**
   * @param {Flight} flight
   * @param {Outcome} outcome
   */
  onOutcome(flight, outcome) {
    this.#flights.delete(flight);
    if (outcome.kind === "committed") return this.#commit(flight.entries, outcome);
    const cause = new NotCommittedError(outcome);
    if (outcome.kind === "refused" || outcome.kind === "unknown") this.#doubts.push(outcome);
    const what = cause.mayStillCommit ? "may still commit" : "did not commit";
    const guilty = culprit(flight.entries, outcome);
    for (const entry of guilty ? [guilty] : flight.entries)
      this.#fail(entry, new WriteError(entry.target, what, cause));
    if (guilty === undefined) return;
    // The transaction had no effect, so the other writes are sent again.
    this.#mostWrites = Math.ceil(flight.entries.length / 2);
    for (const entry of flight.entries) if (entry !== guilty) this.#enqueue(entry);
  }

  /**
   * @param {Flight} flight
   * @param {unknown} error Why its transaction never left.
   */
  onUnsent(flight, error) {
    this.#flights.delete(flight);
    this.#giveUp(flight.entries, "the client could not send it", error);
  }

  /**
   * @param {Entry[]} entries
   * @param {Committed} outcome
   */
  #commit(entries, outcome) {
    this.#mostWrites = Math.min(2 * this.#mostWrites, MAX_OPERATIONS);
    const { height, outputs, receipt } = outcome;
    let position = 0;
    for (const entry of entries) {
      const output = outputs[position];
      const index = output?.kind === "appended" ? output.index : null;
      const existed = output?.kind === "done" ? output.existed : null;
      this.#release(entry);
      entry.resolve(withJson({ height, index, existed, position, outcome, receipt }));
      position += entry.operations;
    }
  }

  /** A transaction to settle, if writes are waiting for that and no attempt is under way. */
  nextDoubt() {
    if (this.#doubts.length === 0 || this.#settling !== null || this.#waiting.length === 0) return null;
    this.#settling = this.#nextNumber;
    return this.#doubts[0];
  }

  onSettled() {
    this.#settling = null;
    this.#doubts.shift();
  }

  /**
   * Fails the writes that have waited for the whole attempt. Later ones get an attempt of their own.
   * @param {unknown} error
   */
  onUnsettled(error) {
    const waited = this.#take(0, this.#placeOf(this.#settling ?? 0));
    this.#settling = null;
    this.#giveUp(waited, "an earlier transaction has no final outcome and could overtake it", error);
  }

  /**
   * How many waiting writes have a lower number.
   * @param {number} number
   */
  #placeOf(number) {
    let [low, high] = [0, this.#waiting.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#waiting[middle].number < number) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** @param {Entry} entry */
  #enqueue(entry) {
    if (this.#stopped !== null && this.#stopped.number < entry.number) {
      return this.#giveUp([entry], STOPPED, this.#stopped.error);
    }
    this.#waitingBytes += entry.bytes.length;
    this.#waiting.splice(this.#placeOf(entry.number), 0, entry);
  }

  /**
   * @param {number} start
   * @param {number} end
   */
  #take(start, end) {
    const entries = this.#waiting.splice(start, end - start);
    this.#waitingBytes -= size(entries);
    return entries;
  }

  /**
   * @param {Entry[]} entries
   * @param {string} because
   * @param {unknown} cause
   */
  #giveUp(entries, because, cause) {
    for (const entry of entries) this.#fail(entry, new NotSentError(entry.target, because, cause));
  }

  /**
   * @param {Entry} entry
   * @param {WriteError} error
   */
  #fail(entry, error) {
    this.#release(entry);
    entry.reject(error);
    this.#noteFailure(entry.number, error);
  }

  /**
   * @param {number} number
   * @param {unknown} error
   */
  #noteFailure(number, error) {
    this.#flushes.noteFailure(number, error);
    if (!this.#stopsOnFailure || (this.#stopped !== null && this.#stopped.number < number)) return;
    this.#stopped = { number, error };
    this.#giveUp(this.#take(this.#placeOf(number), this.#waiting.length), STOPPED, error);
  }

  /** @param {Entry} entry */
  #release(entry) {
    this.#unfinishedBytes -= entry.bytes.length + WRITE_OVERHEAD_BYTES;
  }
}

/** @param {Entry[]} entries */
function size(entries) {
  return entries.reduce((sum, entry) => sum + entry.bytes.length, 0);
}

/**
 * The write whose operation has failed the transaction, if the ledger names one.
 * @param {Entry[]} entries
 * @param {Outcome} outcome
 */
function culprit(entries, outcome) {
  if (outcome.kind !== "failed" || outcome.reason === "malformed" || outcome.isOverBudget) return undefined;
  let end = 0;
  return entries.find((entry) => (end += entry.operations) > outcome.result.operation);
}
