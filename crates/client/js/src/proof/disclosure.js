// Disclosures, which prove one sealed value to someone without a reader key: see docs/reference/formats.md#disclosures.

import { LayoutError, ProofError } from "../errors.js";
import { equal, hex } from "../format/bytes.js";
import { parseJson, printJson } from "../format/json.js";
import { decodeOperations } from "../format/operations.js";
import { checkOptions } from "../format/options.js";
import { readOutputs } from "../format/results.js";
import {
  MAX_SEALED_VALUE_BYTES,
  SALT_BYTES,
  checkBoxHash,
  commitmentOf,
  ledgersToTry,
  readSealed,
  signedContext,
} from "../format/sealed.js";
import { textFrom } from "../format/text-file.js";
import { asId, withJson } from "../json-form.js";
import { MAX_PROOF_BYTES, readKind, trustFor } from "./file.js";
import { Receipt } from "./receipt.js";

/** @import { Genesis } from "../format/genesis.js" */
/** @import { LedgerId, Place } from "../format/sealed.js" */
/** @import { FileContents } from "../format/text-file.js" */
/** @import { VerifiedReceipt } from "./receipt.js" */
/** @import { Trust } from "./trust.js" */
/** @typedef {Awaited<ReturnType<Disclosure["verify"]>>} VerifiedDisclosure */
/** What an operation has written or, with `isRead`, returned. @typedef {Place & {stored: Uint8Array, isRead: boolean}} Carried */

/** A larger file is refused unread: it has room for a receipt, and for the largest value in hex. */
export const MAX_DISCLOSURE_BYTES = MAX_PROOF_BYTES + 2 * MAX_SEALED_VALUE_BYTES;
const CHANGES = ["put", "cas", "putIfAbsent", "delete"];

/** @param {string} why */
export const undisclosed = (why) => new ProofError(why, "disclosure");

/**
 * What each operation of a committed transaction carries, or null.
 * @param {VerifiedReceipt} receipt
 * @returns {(Carried | null)[]}
 */
export function carriedValues({ transaction, result }) {
  if (transaction.app !== "kv") throw undisclosed("the transaction is not one of the application kv");
  if (result.kind !== "committed") throw undisclosed("the transaction has not committed");
  const outputs = readOutputs(result.output);
  return decodeOperations(transaction.payload).map((one, at) => {
    if (one.kind === "append") return { kind: "topic", name: one.topic, stored: one.entry, isRead: false };
    if ("value" in one) return { kind: "key", name: one.key, stored: one.value, isRead: false };
    const output = outputs[at];
    const isFound = one.kind === "get" && output?.kind === "value";
    return isFound ? { kind: "key", name: one.key, stored: output.value, isRead: true } : null;
  });
}

/**
 * What one operation carries, if a block has held it.
 * @param {VerifiedReceipt} receipt @param {number} index
 */
export function heldValue(receipt, index) {
  const carried = carriedValues(receipt)[index];
  if (!carried) throw undisclosed(`the transaction has no operation ${index} that writes or returns a value`);
  if (carried.kind === "topic") return carried;
  const other = decodeOperations(receipt.transaction.payload).findIndex(
    (one, at) => at !== index && CHANGES.includes(one.kind) && "key" in one && equal(one.key, carried.name),
  );
  if (other >= 0) throw undisclosed(`operation ${other} changes the same key, so perhaps no block has held the value`);
  return carried;
}

/** The proof of what a sealed value contains, for anyone who has the genesis. It holds the value in the clear. */
export class Disclosure {
  static SCHEMA = "quorate.disclosure.v1";
  #salt;
  #value;

  /** @param {{receipt: Receipt, operation: number, salt: Uint8Array, value: Uint8Array}} fields */
  constructor({ receipt, operation, salt, value }) {
    this.receipt = receipt;
    this.operation = operation;
    this.#salt = salt;
    this.#value = value;
  }

  /**
   * `readDisclosure` calls this.
   * @param {import("../format/field.js").Field} json
   */
  static fromFields(json) {
    const file = json.fields("schema", "receipt", "operation", "salt", "value");
    const receipt = Receipt.fromFields(file.receipt);
    if (/** @type {Map<string, unknown>} */ (file.receipt.value).get("schema") !== Receipt.SCHEMA)
      throw file.receipt.error(`must have the schema ${Receipt.SCHEMA}`);
    const [salt, value] = [file.salt.bytes(), file.value.bytes()];
    return new Disclosure({ receipt, operation: file.operation.u32(), salt, value });
  }

  /** The file, so that the text from `JSON.stringify` verifies too. */
  toJSON() {
    return JSON.parse(this.toFile());
  }

  /** The text of a file, which `verifyDisclosure` and `quorate receipt verify` check. */
  toFile() {
    const receipt = parseJson(this.receipt.toFile());
    const [salt, value] = [this.#salt, this.#value].map(hex);
    return `${printJson({ schema: Disclosure.SCHEMA, receipt, operation: this.operation, salt, value })}\n`;
  }

  /**
   * Checks the disclosure, and returns what it proves. Throws a `ProofError` if a check fails.
   * With `isRead`, a `get` has returned the value, and `sender` has only read it.
   * @param {Trust} trust
   * @param {{sealedOn?: readonly LedgerId[]}} [options] Further ledgers on which the value may have been sealed.
   */
  async verify(trust, options = {}) {
    checkOptions(options, ["sealedOn"]);
    const ledgers = ledgersToTry(trust.ledger, options.sealedOn);
    const [receipt, operation] = [await this.receipt.verify(trust), this.operation];
    const { stored, isRead, ...place } = heldValue(receipt, operation);
    try {
      const sealed = readSealed(stored);
      const { ledger, context } = await signedContext(sealed, ledgers, place);
      if (sealed.box) await checkBoxHash(sealed, sealed.box);
      const [{ author, commitment }, salt, value] = [sealed, this.#salt, this.#value.slice()];
      const fits = salt.length === SALT_BYTES && value.length <= MAX_SEALED_VALUE_BYTES;
      if (!fits || !equal(await commitmentOf(salt, context, value), commitment))
        throw undisclosed("the value and the salt are not those that the author has sealed");
      const block = { sender: receipt.transaction.sender, height: receipt.height, operation, isRead, receipt };
      return withJson({ ...place, value, author, commitment, sealedOn: asId(ledger), ...block });
    } catch (error) {
      throw error instanceof LayoutError ? undisclosed(error.message) : error;
    }
  }
}

/**
 * Whether a file calls itself a disclosure, and so is one for `verifyDisclosure` and not for `verifyProof`.
 * @param {FileContents} contents
 */
export function isDisclosure(contents) {
  try {
    return /"schema"\s*:\s*"quorate\.disclosure\./.test(textFrom(contents, MAX_DISCLOSURE_BYTES));
  } catch (error) {
    if (error instanceof LayoutError) return false;
    throw error;
  }
}

/**
 * Reads a disclosure without verifying it, as strictly as `readProof` reads other files.
 * @param {FileContents} contents
 */
export function readDisclosure(contents) {
  const options = { most: MAX_DISCLOSURE_BYTES, isSecret: true };
  return /** @type {Disclosure} */ (readKind(contents, [Disclosure], "a disclosure", options));
}

/**
 * Checks a disclosure's file against the genesis, without any network or key. Returns what `Disclosure.verify` does.
 * @param {FileContents} contents
 * @param {Genesis | Trust | FileContents} genesis
 * @param {{sealedOn?: readonly LedgerId[]}} [options] Further ledgers on which the value may have been sealed.
 */
export async function verifyDisclosure(contents, genesis, options) {
  const disclosure = readDisclosure(contents);
  return disclosure.verify(await trustFor(disclosure.receipt, genesis), options);
}
