// Waiting that can be aborted, and that leaves no timer or listener behind.

// `setTimeout` fires at once for a longer delay.
const MAX_DELAY_MS = 2 ** 31 - 1;

/**
 * A signal that follows other signals until it ends. `AbortSignal.any` would do, but some engines keep its result
 * alive for as long as a parent lives.
 */
export class Scope {
  #controller = new AbortController();
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #timer;
  /** @type {(() => void)[]} */
  #undo = [];
  signal = this.#controller.signal;

  /** @param {(AbortSignal | undefined)[]} parents */
  constructor(...parents) {
    for (const parent of parents) if (parent) this.#undo.push(onAbort(parent, () => this.abort(parent.reason)));
  }

  /**
   * Aborts with `reason()` after `ms`, unless this is called again before.
   * @param {number} ms
   * @param {() => unknown} reason
   * @param {() => number} [moreMs] Asked whenever the time is up: how much longer to wait.
   */
  limit(ms, reason, moreMs = () => 0) {
    clearTimeout(this.#timer);
    const expire = (more = moreMs()) => (more > 0 ? this.limit(more, reason, moreMs) : this.abort(reason()));
    if (ms <= MAX_DELAY_MS && !this.signal.aborted) this.#timer = setTimeout(() => expire(), ms);
    return this;
  }

  /** @param {unknown} reason */
  abort(reason) {
    clearTimeout(this.#timer);
    this.#controller.abort(reason);
  }

  /** Aborts all work that still uses the signal, and lets go of the parents. */
  end() {
    for (const undo of this.#undo.splice(0)) undo();
    this.abort(ENDED);
  }
}

/** @type {WeakMap<AbortSignal, { listener: () => void, limitMs: number }>} */
const steps = new WeakMap();

/** @param {AbortSignal} signal @param {() => void} listener @param {number} limitMs How long one step may take. */
export function onProgress(signal, listener, limitMs) {
  steps.set(signal, { listener, limitMs });
}

/** @param {AbortSignal} signal */
export const stepLimitMs = (signal, otherwise = Infinity) => steps.get(signal)?.limitMs ?? otherwise;

/**
 * Reports a step of work that grows with the data. The timeout and the hedge behind `signal` then begin again, so a
 * gateway must not be able to invent steps without end.
 * @param {AbortSignal} signal
 */
export function progress(signal) {
  if (!signal.aborted) steps.get(signal)?.listener();
}

const ENDED = new Error("the answer is not needed any more");
/** @type {WeakMap<AbortSignal, Set<() => void>>} */
const followers = new WeakMap();

/** @param {Event} event */
function tellFollowers(event) {
  for (const follower of followers.get(/** @type {AbortSignal} */ (event.target)) ?? []) follower();
}

/**
 * Calls `follower` when `signal` is aborted. Returns a function that undoes this. All followers share one listener,
 * since Node.js warns about more than ten.
 * @param {AbortSignal} signal
 * @param {() => void} follower
 * @returns {() => void}
 */
export function onAbort(signal, follower) {
  if (signal.aborted) return (follower(), () => {});
  const all = followers.get(signal) ?? new Set();
  if (all.size === 0) signal.addEventListener("abort", tellFollowers);
  followers.set(signal, all.add(follower));
  return () => {
    if (all.delete(follower) && all.size === 0) signal.removeEventListener("abort", tellFollowers);
  };
}

/**
 * Waits for `promise`, or throws the reason of `signal`.
 * @template T
 * @param {Promise<T>} promise
 * @param {AbortSignal} [signal]
 * @returns {Promise<T>}
 */
export function abortable(promise, signal) {
  if (!signal) return promise;
  return new Promise((resolve, reject) => {
    const undo = onAbort(signal, () => reject(signal.reason));
    promise.then(resolve, reject).finally(undo);
  });
}

/** @param {number} ms @param {AbortSignal} [signal] */
export async function sleep(ms, signal) {
  await new Inbox().next(ms, signal);
}

/**
 * The results of concurrent work, in the order of their arrival, for one reader.
 * @template T
 */
export class Inbox {
  /** @type {T[]} */
  #items = [];
  #wake = () => {};

  get isEmpty() {
    return this.#items.length === 0;
  }

  /** @param {T} item */
  put(item) {
    this.#items.push(item);
    this.#wake();
  }

  /**
   * The next item, or `undefined` if none comes within `ms`.
   * @param {number} ms
   * @param {AbortSignal} [signal]
   */
  async next(ms, signal) {
    signal?.throwIfAborted();
    if (this.#items.length === 0) {
      const woken = new Promise((resolve) => (this.#wake = () => resolve(undefined)));
      const timer = ms <= MAX_DELAY_MS ? setTimeout(this.#wake, Math.max(ms, 0)) : undefined;
      const undo = signal && onAbort(signal, this.#wake);
      await woken;
      clearTimeout(timer);
      undo?.();
      signal?.throwIfAborted();
    }
    return this.#items.shift();
  }
}

/** Lets a limited number of callers in at a time, in the order of their arrival. */
export class Turns {
  #free;
  /** @type {Set<() => void>} */
  #waiting = new Set();

  /** @param {number} count */
  constructor(count) {
    this.#free = count;
  }

  /**
   * Waits for a turn, which the caller must `leave`.
   * @param {AbortSignal} signal
   * @returns {Promise<void>}
   */
  async enter(signal) {
    signal.throwIfAborted();
    if (this.#free > 0) return void this.#free--;
    return new Promise((resolve, reject) => {
      const admit = () => (undo(), resolve());
      const undo = onAbort(signal, () => (undo(), this.#waiting.delete(admit), reject(signal.reason)));
      this.#waiting.add(admit);
    });
  }

  leave() {
    const [next] = this.#waiting;
    if (this.#waiting.delete(next)) next();
    else this.#free++;
  }
}
