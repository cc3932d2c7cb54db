// The results of transactions, and the outputs of the application `kv`.

import { InputError, LayoutError, meaning } from "../errors.js";
import { withJson } from "../json-form.js";
import { concat, equal, fromUtf8, hex, quoted, utf8 } from "./bytes.js";
import { contractRefusal, isContractName } from "./contracts.js";
import { Reader, long, u8, u32 } from "./layout.js";
import { readLease } from "./leaves.js";
import { MAX_OPERATIONS, decodeOperations, encodeOperations } from "./operations.js";
import { describeNeed } from "./permissions.js";

/**
 * @typedef {{kind: "done", existed: boolean}
 *   | {kind: "absent"}
 *   | {kind: "value", height: bigint, index: number, value: Uint8Array}
 *   | {kind: "appended", index: bigint}
 *   | {kind: "free"}
 *   | ({kind: "lease"} & import("./leaves.js").Lease)} Output
 */

/** The name and the error code of each reason for a failure, from reason 1 on. */
const FAILURES = [
  ["malformed", "Q0414"],
  ["cas-mismatch", "Q0412"],
  ["key-exists", "Q0413"],
  ["limit-exceeded", "Q0415"],
  ["refused-by-the-application", "Q0417"],
  ["lease-held", "Q0418"],
  ["lease-lost", "Q0419"],
];
/** The error code of each reason for a void inclusion, from reason 1 on. */
const VOID_CODES = ["Q0402", "Q0405", "Q0406", "Q0408", "Q0409", "Q0408", "Q0410"];
/** Why the application `members` refuses a change. The output is a position in this list, counted from 1. */
const REFUSALS = [
  "the sender is not an operator",
  "there is no such proposal, or it expired",
  "only the operator that proposed the change can withdraw it",
  "this operator has already approved the proposal",
  "another change takes effect at the next checkpoint: try again after that checkpoint",
  "too many proposals wait for approvals",
  "the proposal changes nothing",
  "no member has this name",
  "the name is taken, empty or too long, or has control characters",
  "a key or data directory is in use, or was used before",
  "this number of members cannot tolerate this number of faults",
  "the change tolerates no faulty member, which the genesis does not allow",
  "an address is too long or has control characters",
  "the READY of the joining member is missing, belongs to another member, or is too old",
  "the member has recovered too often: try again in an hour, or let an operator change its keys",
  "no client has this key",
  "the key also belongs to an operator: remove the operator first",
  "fewer operators would be left than must approve a change",
  "the ledger would have too many operators",
  "a client can replace its key only once an hour: try again later",
  "another key has replaced this one: sign with the client's newest key",
  "the signature of the new key does not verify",
  "too many proposals of this operator wait for approvals: withdraw one of them first",
  "the longest view timeout must be 1 s to 10 min, and at least twice the first timeout",
  "no client has a lease with this name",
  "a new key is malformed or weak: its owner must make another one",
];
/** The same for a change of applications, roles or budgets, counted from `FIRST_ROLE_REFUSAL`. */
const ROLE_REFUSALS = [
  "the ledger's rules list no built-in application with this name",
  "the ledger already has an application with this name",
  "the ledger has no application with this name",
  "a role's name must have 1 to 64 bytes and no control characters",
  "a range is empty, has too long a bound, or belongs to no single application",
  "the role would have too many grants: put the others into a second role",
  "the role does not have this grant",
  "the client would have too many roles",
  "the client does not have this role",
  "every key has the role `default`: change its grants instead",
  "the application has no upgrade, or has had it already",
];
const FIRST_ROLE_REFUSAL = 64;
export const BUDGET_EXHAUSTED = "the sender has exhausted its budget";
/** The outputs of a transaction that the ledger has not passed to its application, unless that is `kv`. */
const NOT_AN_OPERATOR = u8(1);
const [NO_CALL, OVER_BUDGET] = ["the sender's roles lack the right to call this application", BUDGET_EXHAUSTED].map(
  utf8,
);
const BUSY = utf8("busy");

/** The result of a transaction in a block. `void` is no outcome: the block includes it, but did not execute it. */
export class Result {
  /**
   * @param {"committed" | "failed" | "void"} kind
   * @param {Uint8Array} output
   * @param {number} reason Why it failed or is void: see docs/reference/formats.md#results.
   * @param {number} operation The index of the operation that failed.
   */
  constructor(kind, output = new Uint8Array(), reason = 0, operation = 0) {
    this.kind = kind;
    this.output = output;
    this.reason = reason;
    this.operation = operation;
  }

  /**
   * Reads a leaf of a block's tree of results.
   * @param {Uint8Array} leaf
   */
  static fromLeaf(leaf) {
    return Reader.whole(leaf, (reader) => ({ txid: reader.fixed(32), result: readResult(reader) }));
  }

  /** @param {Uint8Array} txid */
  leaf(txid) {
    if (this.kind === "committed") return concat(txid, u8(0), long(this.output));
    if (this.kind === "void") return concat(txid, u8(2), u8(this.reason));
    return concat(txid, u8(1), u8(this.reason), u32(this.operation), long(this.output));
  }

  /** The error code, which `quorate explain` explains. Null if the transaction committed. */
  get code() {
    if (this.kind === "committed") return null;
    return this.kind === "void" ? VOID_CODES[this.reason - 1] : FAILURES[this.reason - 1][1];
  }

  /** Why the transaction failed, such as `cas-mismatch`. Null if it did not. */
  get failure() {
    return this.kind === "failed" ? FAILURES[this.reason - 1][0] : null;
  }
}

/** @param {Reader} reader */
function readResult(reader) {
  const type = reader.u8();
  if (type === 0) return new Result("committed", reader.long());
  if (type > 2) throw new LayoutError("a result is of an unknown kind");
  const reason = reader.u8();
  if (reason < 1 || reason > (type === 1 ? FAILURES : VOID_CODES).length)
    throw new LayoutError("a result has an unknown reason");
  if (type === 2) return new Result("void", undefined, reason);
  const operation = reader.u32();
  return new Result("failed", reader.long(), reason, operation);
}

/** @type {((reader: Reader) => Output)[]} By type byte. */
const OUTPUTS = [
  (reader) => ({ kind: "done", existed: reader.flag() }),
  () => ({ kind: "absent" }),
  (reader) => ({ kind: "value", height: reader.u64(), index: reader.u32(), value: reader.long() }),
  (reader) => ({ kind: "appended", index: reader.u64() }),
  () => ({ kind: "free" }),
  (reader) => ({ kind: "lease", ...readLease(reader) }),
];

/**
 * Decodes the output of a `kv` transaction: one item for each operation if it committed, and at most one if it failed.
 * @param {Uint8Array} bytes
 * @returns {Output[]}
 */
export function decodeOutputs(bytes) {
  return withJson(readOutputs(bytes));
}

/**
 * Like `decodeOutputs`, without the cost of a JSON form.
 * @param {Uint8Array} bytes
 * @returns {Output[]}
 */
export function readOutputs(bytes) {
  if (!bytes.length) return [];
  return Reader.whole(bytes, (reader) =>
    reader.list(MAX_OPERATIONS, () => {
      const read = OUTPUTS[reader.u8()];
      if (!read) throw new LayoutError("an output is of an unknown kind");
      return read(reader);
    }),
  );
}

/**
 * The operation at which a `kv` transaction has failed, if its payload has one there.
 * @param {Result} result
 * @param {Uint8Array} payload
 */
export function failedOperation(result, payload) {
  try {
    return decodeOperations(payload)[result.operation] ?? null;
  } catch (error) {
    if (error instanceof LayoutError) return null;
    throw error;
  }
}

/**
 * Whether roles or a budget have failed a transaction (A13, A15). In `kv`, an exhausted budget looks like a first
 * operation that exceeds a limit. So `isOverBudget` is null if that operation could.
 * @param {Result} result
 * @param {string} app
 * @param {Uint8Array} [payload]
 * @returns {{ missingRight: string | null, isOverBudget: boolean | null }}
 */
export function deniedBy(result, app, payload) {
  const { code, output } = result;
  const neither = { missingRight: null, isOverBudget: false };
  if (app !== "kv") {
    if (code === "Q0417" && equal(output, NO_CALL))
      return { ...neither, missingRight: `call the application ${quoted(app)}` };
    return { ...neither, isOverBudget: code === "Q0415" && equal(output, OVER_BUDGET) };
  }
  if (!equal(output, u32(0))) return neither;
  const operation = payload && failedOperation(result, payload);
  if (code === "Q0417") {
    return { ...neither, missingRight: operation ? describeNeed(operation) : `run operation ${result.operation}` };
  }
  if (code !== "Q0415" || result.operation > 0) return neither;
  const isCertain = operation === null || (operation !== undefined && !mayExceedLimit(operation));
  return { ...neither, isOverBudget: isCertain || null };
}

/**
 * Whether a gateway may decide `result` for a transaction to `app` (A20). No block proves it, so its output may say
 * nothing else. That of `coord` says which requests to send again, and only proxies read it.
 * @param {Result} result
 * @param {string} app
 */
export function isOfGateways({ kind, code, output }, app) {
  if (kind !== "failed") return false;
  if (code === "Q0414") return output.length === 0 || (app === "kv" && equal(output, u32(0)));
  const usual = app === "kv" ? u32(0) : app === "members" ? NOT_AN_OPERATOR : NO_CALL;
  return code === "Q0417" && (app === "coord" || equal(output, usual));
}

/** @param {import("./operations.js").Operation} first */
function mayExceedLimit(first) {
  try {
    encodeOperations([first]);
  } catch (error) {
    if (error instanceof InputError) return true;
    throw error;
  }
  return first.kind === "get" || first.kind === "expire";
}

/**
 * Whether a call of a contract has failed only because a reserve of fuel was in debt (W5).
 * @param {Result} result
 */
export const isBusy = ({ code, output }) => code === "Q0415" && equal(output, BUSY);

/**
 * Says why a transaction did not commit, with the error code. Null if it committed.
 * @param {Result} result
 * @param {string} app The transaction's application.
 * @param {Uint8Array} [payload] With it, the text names the right that an operation of `kv` lacks.
 */
export function describeFailure(result, app, payload) {
  const { code, output } = result;
  if (code === null) return null;
  const { missingRight, isOverBudget } = deniedBy(result, app, payload);
  if (missingRight) {
    const where = app === "kv" && payload ? `, which operation ${result.operation} needs` : "";
    return `the sender's roles lack the right to ${missingRight}${where} (${code})`;
  }
  if (isOverBudget) return `${BUDGET_EXHAUSTED} (${code})`;
  if (isOverBudget === null) return `an operation exceeds a limit, or ${BUDGET_EXHAUSTED} (${code})`;
  if (isBusy(result)) return `the ledger is busy: earlier calls have used up the fuel for heavy calls (${code})`;
  if (isContractName(app)) {
    const limit = code === "Q0415" && fromUtf8(output);
    if (limit) return `the call exceeds a limit (${code}): ${quoted(limit)}`;
    if (code === "Q0414")
      return `the ledger has no contract or application ${quoted(app)}, or the payload is malformed (${code})`;
  }
  if (code !== "Q0417" || !output.length) return meaning(code);
  if (app === "members") {
    const why =
      REFUSALS[output[0] - 1] ?? ROLE_REFUSALS[output[0] - FIRST_ROLE_REFUSAL] ?? contractRefusal(result, app);
    return `the ledger refuses the change (${code}): ${why ?? `reason ${output[0]}`}`;
  }
  return `${meaning(code)}: ${quoted(fromUtf8(output) ?? hex(output.subarray(0, 64)))}`;
}
