// Signs transactions with one key, and sees them through to their outcome.
import { ClientError, InputError, LayoutError, ProofError, SignerError } from "../errors.js";
import { asBytes, equal, quoted, utf8 } from "../format/bytes.js";
import { sessionKey } from "../format/leaves.js";
import { encodeOperations } from "../format/operations.js";
import { checkSize, isInMemory, nameOf, signChecked } from "../format/signers.js";
import { MAX_APP_BYTES, SignedTransaction, Transaction } from "../format/transaction.js";
import { Expiry } from "../proof/expiry.js";
import { Turns, abortable } from "../wire/waiting.js";
import { isTooOld } from "./failures.js";
import { PATIENCE_MS } from "./gateway.js";
import { TimeUp } from "./hedging.js";
import { Numbers } from "./numbers.js";
import { executed, expired, isFinal, superseded, unknown } from "./outcome.js";
import { OWN, hasFlaw, sizeOf } from "./receipts.js";
import { hasAddedKv } from "./roles.js";
import { memorySession } from "./session.js";
import { proveState } from "./state.js";
import { OUTSIDE_WINDOW, Submission } from "./submission.js";
import { provenRights } from "./values.js";

/** @import { BytesLike } from "../format/bytes.js" */
/** @import { Signer } from "../format/keys.js" */
/** @import { Operation } from "../format/operations.js" */
/** @import { Result } from "../format/results.js" */
/** @import { CallOptions, Core } from "./core.js" */
/** @import { Outcome, Refused } from "./outcome.js" */
/** @import { SessionNumber, Sessions } from "./session.js" */
/** With `needsKv`, the client first makes sure that the ledger has `kv`. @typedef {{ app: string, payload: Uint8Array, needsKv?: boolean }} Request */
/** @typedef {{ sessions?: Sessions, validForMs: number }} Settings */

const MAX_IN_FLIGHT = 1_024;
const SIGNATURE_BYTES = 64;
const [EXPIRED, NOT_REGISTERED, BAD_SIGNATURE] = ["Q0405", "Q0402", "Q0401"];
const EMPTY = { app: "kv", payload: encodeOperations([]) };

export class Sender {
  #turns = new Turns(MAX_IN_FLIGHT);
  #hasAddedKv = false;
  #core;
  #own;

  /** @param {Core} core @param {Signer | undefined} key @param {Settings} settings */
  constructor(core, key, settings) {
    this.#core = core;
    this.settings = settings;
    const store = key && (settings.sessions?.(core.trust.ledger, key.publicKey) ?? memorySession());
    this.#own = key && store && { key, numbers: new Numbers(core, key.publicKey, store, Boolean(settings.sessions)) };
  }

  get key() {
    return this.#own?.key;
  }

  /** Like `key`, but throws if there is none. */
  get signingKey() {
    return this.#signer.key;
  }

  get #signer() {
    if (!this.#own)
      throw new InputError("there is no key to sign with: pass `key` to `connect`, or call `withKey`", {
        code: "Q0301",
      });
    return this.#own;
  }

  /**
   * How many bytes a transaction's payload may have.
   * @param {string} app
   */
  room(app) {
    const empty = this.#build({ app, payload: new Uint8Array() }, { session: 0n, number: 0n });
    return this.mostBytes - sizeOf(empty);
  }

  /** The size of the largest transaction that the ledger takes and the key signs. */
  get mostBytes() {
    return Math.min(
      this.#core.trust.genesis.params.maxTxBytes,
      (this.#signer.key.maxBytes ?? Infinity) + SIGNATURE_BYTES,
    );
  }

  /** @param {readonly Operation[]} operations */
  operations(operations) {
    return { ...this.request("kv", encodeOperations(operations)), needsKv: true };
  }

  /** @param {AbortSignal} signal */
  async #checkKv(signal) {
    const { app } = this.#core.trust.genesis;
    if (app === "kv" || this.#hasAddedKv) return;
    if (!(await hasAddedKv(this.#core, signal))) {
      throw new InputError(
        `this ledger runs the application ${quoted(app)}: use executePayload, or ask an operator for "quorate app add kv"`,
      );
    }
    this.#hasAddedKv = true;
  }

  /**
   * Checks the size before a number is taken, which would stay unused.
   * @param {string} app
   * @param {BytesLike} given
   * @returns {Request}
   */
  request(app, given) {
    if (typeof app !== "string" || app === "" || utf8(app).length > MAX_APP_BYTES) {
      throw new InputError(`the application's name must be a string of 1 to ${MAX_APP_BYTES} bytes`);
    }
    const [payload, room] = [asBytes(given, "the payload"), this.room(app)];
    if (payload.length <= room) return { app, payload };
    checkSize(this.#signer.key, this.mostBytes - SIGNATURE_BYTES - room + payload.length);
    throw new InputError(
      `the transaction is too large: its payload has ${payload.length} bytes, and may have ${room}`,
      { code: "Q0404" },
    );
  }

  /** Signs what is no transaction. @param {Uint8Array} message @param {CallOptions} options */
  signMessage(message, options) {
    return this.#core.within(options, (signal) => signChecked(this.#signer.key, message, signal));
  }

  /** @param {Request} request @param {CallOptions} options */
  sign(request, options) {
    return this.#core.within(options, async (signal) => {
      const signed = await this.#signNext(request, signal);
      this.#signer.numbers.leave(signed.transaction);
      return signed;
    });
  }

  /**
   * It throws only if the request can never be executed.
   * @param {Request} request
   * @param {CallOptions} options
   */
  attempt(request, options) {
    return this.#inTurn(options, async (signal) => {
      /** @type {Outcome | undefined} */
      let outcome;
      // These two outcomes prove that the operations had no effect, so they can be signed again.
      while (!outcome || ((outcome.kind === "expired" || outcome.kind === "superseded") && !signal.aborted)) {
        let signed;
        try {
          signed = await this.#signNext(request, signal);
        } catch (error) {
          if (outcome && signal.aborted) break;
          throw error;
        }
        outcome = await this.#send(signed, signal).finally(() => this.#signer.numbers.leave(signed.transaction));
      }
      return outcome;
    });
  }

  /** @param {SignedTransaction} signed @param {CallOptions} options @returns {Promise<Outcome>} */
  async submit(signed, options) {
    if (!(signed instanceof SignedTransaction)) throw new InputError("submit takes a SignedTransaction, from `sign`");
    const numbers = this.#numbersOf(signed);
    numbers?.enter(signed.transaction);
    try {
      return await this.#inTurn(options, (signal) => this.#send(signed, signal));
    } catch (error) {
      if (error instanceof InputError || !(error instanceof ClientError || options.signal?.aborted)) throw error;
      return unknown(signed, "the call ended before its turn");
    } finally {
      numbers?.leave(signed.transaction);
    }
  }

  /** @param {SessionNumber} taken @param {CallOptions} options */
  async cancel(taken, options) {
    await this.#core.within(options, (signal) => abortable(this.#core.clock.synchronized(), signal));
    return this.submit(await this.#core.within(options, (signal) => this.#signed(EMPTY, taken, signal)), options);
  }

  /** The stored transactions of this ledger and key that have no final outcome. */
  async pending() {
    const found = [];
    for (const bytes of await this.#signer.numbers.store.pending()) {
      try {
        found.push(SignedTransaction.fromBytes(bytes));
      } catch (error) {
        // A process crashed while storing it, and so never sent it.
        if (!(error instanceof LayoutError)) throw error;
      }
    }
    return found.filter((signed) => this.#numbersOf(signed));
  }

  /** @param {Outcome} outcome A final one. */
  async forget({ signed, txid }) {
    // If this fails, the transaction is only listed as pending for longer.
    await this.#numbersOf(signed)
      ?.store.forget(txid)
      .catch(() => {});
  }

  /** @param {SignedTransaction} signed */
  #numbersOf({ transaction: { ledger, sender } }) {
    const isOwn = this.#own && equal(sender, this.#own.key.publicKey) && equal(ledger, this.#core.trust.ledger);
    return isOwn ? this.#own?.numbers : undefined;
  }

  /**
   * The client's own timeout begins with the turn. Otherwise, of very many calls, the last would end in the queue.
   * @template T @param {CallOptions} options @param {(signal: AbortSignal) => Promise<T>} work
   */
  #inTurn({ signal, timeoutMs }, work) {
    return this.#core.within({ signal, timeoutMs: timeoutMs ?? Infinity }, async (signal) => {
      await this.#turns.enter(signal);
      return this.#core.within({ signal, timeoutMs }, work).finally(() => this.#turns.leave());
    });
  }

  /** @param {Request} request @param {SessionNumber} taken */
  #build({ app, payload }, { session, number }) {
    const { trust, clock } = this.#core;
    // The ledger refuses a transaction that is valid for too long, and its time may be a little behind.
    const validForMs = Math.min(this.settings.validForMs, 0.9 * Number(trust.genesis.params.maxValidityMs));
    const validUntilMs = clock.ledgerNow() + BigInt(Math.ceil(validForMs));
    const sender = this.#signer.key.publicKey;
    return new Transaction({ ledger: trust.ledger, sender, session, number, validUntilMs, app, payload });
  }

  /** @param {Request} request @param {SessionNumber} taken @param {AbortSignal} signal */
  async #signed(request, taken, signal) {
    const built = this.#build(request, taken);
    const signed = new SignedTransaction(built, await signChecked(this.#signer.key, built.signedBytes(), signal));
    OWN.add(signed);
    return signed;
  }

  /**
   * The number counts as in flight until the caller leaves it.
   * @param {Request} request
   * @param {AbortSignal} signal
   */
  async #signNext(request, signal) {
    const { key, numbers } = this.#signer;
    if (request.needsKv) await this.#checkKv(signal);
    await abortable(this.#core.clock.synchronized(), signal);
    const taken = await numbers.take(signal);
    try {
      const signed = await abortable(this.#signed(request, taken, signal), signal).catch((error) => {
        const isLate = error instanceof TimeUp && !isInMemory(key);
        throw isLate ? new SignerError(`${nameOf(key)} has not answered before the call's timeout`) : error;
      });
      await numbers.store.keep(signed.id, signed.toBytes());
      return signed;
    } catch (error) {
      numbers.leave(taken);
      throw error;
    }
  }

  /** @param {SignedTransaction} signed @param {AbortSignal} signal */
  async #send(signed, signal) {
    const submission = new Submission(this.#core, signed);
    let outcome = await submission.send(signal);
    if (outcome.kind === "refused" && submission.forbidden) {
      // A20: the refusal leaves a gap in the session, and a faulty gateway could still pass the transaction on.
      outcome = await this.#useUp(outcome, signal, submission.forbidden);
    }
    if (outcome.kind === "refused" && outcome.code === EXPIRED) outcome = await this.#settle(outcome, signal);
    const numbers = this.#numbersOf(signed);
    if ("receipt" in outcome) numbers?.used(signed.transaction);
    if (isFinal(outcome)) await this.forget(outcome);
    if (outcome.kind !== "refused") return outcome;
    if (outcome.code === OUTSIDE_WINDOW) await numbers?.store.renew(signed.transaction.session).catch(() => {});
    if (outcome.code === NOT_REGISTERED) outcome.why += await whyBarred(this.#core, signed.transaction.sender, signal);
    return outcome;
  }

  /**
   * Finds the final outcome of a transaction that gateways refuse as expired. A proof of that needs a later block. If
   * there is none, an empty transaction with the same number decides: the ledger executes at most one of the two.
   * @param {Refused} refusal @param {AbortSignal} signal @returns {Promise<Outcome>}
   */
  async #settle(refusal, signal) {
    const [core, { signed }] = [this.#core, refusal];
    const { sender, session, validUntilMs } = signed.transaction;
    try {
      const { state } = await proveState(
        core,
        [sessionKey(sender, session)],
        { notBeforeMs: validUntilMs + 1n },
        signal,
      );
      const proof = new Expiry(signed, state);
      await proof.verify(core.trust);
      return expired(proof);
    } catch (error) {
      if (error instanceof ProofError) {
        // A new view may have executed the transaction since the refusals. Then the gateways have its receipt.
        const again = await new Submission(core, signed).send(signal);
        return isFinal(again) ? again : refusal;
      }
      if (!isTooOld(error)) return refusal;
    }
    return this.#useUp(refusal, signal);
  }

  /**
   * Makes a refusal final with an empty transaction that has the same number, if this key has signed the refused one.
   * @param {Refused} refusal
   * @param {AbortSignal} signal
   * @param {Result} [result] The failure, if gateways refuse it for a missing right.
   * @returns {Promise<Outcome>}
   */
  async #useUp(refusal, signal, result) {
    const [core, { signed }] = [this.#core, refusal];
    if (!this.#numbersOf(signed) || (await hasFlaw(core.trust, signed, BAD_SIGNATURE))) return refusal;
    const empty = await abortable(this.#signed(EMPTY, signed.transaction, signal), signal).catch(() => null);
    const outcome = empty && (await new Submission(core, empty).send(signal));
    if (!outcome || !("receipt" in outcome)) return refusal;
    const { receipt } = outcome;
    if (equal(receipt.transaction.id, signed.id))
      return executed(receipt, await core.trust.signers(receipt.certificate));
    if (!core.trust.genesis.excludes(signed.transaction.validUntilMs, outcome.timeMs)) return refusal;
    if (!result) return superseded(signed, receipt);
    return executed(receipt, await core.trust.signers(receipt.certificate), { transaction: signed, result });
  }
}

/**
 * What has ended a key's right to send, if a proof shows that.
 * @param {Core} core
 * @param {Uint8Array} key
 * @param {AbortSignal} outer
 */
async function whyBarred(core, key, outer) {
  const options = { signal: outer, timeoutMs: PATIENCE_MS };
  const rights = await core.within(options, (signal) => provenRights(core, key, {}, signal)).catch(() => null);
  if (!rights?.record || rights.maySend) return "";
  const { name, removed, frozen } = rights.record;
  return `: the client ${quoted(name)} ${removed ? "was removed" : frozen ? "is frozen" : "has replaced this key"}`;
}
