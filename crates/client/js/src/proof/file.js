// Reads and verifies a proof file of any kind.

import { LayoutError, ProofError } from "../errors.js";
import { equal, quoted } from "../format/bytes.js";
import { Field } from "../format/field.js";
import { Genesis, parseGenesis } from "../format/genesis.js";
import { parseJson } from "../format/json.js";
import { kindOfFile, textFrom } from "../format/text-file.js";
import { withJson } from "../json-form.js";
import { Expiry } from "./expiry.js";
import { Receipt } from "./receipt.js";
import { KeyProof, StateProof } from "./state.js";
import { MembersStatement } from "./statement.js";
import { Trust } from "./trust.js";

/** @typedef {import("../format/text-file.js").FileContents} FileContents */
/** @typedef {{SCHEMA: string, fromFields: (json: Field) => unknown}} Kind */
/** @typedef {Receipt | StateProof | KeyProof | Expiry | MembersStatement} Proof */
/** @typedef {Awaited<ReturnType<Proof["verify"]>>} VerifiedProof */

/** A larger file is refused unread. Compare a file's size with this before you load it. A statement has 32 MiB in hex. */
export const MAX_PROOF_BYTES = 80 << 20;
const KINDS = [Receipt, StateProof, KeyProof, Expiry, MembersStatement];
const HOW_TO_GET_ONE = "commands write one with --receipt FILE";

/**
 * Runs `read`, and puts `verdict` before the cause if that fails.
 * @template T
 * @param {string} verdict
 * @param {() => T} read
 */
function explained(verdict, read) {
  try {
    return read();
  } catch (cause) {
    throw cause instanceof ProofError ? new ProofError(`${verdict}: ${cause.message}`, "form", { cause }) : cause;
  }
}

/** @param {FileContents} contents @param {number} most */
function jsonText(contents, most) {
  const text = textFrom(contents, most);
  const first = text.trimStart()[0];
  if (first === "{") return text;
  if (first === '"' && text.slice(0, 200).includes('\\"')) {
    throw new LayoutError(
      "the proof is inside a JSON string; save only the text of the string, for example with jq -r",
    );
  }
  const kind = kindOfFile(text);
  if (kind === "a proof file") throw new LayoutError("other text stands before the proof's first `{`");
  throw new LayoutError(
    kind ? `it is ${kind}` : `it is not a JSON object, but begins with ${quoted(text.trimStart().slice(0, 20))}`,
  );
}

/** @param {Map<string, unknown>} json @param {readonly Kind[]} kinds */
function kindOf(json, kinds) {
  const schema = json.get("schema");
  const kind = kinds.find(({ SCHEMA }) => SCHEMA === schema);
  if (kind) return kind;
  if (typeof schema !== "string") throw new LayoutError(`it is JSON without the field "schema"; ${HOW_TO_GET_ONE}`);
  if (schema === "quorate.disclosure.v1") throw new LayoutError("it is a disclosure, which verifyDisclosure checks");
  if (KINDS.some(({ SCHEMA }) => SCHEMA === schema)) throw new LayoutError(`it has the schema ${quoted(schema)}`);
  if (/^quorate\.(receipt|state|rights|expiry|disclosure|statement)\.v\d+$/.test(schema)) {
    throw new LayoutError(`this program does not know the version in its schema ${quoted(schema)}`);
  }
  const source = schema.startsWith("quorate.") ? "a report, as --json prints it," : "JSON";
  throw new LayoutError(`it is ${source} with the schema ${quoted(schema)}; ${HOW_TO_GET_ONE}`);
}

/**
 * Reads a file of one of `kinds`, with at most `most` bytes.
 * @param {FileContents} contents @param {readonly Kind[]} kinds @param {string} what
 * @param {{most?: number, isSecret?: boolean}} [options]
 */
export function readKind(contents, kinds, what, { most = MAX_PROOF_BYTES, isSecret = false } = {}) {
  const text = explained(`this is not ${what}`, () => jsonText(contents, most));
  const json = /** @type {Map<string, unknown>} */ (explained("the file is damaged", () => parseJson(text, isSecret)));
  const kind = explained(`this is not ${what}`, () => kindOf(json, kinds));
  return explained("the file is damaged", () => withJson(kind.fromFields(new Field(json))));
}

/**
 * Reads a proof file without verifying it. White space and the order of fields may differ from what `toFile` writes,
 * since editors and JSON tools change them. Any other difference is a `ProofError`.
 * @param {FileContents} contents
 * @returns {Proof}
 */
export function readProof(contents) {
  return /** @type {Proof} */ (readKind(contents, KINDS, "a proof file"));
}

/**
 * `Trust.follow` skips handovers to epochs that it knows. But a file with a false one is false for everyone else, and
 * one with a different valid one shows that the ledger has forked.
 * @param {readonly import("../format/header.js").Handover[]} handovers
 * @param {Trust} trust
 */
async function checkKnownHandovers(handovers, trust) {
  const known = handovers.filter(({ header }) => header.epoch < trust.epoch);
  const leftOut = trust.handoversTo(known[0]?.header.epoch ?? 0n);
  const own = await Trust.of(trust.genesis).follow([...leftOut, ...known]);
  const epoch = own.handovers.findIndex(({ header }, at) => !equal(header.hash, trust.handovers[at].header.hash));
  if (epoch < 0) return;
  throw new ProofError(
    `the members of epoch ${epoch} have signed two different ends of it: the file is from a fork`,
    "members",
  );
}

/**
 * What to verify a file with, unless the file is from another ledger or a fork.
 * @param {Pick<Receipt, "handovers"> & { header: { ledger: Uint8Array } }} chain
 * @param {Genesis | Trust | FileContents} genesis
 */
export async function trustFor({ header, handovers }, genesis) {
  const trust =
    genesis instanceof Trust ? genesis : Trust.of(genesis instanceof Genesis ? genesis : await parseGenesis(genesis));
  trust.checkLedger(header.ledger, "the proof");
  await checkKnownHandovers(handovers, trust);
  return trust;
}

/**
 * Checks a proof file against the genesis, without any network. Returns what the file proves, and in `steps` each check
 * that it has passed. Throws a `ProofError` whose message names the cause.
 * @param {FileContents} contents
 * @param {Genesis | Trust | FileContents} genesis
 * @returns {Promise<VerifiedProof>}
 */
export async function verifyProof(contents, genesis) {
  const proof = readProof(contents);
  if (proof instanceof MembersStatement) return proof.verify(await trustFor({ ...proof, header: proof }, genesis));
  return proof.verify(await trustFor(proof instanceof Receipt ? proof : proof.state, genesis));
}
