// What members sign: see docs/reference/formats.md#statements.

import { LayoutError } from "../errors.js";
import { withJson } from "../json-form.js";
import { concat } from "./bytes.js";
import { Reader, long, tag, u16, u64 } from "./layout.js";
import { MAX_MEMBERS } from "./members.js";
import { sha256 } from "./sha256.js";

/**
 * `seq` is the slot of a vote, the stable checkpoint of a `view-change` or `new-view`, and the executed height of a
 * `read-mark`. `digest` is the batch digest of a vote, the header hash of an `attest` or `checkpoint`, and the nonce of
 * a `read-mark`. A `new-view` also lists the `viewChanges` that it rests on, and the digests that it `reproposes`.
 * @typedef {object} Statement
 * @property {keyof typeof READERS} kind
 * @property {Uint8Array} ledger
 * @property {bigint} epoch
 * @property {bigint | null} view
 * @property {bigint} seq
 * @property {Uint8Array | null} digest
 * @property {{member: number, digest: Uint8Array}[]} [viewChanges]
 * @property {Uint8Array[]} [reproposes]
 */

const MAX_WINDOW = 256;

const vote = (/** @type {Reader} */ reader) => ({ view: reader.u64(), seq: reader.u64(), digest: reader.fixed(32) });
const result = (/** @type {Reader} */ reader) => ({ view: null, seq: reader.u64(), digest: reader.fixed(32) });

const READERS = {
  "pre-prepare": vote,
  prepare: vote,
  commit: vote,
  attest: result,
  checkpoint: result,
  "view-change": (/** @type {Reader} */ reader) => {
    const fields = { view: reader.u64(), seq: reader.u64(), digest: null };
    reader.fixed(64);
    return fields;
  },
  "new-view": (/** @type {Reader} */ reader) => ({
    view: reader.u64(),
    viewChanges: reader.list(MAX_MEMBERS, () => ({ member: reader.u16(), digest: reader.fixed(32) })),
    seq: reader.u64(),
    reproposes: reader.list(MAX_WINDOW, () => reader.fixed(32)),
    digest: null,
  }),
  "read-mark": (/** @type {Reader} */ reader) => ({ view: null, digest: reader.fixed(32), seq: reader.u64() }),
};
const TAGS = /** @type {Statement["kind"][]} */ (Object.keys(READERS)).map((kind) => ({ kind, bytes: tag(kind) }));

/**
 * Reads the bytes that a member signed. Checks no signature: `verifyStatement` does.
 * @param {Uint8Array} bytes
 * @returns {Statement}
 */
export function decodeStatement(bytes) {
  const found = Reader.whole(bytes, (reader) => {
    const kind = TAGS.find(({ bytes }) => reader.skip(bytes))?.kind;
    if (!kind) throw new LayoutError("these are not the bytes of a statement");
    return { kind, ledger: reader.fixed(32), epoch: reader.u64(), ...READERS[kind](reader) };
  });
  return withJson(found);
}

/**
 * The bytes that a member signs.
 * @param {Statement["kind"]} kind
 * @param {Uint8Array} ledger
 * @param {bigint} epoch
 * @param {...Uint8Array} fields
 */
export function statementBytes(kind, ledger, epoch, ...fields) {
  return concat(tag(kind), ledger, u64(epoch), ...fields);
}

/**
 * The digest by which a NEW-VIEW names a member's VIEW-CHANGE.
 * @param {number} member
 * @param {Uint8Array} statement
 */
export function viewChangeDigest(member, statement) {
  return sha256(tag("view-change-digest"), u16(member), long(statement));
}
