// What the caller of a write gets back.

import { QuorateError } from "../errors.js";
import { fromUtf8, hex, quoted } from "../format/bytes.js";
import { withJson } from "../json-form.js";
import { NotCommittedError } from "../ledger/outcome.js";

/** @import { Committed, Outcome } from "../ledger/outcome.js" */

/**
 * A write that has committed.
 * @typedef {object} Written
 * @property {bigint} height The block of the write.
 * @property {bigint | null} index The index of an appended entry; null for other writes.
 * @property {boolean | null} existed Whether the key existed before; null for an append.
 * @property {number} position The place of the write's operation in its transaction.
 * @property {Committed} outcome The outcome of the shared transaction.
 * @property {Committed["receipt"]} receipt It shows the keys and values of all writes in the transaction.
 */

/** @typedef {{name: Uint8Array, isTopic: boolean}} Target The key or the topic that a write changes. */

/** A write of a writer did not commit, or it is not known whether it did. */
export class WriteError extends QuorateError {
  name = "WriteError";
  /** @type {Outcome | null} The outcome of the write's transaction; null if the write was not sent. */
  outcome = null;
  /** Whether the write may have taken effect, or may yet. If so, repeating it could apply it twice. */
  mayStillCommit = false;

  /**
   * @param {Target} target
   * @param {string} what
   * @param {unknown} cause
   */
  constructor({ name, isTopic }, what, cause) {
    const why = cause instanceof Error ? cause.message : String(cause);
    super(`the write to the ${isTopic ? "topic" : "key"} ${quoted(fromUtf8(name) ?? hex(name))} ${what}: ${why}`, {
      cause,
    });
    /** The write's key or topic. */
    this.target = withJson(name);
    if (cause instanceof QuorateError) this.code = cause.code;
    if (cause instanceof NotCommittedError && !(this instanceof NotSentError)) {
      this.outcome = cause.outcome;
      this.mayStillCommit = cause.mayStillCommit;
    }
  }
}

/** The writer gave up a write, which has no effect and never will. `cause` is the error that stood in its way. */
export class NotSentError extends WriteError {
  name = "NotSentError";

  /**
   * @param {Target} target
   * @param {string} because
   * @param {unknown} cause
   */
  constructor(target, because, cause) {
    super(target, `was not sent, because ${because}`, cause);
  }
}
