// The ways in which `lock` fails.

import { QuorateError } from "../errors.js";
import { withJson } from "../json-form.js";

/** Another process still held the lease when `waitMs` ran out. */
export class LeaseHeldError extends QuorateError {
  static CODE = "Q0418";
  name = "LeaseHeldError";

  /**
   * @param {string} message
   * @param {{fence: bigint, expiresMs: bigint, about: Uint8Array}} by
   */
  constructor(message, by) {
    super(message);
    /** The lease of the other process. If the key may not read it, its numbers are 0 and `about` is empty. */
    this.by = withJson(by);
  }
}

/** The lease could not be renewed in time, or another process has it. */
export class LeaseLostError extends QuorateError {
  static CODE = "Q0419";
  name = "LeaseLostError";
}

/** `waitMs` ran out before the ledger granted or refused the lease. */
export class LeaseTimeoutError extends QuorateError {
  static CODE = "Q0504";
  name = "LeaseTimeoutError";
}

/** The ledger refuses to grant the lease to this client. */
export class LeaseRefusedError extends QuorateError {
  static CODE = "Q0417";
  name = "LeaseRefusedError";
}
