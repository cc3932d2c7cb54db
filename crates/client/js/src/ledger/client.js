// The calls of a client that sign or follow transactions, and the reads of one key.
import { InputError } from "../errors.js";
import { asU64, equal, isBytes } from "../format/bytes.js";
import { keyBytes, op } from "../format/operations.js";
import { CALL, READ, checkOptions, limitArguments } from "../format/options.js";
import { SignedTransaction } from "../format/transaction.js";
import { asDuration } from "./core.js";
import { committed } from "./outcome.js";
import { publishReader } from "./published.js";
import { LedgerReader } from "./reader.js";
import { asTxid, findOutcome } from "./receipts.js";
import { Sender } from "./sender.js";
import { localValue, orderedValue, provenValue } from "./values.js";

/** @import { BytesLike } from "../format/bytes.js" */
/** @import { Signer } from "../format/keys.js" */
/** @import { Operation } from "../format/operations.js" */

/** @import { CallOptions, Core } from "./core.js" */
/** @import { Settings } from "./sender.js" */
/** @import { Freshness } from "./state.js" */
/** @import { Guarantee } from "./values.js" */
/** @typedef {CallOptions & Omit<Freshness, "guarantee"> & { guarantee?: Guarantee }} ReadOptions */

/** @param {Signer} key */
export function checkSigner(key) {
  if (typeof key?.sign === "function" && isBytes(key.publicKey) && key.publicKey.length === 32) return key;
  throw new InputError("the key must have `publicKey` and `sign`, like the result of `await loadKey(pem)`", {
    code: "Q0301",
  });
}

/** What signs for a client, for calls that are not its methods. @param {LedgerClient} client */
export const senderOf = (client) => client["sender"];

/**
 * Once a transaction is signed, a timeout, an abort or `close` does not make a call throw its reason. The outcome is
 * then `unknown`, since the transaction may still commit.
 */
export class LedgerClient extends LedgerReader {
  /** @param {Core} core @param {Signer | undefined} key @param {Settings} settings */
  constructor(core, key, settings) {
    super(core);
    /** @protected */
    this.sender = new Sender(core, key, settings);
  }

  /** Null if the client can only read. */
  get publicKey() {
    return this.sender.key?.publicKey ?? null;
  }

  /**
   * A client that signs with `key`, and shares this one's gateways and trust.
   * @param {Signer} key
   * @returns {this}
   */
  withKey(key) {
    checkSigner(key);
    this.core.access.key ??= key;
    return new /** @type {any} */ (this.constructor)(this.core, key, this.sender.settings);
  }

  /**
   * Only signs, with the session's next number.
   * @param {readonly Operation[]} operations
   * @param {CallOptions} [options]
   */
  async sign(operations, options = {}) {
    checkOptions(options, CALL);
    return this.sender.sign(this.sender.operations(operations), options);
  }

  /**
   * Like `sign`, for any application.
   * @param {string} app
   * @param {BytesLike} payload
   * @param {CallOptions} [options]
   */
  async signPayload(app, payload, options = {}) {
    checkOptions(options, CALL);
    return this.sender.sign(this.sender.request(app, payload), options);
  }

  /**
   * Submits operations as one transaction, and returns its outcome. If it provably expires, it is signed again.
   * @param {readonly Operation[]} operations @param {CallOptions} [options]
   */
  async attempt(operations, options = {}) {
    checkOptions(options, CALL);
    return this.sender.attempt(this.sender.operations(operations), options);
  }

  /**
   * Like `attempt`, for any application.
   * @param {string} app
   * @param {BytesLike} payload
   * @param {CallOptions} [options]
   */
  async attemptPayload(app, payload, options = {}) {
    checkOptions(options, CALL);
    return this.sender.attempt(this.sender.request(app, payload), options);
  }

  /**
   * It is always safe to submit the same transaction again.
   * @param {SignedTransaction} signed
   * @param {CallOptions} [options]
   */
  async submit(signed, options = {}) {
    checkOptions(options, CALL);
    return this.sender.submit(signed, options);
  }

  /**
   * Submits an empty transaction with the number of another, and returns the outcome of the empty one. If that is
   * `committed`, the other will never be executed. If it is `superseded`, its receipt shows which one was.
   * @param {SignedTransaction | { session: bigint | number, number: bigint | number }} which
   * @param {CallOptions} [options]
   */
  async cancel(which, options = {}) {
    checkOptions(options, CALL);
    const { session, number } = which instanceof SignedTransaction ? which.transaction : (which ?? {});
    if (which instanceof SignedTransaction && this.publicKey && !equal(which.transaction.sender, this.publicKey)) {
      throw new InputError("only the key that signed a transaction can cancel it");
    }
    return this.sender.cancel({ session: asU64(session, "the session"), number: asU64(number, "the number") }, options);
  }

  /**
   * The outcome of a transaction that any client has submitted. `waitMs` lets the gateways wait for it.
   * @param {Uint8Array | string} txid @param {CallOptions & { waitMs?: number }} [options]
   */
  async outcome(txid, options = {}) {
    checkOptions(options, ["waitMs", ...CALL]);
    const { waitMs = 0, signal, timeoutMs } = options;
    const limits = { signal, timeoutMs: timeoutMs ?? asDuration(waitMs, "waitMs") + this.core.timeoutMs };
    const outcome = await this.core.within(limits, (signal) => findOutcome(this.core, asTxid(txid), waitMs, signal));
    if (outcome.kind !== "unknown") await this.sender.forget(outcome);
    return outcome;
  }

  /** The transactions in `sessions` that have no final outcome yet. Submit them after a crash. */
  async pending() {
    return this.sender.pending();
  }

  /**
   * Like `attempt`, but throws a `NotCommittedError` unless the transaction commits. So do the writes below.
   * @param {readonly Operation[]} operations @param {CallOptions} [options]
   */
  async execute(operations, options) {
    return committed(await this.attempt(operations, options));
  }

  /** @param {string} app @param {BytesLike} payload @param {CallOptions} [options] */
  async executePayload(app, payload, options) {
    return committed(await this.attemptPayload(app, payload, options));
  }

  /** @param {BytesLike} key @param {BytesLike} value @param {CallOptions} [options] */
  async put(key, value, options) {
    return this.execute([op.put(key, value)], options);
  }

  /**
   * Sets a key that expires.
   * @param {BytesLike} key
   * @param {BytesLike} value
   * @param {bigint | number} lastsMs
   * @param {CallOptions} [options]
   */
  async putFor(key, value, lastsMs, options) {
    return this.execute([op.put(key, value), op.expire(key, lastsMs)], options);
  }

  /** @param {BytesLike} key @param {BytesLike} value @param {CallOptions} [options] */
  async putIfAbsent(key, value, options) {
    return this.execute([op.putIfAbsent(key, value)], options);
  }

  /**
   * Null expects the key to be absent.
   * @param {BytesLike} key
   * @param {BytesLike | null} expected
   * @param {BytesLike} value
   * @param {CallOptions} [options]
   */
  async cas(key, expected, value, options) {
    return this.execute([op.cas(key, expected, value)], options);
  }

  /**
   * Commits even if the key is absent.
   * @param {BytesLike} key
   * @param {CallOptions} [options]
   */
  async delete(key, options) {
    return this.execute([op.delete(key)], options);
  }

  /** @param {BytesLike} topic @param {BytesLike} entry @param {CallOptions} [options] */
  async append(topic, entry, options) {
    return this.execute([op.append(topic, entry)], options);
  }

  /**
   * Publishes this client's reader key, in place of an earlier one, so that others can seal values for its public key.
   * It makes two writes, and returns the outcome of the second. If it fails, call it again.
   * @param {import("../format/readers.js").Reader} reader @param {CallOptions} [options]
   */
  async publishReader(reader, options = {}) {
    checkOptions(options, CALL);
    return publishReader(this.core, this.sender, reader, options);
  }

  /**
   * Reads a key; by default `current`: linearizable and proven.
   * @param {BytesLike} key
   * @param {ReadOptions} [options]
   */
  async get(key, options = {}) {
    checkOptions(options, READ);
    const { guarantee = "current", signal, timeoutMs } = options;
    const name = keyBytes(key);
    if (guarantee === "local" && options.maxAgeMs !== undefined) {
      throw new InputError('a local read cannot keep to maxAgeMs: use the guarantee "proven"');
    }
    if (guarantee === "ordered") return orderedValue(await this.execute([op.get(name)], { signal, timeoutMs }));
    return this.core.result(options, (signal) =>
      guarantee === "local"
        ? localValue(this.core, name, asU64(options.atLeast ?? 0n, "atLeast"), signal)
        : provenValue(this.core, name, { ...options, guarantee }, signal),
    );
  }

  /**
   * Like `get`, but returns only the value, or null.
   * @param {BytesLike} key
   * @param {ReadOptions} [options]
   */
  async value(key, options) {
    return (await this.get(key, options)).value;
  }
}
limitArguments("ledger", LedgerClient.prototype, {
  ...{ withKey: 1, sign: 2, attempt: 2, execute: 2, submit: 2, cancel: 2, delete: 2, publishReader: 2 },
  ...{ signPayload: 3, attemptPayload: 3, executePayload: 3, put: 3, putIfAbsent: 3, append: 3, putFor: 4, cas: 4 },
});
