// The part of the package that needs no network: keys, the genesis, formats and proofs.

export { decodeJson } from "./contracts/payloads.js";
export {
  ClientError,
  GenesisError,
  InputError,
  KeyFileError,
  LayoutError,
  ProofError,
  QuorateError,
  ReadDeniedError,
  RemovedError,
  SignerError,
  TooOldError,
} from "./errors.js";
export { countedApprovals } from "./format/approvals.js";
export { escaped, fromHex, fromUtf8, hex, utf8 } from "./format/bytes.js";
export { contractRefusal, isContractName } from "./format/contracts.js";
export { Genesis, parseGenesis } from "./format/genesis.js";
export { decodeAccessProposal, decodeMemberProposal, decodeMembersPayload } from "./format/governance.js";
export { Certificate, Handover, Header } from "./format/header.js";
export { parsePublicKey, publicKeyText } from "./format/key-text.js";
export { Key, generateKey, keyFromSeed, loadKey } from "./format/keys.js";
export { MemberSet } from "./format/members.js";
export { decodeOperations, encodeOperations, op } from "./format/operations.js";
export { describeRange, permissionsOf } from "./format/permissions.js";
export { Reader } from "./format/readers.js";
export { Result, decodeOutputs, describeFailure } from "./format/results.js";
export { describeSealed, isSealed } from "./format/sealed.js";
export { decodeStatement, viewChangeDigest } from "./format/statement.js";
export { SignedTransaction, Transaction } from "./format/transaction.js";
export { toJson } from "./json-form.js";
export {
  Disclosure,
  MAX_DISCLOSURE_BYTES,
  isDisclosure,
  readDisclosure,
  verifyDisclosure,
} from "./proof/disclosure.js";
export { Expiry } from "./proof/expiry.js";
export { MAX_PROOF_BYTES, readProof, verifyProof } from "./proof/file.js";
export { Receipt } from "./proof/receipt.js";
export { KeyProof, StateProof } from "./proof/state.js";
export { MembersStatement } from "./proof/statement.js";
export { Trust, verifyStatement } from "./proof/trust.js";

/** @typedef {import("./format/bytes.js").BytesLike} BytesLike */
/** @typedef {import("./format/contracts.js").ContractRecord} ContractRecord */
/** @typedef {import("./format/keys.js").Signer} Signer */
/** @typedef {import("./format/leaves.js").KeyRights} KeyRights */
/** @typedef {import("./format/leaves.js").Lease} Lease */
/** @typedef {import("./format/members.js").Member} Member */
/** @typedef {import("./format/operations.js").Operation} Operation */
/** @typedef {import("./format/permissions.js").Permission} Permission */
/** @typedef {import("./format/roles.js").Grant} Grant */
/** @typedef {import("./format/results.js").Output} Output */
/** @typedef {import("./format/statement.js").Statement} Statement */
/** @typedef {import("./proof/chain.js").Step} Step */
/** @typedef {import("./proof/stated.js").Stated} Stated */
/** @typedef {import("./proof/disclosure.js").VerifiedDisclosure} VerifiedDisclosure */
/** @typedef {import("./proof/file.js").Proof} Proof */
/** @typedef {import("./proof/file.js").VerifiedProof} VerifiedProof */
