// The calls of `flush` that wait, and the failures that they must report.

/**
 * @typedef {{number: number, error: unknown} | null} Earliest The earliest failed write among some.
 * @typedef {object} Flush
 * @property {number} end The number of the first write after the call.
 * @property {Earliest} failure Among the writes since the previous flush.
 * @property {(failure: Earliest) => boolean} answer Returns false if the caller has stopped waiting.
 */

export class Flushes {
  /** @type {Flush[]} */
  #waiting = [];
  /** @type {{failure: Earliest}} Among the writes that no flush covers yet. */
  #uncovered = { failure: null };
  #finished = 0;
  /**
   * The failures of finished flushes, each with the count of the last flush that was waiting then. Flushes up to that
   * one cover the failed write too. Later ones do not, or callers that keep flushing would hear of it for ever.
   * @type {{last: number, failure: Earliest}[]}
   */
  #overlapping = [];

  /**
   * @param {number} end
   * @param {Flush["answer"]} answer
   */
  add(end, answer) {
    this.#waiting.push({ end, answer, failure: this.#uncovered.failure });
    this.#uncovered.failure = null;
  }

  /**
   * @param {number} number
   * @param {unknown} error
   */
  noteFailure(number, error) {
    const covering = this.#waiting.find((flush) => flush.end > number) ?? this.#uncovered;
    if (covering.failure === null || number < covering.failure.number) covering.failure = { number, error };
  }

  /**
   * Answers the flushes that wait only for writes below `unfinished`.
   * @param {number} unfinished
   */
  finishBelow(unfinished) {
    while (this.#waiting.length > 0 && this.#waiting[0].end <= unfinished) {
      const [{ failure, answer }] = this.#waiting.splice(0, 1);
      this.#finished += 1;
      this.#overlapping = this.#overlapping.filter(({ last }) => last >= this.#finished);
      const isHeard = answer(this.#overlapping[0]?.failure ?? failure);
      if (failure === null) continue;
      if (isHeard) this.#overlapping.push({ last: this.#finished + this.#waiting.length, failure });
      else this.noteFailure(failure.number, failure.error);
    }
  }
}
