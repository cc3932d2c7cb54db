// Conclusions from the failures of several gateways, of which some may be down or lie.
import {
  ClientError,
  FALSE_ANSWER,
  ON_ITS_WAY,
  ProofError,
  ReadDeniedError,
  RemovedError,
  TooOldError,
} from "../errors.js";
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
 * Whether a gateway has refused a block because it has pruned it, has given it up, or lacks its journal.
 * @param {Error} error
 */
export function saysRemoved(error) {
  return error instanceof NoAnswerError && ["BLOCK_PRUNED", "ENTRY_PRUNED", "NO_CHANGES"].includes(error.reason ?? "");
}

/**
 * Whether a gateway lacks a block for now: it is damaged there, or has yet to arrive.
 * @param {Error} error
 */
export function saysOnItsWay(error) {
  return error instanceof NoAnswerError && error.reason === "BLOCK_DAMAGED";
}

/**
 * Whether a gateway has given an answer that waiting does not change.
 * @param {Error} error
 */
export function isRefusal(error) {
  return hasStatus(error, "NOT_FOUND", "OUT_OF_RANGE", "FAILED_PRECONDITION", "UNAUTHENTICATED");
}

/**
 * Whether a block may still come, if some gateways are `awaiting` it and others contradict them by `refusing`. One that
 * awaits it is enough. But a liar must not hold back a final answer for ever, so a quorum overrules up to f.
 * @param {number} awaiting @param {number} refusing @param {number} faults
 */
export function mayCome(awaiting, refusing, faults) {
  return awaiting > (refusing > 2 * faults ? faults : 0);
}

/**
 * Whether the failures show that the client should wait for a block. Each node has its own retention, so a gateway that
 * has pruned the block contradicts no other.
 * @param {Failure[]} failures @param {number} faults
 */
export function isOnItsWay(failures, faults) {
  const refusals = failures.filter((one) => isRefusal(one) && !saysRemoved(one));
  return mayCome(failures.filter(saysOnItsWay).length, refusals.length, faults);
}

/**
 * The oldest block above `height` that a gateway which has pruned claims to have.
 * @param {Failure[]} failures
 */
export function firstKept(failures, height = 0n) {
  const kept = failures.map((one) => (one instanceof NoAnswerError && saysRemoved(one) && one.firstKept) || 0n);
  return (
    kept
      .filter((first) => first > height)
      .sort((a, b) => Number(a - b))
      .at(0) ?? null
  );
}

/**
 * Whether a gateway has refused a read that the key's roles do not allow (A14).
 * @param {Error} error
 */
export function saysReadDenied(error) {
  return error instanceof NoAnswerError && error.reason === "MISSING_RIGHT";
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
 * The error for failures among which is a false answer, or else null. Nothing may hide a lie from a monitor.
 * @param {Error[]} failures
 * @param {Error} [cause] What the other failures amount to.
 */
export function caughtLie(failures, cause) {
  const lie = failures.find((one) => one instanceof ProofError);
  if (!lie) return null;
  return new ProofError(`no gateway sends a valid answer: ${summary(failures)}`, lie.step, {
    code: FALSE_ANSWER,
    cause,
  });
}

/**
 * Whether a read has found no block that is new enough. A liar must not keep the client from trying another way.
 * @param {unknown} error
 */
export function isTooOld(error) {
  return (error instanceof ProofError ? error.cause : error) instanceof TooOldError;
}

/**
 * The error of a read for which no gateway has sent a valid answer.
 * @param {Failure[]} failures @param {number} gateways @param {number} faults
 */
export function conclusion(failures, gateways, faults) {
  const others = failures.filter((one) => one instanceof NoAnswerError);
  const error = withoutLies(others, gateways, faults);
  return caughtLie(failures, others.length > 0 ? error : undefined) ?? error;
}

/** @param {NoAnswerError[]} failures @param {number} gateways @param {number} faults */
function withoutLies(failures, gateways, faults) {
  const why = summary(failures);
  const count = (/** @type {NoAnswerError["status"]} */ status) =>
    failures.filter((one) => hasStatus(one, status)).length;
  if (isOnItsWay(failures, faults)) {
    const what = `a block is still on its way to the gateways (${ON_ITS_WAY}), so try again later`;
    return new ClientError(`${what}: ${why}`, { code: ON_ITS_WAY });
  }
  if (isAgreed(failures.filter(saysRemoved).length, gateways, faults)) {
    const error = new RemovedError(`no gateway has the block any more (Q0509): ${why}`);
    return Object.assign(error, { firstKept: firstKept(failures) });
  }
  if (isAgreed(failures.filter(saysReadDenied).length, gateways, faults)) {
    const [{ right }] = failures.filter(saysReadDenied);
    return Object.assign(new ReadDeniedError(`the gateways refuse the read: ${why}`), { right });
  }
  if (count("FAILED_PRECONDITION") || isAgreed(count("NOT_FOUND"), gateways, faults)) {
    const code = isAgreed(count("NOT_FOUND"), gateways, faults) ? "Q0506" : undefined;
    return new TooOldError(`no gateway has a block that is new enough: ${why}`, { code });
  }
  if (isAgreed(count("UNAUTHENTICATED"), gateways, faults)) {
    return new ReadDeniedError(`reading needs the key of a registered client: ${why}`);
  }
  if (failures.length > 0 && failures.every((one) => one.reason === "UNSUPPORTED")) {
    return new ClientError(`no gateway knows this call, so upgrade the nodes: ${why}`);
  }
  return new ClientError(`no gateway answers: ${why || "the time is up"}`);
}
