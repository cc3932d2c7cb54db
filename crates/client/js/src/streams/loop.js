// What all streams and histories have in common: one `for await` at a time, which frees everything when it ends.

import { InputError } from "../errors.js";
import { withJson } from "../json-form.js";
import { Scope } from "../wire/waiting.js";

export class Loops {
  #signals;
  #isRunning = false;

  /** @param {(AbortSignal | undefined)[]} signals Each of them ends a loop with its reason. */
  constructor(...signals) {
    this.#signals = signals;
  }

  /** A scope for work outside a loop. */
  scope() {
    return new Scope(...this.#signals);
  }

  /**
   * Runs one loop. Items wait in `ready`, so that a later loop gets those that this one has left.
   * @template T
   * @param {T[]} ready The next item is the last.
   * @param {(signal: AbortSignal) => AsyncIterable<T[]>} search
   * @returns {AsyncGenerator<T, void, undefined>}
   */
  async *run(ready, search) {
    if (this.#isRunning) throw new InputError("another loop is reading this stream: give each loop its own");
    this.#isRunning = true;
    const scope = this.scope();
    try {
      yield* drained(ready, scope.signal);
      for await (const found of search(scope.signal)) {
        for (let at = found.length - 1; at >= 0; at--) ready.push(found[at]);
        yield* drained(ready, scope.signal);
      }
    } catch (error) {
      throw scope.signal.aborted ? scope.signal.reason : error;
    } finally {
      scope.end();
      this.#isRunning = false;
    }
  }
}

/**
 * @template T
 * @param {T[]} ready
 * @param {AbortSignal} signal
 */
function* drained(ready, signal) {
  for (signal.throwIfAborted(); ready.length > 0; signal.throwIfAborted())
    yield /** @type {T} */ (withJson(ready.pop()));
}
