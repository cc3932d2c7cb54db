// Conclusions from the failures of several gateways, of which some may be down or lie.
import { ClientError, ProofError, ReadDeniedError, RemovedError, TooOldError } from "../errors.js";
import { NoAnswerError } from "../wire/grpc.js";

/** @typedef {NoAnswerError | ProofError} Failure */

/**
 * Whether an error is a gateway's fault, so that another gateway may do better.
 * @param {unknown} error
 */
export function isFailure(error) {
  return error instanceof NoAnswerError || error instanceof ProofError;
}

/** @param {unknown} error @param {NoAnswerError["status"][]} statuses */
export function hasStatus(error, ...statuses) {
  return error instanceof NoAnswerError && statuses.includes(error.status);
}

/**
 * Whether the word of `count` gateways counts: they include an honest one, or are all that the client knows.
 * @param {number} count @param {number} gateways @param {number} faults
 */
export function isAgreed(count, gateways, faults) {
  return count > faults || (count === gateways && count > 0);
}

/**
 * Whether a gateway has refused a block because it has pruned it, or joined after it.
 * @param {Error} error
 */
export function saysRemoved(error) {
  return (
    hasStatus(error, "OUT_OF_RANGE") || (hasStatus(error, "NOT_FOUND") && /has removed block [1-9]/.test(error.message))
  );
}

/**
 * Whether a gateway has refused a read that the key's roles do not allow (A14).
 * @param {Error} error
 */
export function saysReadDenied(error) {
  return hasStatus(error, "UNAUTHENTICATED") && error.message.includes("roles lack the right to");
}

/**
 * The gateways' errors in one line, with each reason once, and the answers before the silences.
 * @param {Error[]} errors
 */
export function summary(errors) {
  const isSilence = (/** @type {Error} */ error) => Number(error instanceof NoAnswerError && error.isSilence);
  /** @type {Map<string, Set<string>>} */
  const addresses = new Map();
  for (const error of errors.toSorted((a, b) => isSilence(a) - isSilence(b))) {
    const [address, why] = error instanceof NoAnswerError ? [error.address, error.why] : ["", error.message];
    addresses.set(why, (addresses.get(why) ?? new Set()).add(address));
  }
  return [...addresses].map(([why, some]) => (some.has("") ? why : `${[...some].join(", ")}: ${why}`)).join("; ");
}

/**
 * The error of a read for which no gateway has sent a valid answer.
 * @param {Failure[]} failures @param {number} gateways @param {number} faults
 */
export function conclusion(failures, gateways, faults) {
  const why = summary(failures);
  const count = (/** @type {NoAnswerError["status"]} */ status) =>
    failures.filter((one) => hasStatus(one, status)).length;
  if (isAgreed(failures.filter(saysRemoved).length, gateways, faults)) {
    return new RemovedError(`no gateway has the block any more (Q0509): ${why}`);
  }
  if (isAgreed(failures.filter(saysReadDenied).length, gateways, faults)) {
    return new ReadDeniedError(`the gateways refuse the read: ${why}`);
  }
  if (count("FAILED_PRECONDITION") || isAgreed(count("NOT_FOUND"), gateways, faults)) {
    return new TooOldError(`no gateway has a block that is new enough: ${why}`);
  }
  const lie = failures.find((one) => one instanceof ProofError);
  if (lie) return new ProofError(`no gateway sends a valid answer: ${why}`, lie.step);
  if (count("UNAUTHENTICATED")) return new ClientError(`reading needs the key of a registered client: ${why}`);
  return new ClientError(`no gateway answers: ${why || "the time is up"}`);
}
