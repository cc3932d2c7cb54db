// What a program has yet to learn about its writes. Whatever ends a writer, a client or the process asks here, so that
// no write is lost in silence.

/** @import { Written } from "./results.js" */

// The first failures are enough to tell of, and a program that never looks must not run out of memory.
const MAX_UNHEARD = 1_024;

/** The accounts of all clients with unfinished writes, or failures that nobody has heard of. @type {Set<Account>} */
const OPEN = new Set();

/**
 * The promise of a write, which notices whether the program looks at it. `await` calls `then` only on a subclass.
 * @extends {Promise<Written>}
 */
class Pending extends Promise {
  isWatched = false;
  /** @type {(() => void) | null} */
  onWatch = null;

  static get [Symbol.species]() {
    return Promise;
  }

  /** @type {Promise<Written>["then"]} */
  then(onCommit, onFailure) {
    this.isWatched = true;
    this.onWatch?.();
    return super.then(onCommit, onFailure);
  }
}

/** The writers of a client, and of those that `withKey` has made from it. */
export class Writers {
  isClosed = false;
  /** @type {Set<Account>} */
  open = new Set();

  /** Refuses further writes, and waits for all earlier ones. Throws one of their failures, unless all are known. */
  async close() {
    this.isClosed = true;
    const accounts = [...this.open];
    await Promise.all(accounts.map((account) => account.finished()));
    const failures = accounts.flatMap((account) => account.failures);
    for (const account of accounts) account.forgetBelow(Infinity);
    if (failures.length > 0) throw failures[0];
  }
}

/** The account of one writer. */
export class Account {
  unfinished = 0;
  #writers;
  /** @type {Map<number, unknown>} The errors that nobody has heard of, by the number of the write. */
  #unheard = new Map();
  /** @type {(() => void)[]} */
  #onFinished = [];

  /** @param {Writers} writers */
  constructor(writers) {
    this.#writers = writers;
  }

  /** The errors that nobody has heard of, in the order of the writes. */
  get failures() {
    return [...this.#unheard].sort(([a], [b]) => a - b).map(([, error]) => error);
  }

  /**
   * Enters a write, and returns its promise.
   * @param {number} number
   * @param {(resolve: (written: Written) => void, reject: (error: unknown) => void) => void} begin
   * @returns {Promise<Written>}
   */
  enter(number, begin) {
    /** @type {Parameters<typeof begin>} */
    let [resolve, reject] = [ignore, ignore];
    const pending = new Pending((yes, no) => void ([resolve, reject] = [yes, no]));
    if (this.unfinished++ === 0) this.#update();
    begin(
      (written) => (resolve(written), this.#leave()),
      (error) => (this.#noteFailure(number, pending, error), reject(error), this.#leave()),
    );
    return pending;
  }

  /** @returns {Promise<void> | undefined} */
  finished() {
    if (this.unfinished > 0) return new Promise((resolve) => this.#onFinished.push(resolve));
  }

  /** Notes that the program has been told about the writes before the number `end`. @param {number} end */
  forgetBelow(end) {
    for (const number of this.#unheard.keys()) if (number < end) this.#unheard.delete(number);
    this.#update();
  }

  /** @param {number} number @param {Pending} pending @param {unknown} error */
  #noteFailure(number, pending, error) {
    // A later flush may report the error, so it is no unhandled rejection.
    Promise.prototype.then.call(pending, null, ignore);
    if ((pending.isWatched && !this.#writers.isClosed) || this.#unheard.size >= MAX_UNHEARD) return;
    this.#unheard.set(number, error);
    pending.onWatch = () => (this.#unheard.delete(number), this.#update());
  }

  #leave() {
    if (--this.unfinished > 0) return;
    this.#update();
    for (const resolve of this.#onFinished.splice(0)) resolve();
  }

  #update() {
    const isOpen = this.unfinished > 0 || this.#unheard.size > 0;
    for (const accounts of [OPEN, this.#writers.open]) accounts[isOpen ? "add" : "delete"](this);
    // Browsers cannot cache a page that has this listener.
    if (OPEN.size > 0) globalThis.addEventListener?.("beforeunload", objectToUnload);
    else globalThis.removeEventListener?.("beforeunload", objectToUnload);
  }
}

/** What would be lost in silence if the program ended now, or null. */
export function describeLoss() {
  const unfinished = [...OPEN].reduce((sum, account) => sum + account.unfinished, 0);
  const [failure] = [...OPEN].flatMap((account) => account.failures);
  const losses = [
    unfinished > 0 && `${unfinished} of a writer's writes had no result yet, and may be lost`,
    failure !== undefined && `a writer's write has failed unnoticed: ${Object(failure).message ?? failure}`,
  ].filter(Boolean);
  if (losses.length === 0) return null;
  return `${losses.join("; ")}. Await writer.flush() or ledger.close() before the program ends`;
}

/** Makes the browser ask the user before it leaves the page. @param {Event} event */
function objectToUnload(event) {
  event.preventDefault();
}

function ignore() {}
