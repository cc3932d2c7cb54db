// Checks what gateways say about a transaction, and finds the outcome of one by its id.
import { InputError, ON_ITS_WAY, ProofError, RemovedError, meaning } from "../errors.js";
import { equal, fromHex, isBytes } from "../format/bytes.js";
import { Receipt } from "../proof/receipt.js";
import { sleep } from "../wire/waiting.js";
import { caughtLie, hasStatus, isAgreed, isOnItsWay, summary } from "./failures.js";
import { race } from "./hedging.js";
import { executed, notFound, superseded } from "./outcome.js";

/** @import { SignedTransaction, Transaction } from "../format/transaction.js" */
/** @import { Trust } from "../proof/trust.js" */
/** @import { Receipt as ReceiptMessage } from "../wire/messages.js" */
/** @import { Core } from "./core.js" */
/** @import { Gateway } from "./gateway.js" */

const SIGNATURE_BYTES = 64;
const REPEAT_MS = 100;
/** The transactions that this program has signed, whose signatures need no check. */
export const OWN = /** @type {WeakSet<SignedTransaction>} */ (new WeakSet());

/** @param {Transaction} transaction */
export const sizeOf = (transaction) => transaction.signedBytes().length + SIGNATURE_BYTES;

/** @param {Uint8Array | string} txid */
export function asTxid(txid) {
  if (isBytes(txid) && txid.length === 32) return new Uint8Array(txid);
  if (typeof txid === "string" && /^[\da-f]{64}$/i.test(txid)) return fromHex(txid);
  throw new InputError("a transaction id has 32 bytes, or 64 hexadecimal digits");
}

/**
 * Whether a transaction has the flaw that `code` names.
 * @param {Trust} trust
 * @param {SignedTransaction} signed
 * @param {string} code
 */
export async function hasFlaw(trust, signed, code) {
  if (code === "Q0403") return !equal(signed.transaction.ledger, trust.ledger);
  if (code === "Q0404") return sizeOf(signed.transaction) > trust.genesis.params.maxTxBytes;
  return code === "Q0401" && !(await signed.isSigned());
}

/**
 * A verified receipt of any transaction, and what it proves.
 * @param {Core} core @param {Gateway} gateway @param {ReceiptMessage} message @param {AbortSignal} signal
 * @param {SignedTransaction} [sent]
 */
export async function provenReceipt(core, gateway, message, signal, sent) {
  const receipt = Receipt.fromMessage(message);
  await core.learnSigners(gateway, receipt, signal);
  const proven = await receipt.verify(core.trust, sent && OWN.has(sent) ? sent : undefined);
  core.observe(receipt.header);
  return { receipt: receipt.withHandovers(core.trust), proven };
}

/** @param {Parameters<typeof provenReceipt>} answer */
async function verified(...answer) {
  const { receipt, proven } = await provenReceipt(...answer);
  return executed(receipt, proven.signers);
}

/**
 * @param {Core} core @param {Gateway} gateway @param {ReceiptMessage} message @param {AbortSignal} signal
 * @param {Uint8Array} txid @param {SignedTransaction} [sent]
 */
export async function provenOutcome(core, gateway, message, signal, txid, sent) {
  const outcome = await verified(core, gateway, message, signal, sent);
  if (!equal(outcome.txid, txid)) throw new ProofError("the receipt is for another transaction", "inclusion");
  return outcome;
}

/**
 * @param {Core} core @param {Gateway} gateway @param {ReceiptMessage} message @param {AbortSignal} signal
 * @param {SignedTransaction} signed
 */
export async function provenSuperseded(core, gateway, message, signal, signed) {
  const other = await verified(core, gateway, message, signal);
  const [ours, theirs] = [signed.transaction, other.signed.transaction];
  const isSame = equal(ours.sender, theirs.sender) && ours.session === theirs.session && ours.number === theirs.number;
  if (!isSame || equal(ours.id, theirs.id)) {
    throw new ProofError("the receipt does not show another transaction with the same number", "inclusion");
  }
  if (core.trust.genesis.excludes(ours.validUntilMs, other.timeMs)) return superseded(signed, other.receipt);
  throw gateway.error("UNKNOWN", "its receipt is so late that the ledger may have forgotten the transaction");
}

/**
 * Asks all gateways for the receipt of a transaction that any client has submitted.
 * @param {Core} core @param {Uint8Array} txid @param {number} waitMs @param {AbortSignal} signal
 */
export async function findOutcome(core, txid, waitMs, signal) {
  const end = performance.now() + waitMs;
  /** @param {Gateway} gateway @param {AbortSignal} signal */
  async function ask(gateway, signal) {
    for (;;) {
      const leftMs = Math.min(Math.max(end - performance.now(), 0), 30_000);
      const answer = await gateway.call("GetOutcome", { txid, waitMs: leftMs }, signal);
      const { receipt, refused, unknown } = answer;
      if (receipt) {
        return core.judge(gateway, "GetOutcome", answer, () => provenOutcome(core, gateway, receipt, signal, txid));
      }
      // The transport may have shortened the wait.
      if (unknown && end - performance.now() > REPEAT_MS) await sleep(REPEAT_MS, signal);
      else if (unknown?.why.endsWith(`(${ON_ITS_WAY})`)) throw gateway.error("DATA_LOSS", unknown.why);
      else if (refused?.code === RemovedError.CODE || unknown?.why.endsWith(`(${RemovedError.CODE})`)) {
        throw gateway.error("OUT_OF_RANGE", unknown?.why ?? meaning(RemovedError.CODE));
      } else throw gateway.error("NOT_FOUND", refused ? meaning(refused.code) : (unknown?.why ?? "it has no receipt"));
    }
  }
  const result = await race(core, ask, signal, { hedgeMs: 0, waitMs });
  if ("found" in result) return result.found;
  // That a transaction is unknown is a valid answer, and one liar must not turn it into an error.
  const unaware = result.failures.filter((one) => hasStatus(one, "NOT_FOUND", "OUT_OF_RANGE"));
  const lie = unaware.length <= core.faults && caughtLie(result.failures);
  if (lie) throw lie;
  const denials = result.failures.filter((one) => hasStatus(one, "UNAUTHENTICATED"));
  const isReadDenied = isAgreed(denials.length, core.gateways.length, core.faults);
  const awaited = isOnItsWay(result.failures, core.faults) && { code: ON_ITS_WAY };
  return notFound(txid, { why: summary(result.failures), isReadDenied, ...awaited });
}
