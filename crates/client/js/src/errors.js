// The errors of this package, and explanations of the ledger's error codes.
import { toJson } from "./json-form.js";
import { withoutSecrets } from "./secrets.js";

/** The base of all errors of this package. */
export class QuorateError extends Error {
  /** The code of an error of this class that is given none. */
  static CODE = "Q0205";
  name = "QuorateError";

  /** @param {string} [message] @param {ErrorOptions & { code?: string }} [options] */
  constructor(message, options) {
    super(typeof message === "string" ? withoutSecrets(message) : message, options);
    /** @type {string} The same in all clients. `quorate explain` explains it. */
    this.code = options?.code ?? new.target.CODE;
  }

  /** @returns {Record<string, unknown>} */
  toJSON() {
    return toJson({ ...this, message: this.message });
  }
}

/** A client cannot connect, or a call gets no answer. */
export class ClientError extends QuorateError {
  static CODE = "Q0505";
  name = "ClientError";
}

/** An argument has the wrong type, or a value that the ledger would refuse. Nothing was signed or sent. */
export class InputError extends ClientError {
  static CODE = "Q0106";
  name = "InputError";
}

/** A signer outside the process has given no valid signature. The client has not sent the request. */
export class SignerError extends ClientError {
  static CODE = "Q0301";
  name = "SignerError";
}

/** A read needs a more recent block than any gateway has. An idle ledger makes no blocks. */
export class TooOldError extends ClientError {
  static CODE = "Q0510";
  name = "TooOldError";
}

/** A read needs a block that the gateways have pruned. */
export class RemovedError extends ClientError {
  static CODE = "Q0509";
  name = "RemovedError";
  /** @type {bigint | null} The oldest block that a gateway says it has. */
  firstKept = null;
  unproven = ["firstKept"];
}

/** The gateways of a private ledger refuse a read, because the key is not registered or lacks a right. */
export class ReadDeniedError extends ClientError {
  static CODE = "Q0304";
  name = "ReadDeniedError";
  /** @type {string | null} What a gateway says that the roles lack, such as `read the key "a"`. Null for a key
   * that is not registered. */
  right = null;
  unproven = ["right"];
}

/** A text is not a valid genesis. */
export class GenesisError extends QuorateError {
  static CODE = "Q0103";
  name = "GenesisError";
}

/** A key or a key file cannot be used. */
export class KeyFileError extends QuorateError {
  static CODE = "Q0301";
  name = "KeyFileError";
}

/**
 * The check at which a proof fails. `form` means that it cannot be read, and `ledger` that it belongs to another one.
 * @typedef {"form" | "ledger" | "sender" | "inclusion" | "result" | "state" | "expiry" | "links" | "certificate"
 *   | "members" | "statement" | "disclosure"} ProofStep
 */

/** The code of an error whose cause is a gateway's false answer. */
export const FALSE_ANSWER = "Q0602";

/** The code of an error whose cause is a block that is on its way to the gateways. */
export const ON_ITS_WAY = "Q0503";

/** The code of an error whose cause is that gateways serve another ledger. */
export const OTHER_LEDGER = "Q0303";

/** An answer or a proof does not verify. */
export class ProofError extends QuorateError {
  name = "ProofError";

  /**
   * @param {string} message
   * @param {ProofStep} [step]
   * @param {ErrorOptions & { code?: string }} [options]
   */
  constructor(message, step = "form", options) {
    super(message, { code: step === "form" ? "Q0605" : "Q0601", ...options });
    this.step = step;
  }
}

/** Bytes do not have the expected layout. An answer with such bytes proves nothing, so this is a `ProofError`. */
export class LayoutError extends ProofError {
  name = "LayoutError";
}

/**
 * The codes with which a transaction can fail, each with its meaning and advice for programmers.
 * @type {Map<string, string[]>}
 */
const CODES = new Map(
  Object.entries({
    Q0401: ["the signature is not valid", "sign the transaction with the sender's key"],
    Q0402: [
      "the sender is not registered",
      "sign with a registered key that is not frozen, removed or replaced: see `rights`",
    ],
    Q0403: ["the transaction is for another ledger", "use the genesis of this ledger"],
    Q0404: ["the transaction is too large", "split it"],
    Q0405: ["the transaction has expired", "submit the operations in a new transaction"],
    Q0406: ["the transaction is valid for too long", "connect with a shorter `validForMs`"],
    Q0407: ["the transaction is malformed", "see docs/reference/formats.md"],
    Q0408: ["the transaction's number is already used", "ask for the outcome of the transaction by its id"],
    Q0409: [
      "the transaction's number is too high for its session",
      "the client has begun a new session for later transactions",
    ],
    Q0410: [
      "the sender has too many sessions",
      "connect with `sessions`, so that all runs of a program share one; the ledger removes idle ones",
    ],
    Q0412: ["compare-and-set did not match", "read the new value and decide again"],
    Q0413: ["the key already exists", "read the value, or use `put`"],
    Q0414: ["the operations are malformed", "an operation may need newer rules: quorate rules show"],
    Q0415: ["an operation exceeds a limit", "see 'Transactions' in docs/reference/limits.md"],
    Q0416: ["another transaction took its number", "see the receipt of the other transaction"],
    Q0417: ["the application refused the transaction", "see the application's documentation"],
    Q0418: ["another client has the lease", "wait until the lease ends or is released"],
    Q0419: ["the lease has ended", "acquire it again, then repeat the work that depends on it"],
    Q0502: ["the replica is busy", "try again later"],
    Q0503: ["the replica is not ready", "use another replica, or wait"],
    Q0504: ["the outcome is not known yet", "ask for the outcome of the transaction by its id"],
    Q0509: ["the block was removed", "ask a replica that keeps all blocks"],
  }),
);

/** @param {string} text */
export const isCode = (text) => /^Q\d{4}$/.test(text);

/**
 * The explanation of an error code, followed by the code in parentheses.
 * @param {string} code
 */
export function meaning(code) {
  const known = CODES.get(code);
  return known ? `${known[0]} (${code})` : code;
}

/**
 * What to do about an error code.
 * @param {string} code
 */
export function advice(code) {
  return CODES.get(code)?.[1] ?? `see quorate explain ${code}`;
}
