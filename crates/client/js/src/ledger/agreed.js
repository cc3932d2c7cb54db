// Lists and queries that f + 1 members have signed alike (X8). One of them is correct, so the answer is true.
import { ClientError, InputError, ProofError } from "../errors.js";
import { concat, hex, quoted, randomBytes } from "../format/bytes.js";
import { tag, u64 } from "../format/layout.js";
import { REGISTRY_KEY } from "../format/leaves.js";
import { sha256 } from "../format/sha256.js";
import { verifyStrict } from "../format/signatures.js";
import { decodeMessage, encodeMessage } from "../wire/protobuf.js";
import { Inbox, Scope } from "../wire/waiting.js";
import { conclusion, hasStatus, isFailure, summary } from "./failures.js";
import { TimeUp } from "./hedging.js";
import { checked } from "./lists.js";
import { currentState } from "./state.js";

/** @import { Trust } from "../proof/trust.js" */
/** @import { Answer, Question, SignedAnswer } from "../wire/messages.js" */
/** @import { Draft } from "../wire/protobuf.js" */
/** @import { Access } from "./access.js" */
/** @import { Core } from "./core.js" */
/** @import { Failure } from "./failures.js" */
/** @import { Gateway } from "./gateway.js" */
/** @import { Items, Pages } from "./lists.js" */
/**
 * An answer, a gateway that has sent it, and whether it is known to come from exactly the lowest block.
 * @typedef {{ answer: Answer, gateway: Gateway, isExact: boolean }} Agreed
 */

// The pauses before members that have answered are asked again.
const [MIN_PAUSE_MS, MAX_PAUSE_MS] = [25, 400];

/**
 * Checks the guarantee of a list or a query.
 * @param {{ guarantee?: string }} options @param {string} usual
 */
export function wantsAgreement({ guarantee }, usual) {
  if (guarantee === undefined || guarantee === usual || guarantee === "agreed") return guarantee === "agreed";
  throw new InputError(`the guarantee must be "${usual}" or "agreed", not ${quoted(guarantee)}`);
}

/**
 * What the member of `signed` signs.
 * @param {Uint8Array} ledger @param {Uint8Array} question @param {SignedAnswer} signed
 */
export function signedBytes(ledger, question, { epoch, height, answer }) {
  return concat(tag("answer"), ledger, u64(epoch), u64(height), sha256(question), sha256(answer));
}

/** Collects the answers to one question from the block `least` or a later one. A member may give several. */
export class Agreement {
  /**
   * Who has signed each answer, and whether at the height `least`. Epochs do not add up: each can have f liars.
   * @type {Map<string, Map<number, boolean>>}
   */
  #signers = new Map();
  #question;
  #least;

  /** @param {Uint8Array} question @param {bigint} least */
  constructor(question, least) {
    this.#question = question;
    this.#least = least;
  }

  /**
   * Returns for each signer of this answer whether it has signed at `least`. Throws unless `signed` counts.
   * @param {Trust} trust @param {SignedAnswer} signed
   */
  async add(trust, signed) {
    const { epoch, member, height, answer, signature } = signed;
    const counts = epoch === trust.epoch && trust.members.counts(member) && height >= this.#least;
    const statement = signedBytes(trust.ledger, this.#question, signed);
    if (!counts || !(await verifyStrict(trust.members.members[member].transport, statement, signature))) {
      throw new ProofError("no member has signed its answer for this question and a recent block", "statement");
    }
    const name = `${epoch} ${hex(sha256(answer))}`;
    const signers = this.#signers.get(name) ?? new Map();
    this.#signers.set(name, signers.set(member, signers.get(member) || height === this.#least));
    return /** @type {boolean[]} */ ([...signers.values()]);
  }

  /** How many members have signed any answer. */
  get members() {
    return new Set([...this.#signers.values()].flatMap((signers) => [...signers.keys()])).size;
  }
}

/**
 * The proven height of a block that includes every acknowledged write; 0 if there is no block yet.
 * @param {Core} core @param {AbortSignal} signal
 */
export async function lowestHeight(core, signal, since = 0n) {
  return (await currentState(core, [REGISTRY_KEY], signal, since))?.state.header.height ?? 0n;
}

/**
 * Asks all members, again and again, until f + 1 have signed the same answer from the block `atLeast` or a later one.
 * @param {Core} core @param {Draft<Question>} what @param {bigint} atLeast @param {AbortSignal} signal
 * @param {Access} [access] In place of the client's.
 * @returns {Promise<Agreed>}
 */
export async function agree(core, what, atLeast, signal, access) {
  const question = encodeMessage("Question", { nonce: randomBytes(32), ...what });
  const [agreement, scope] = [new Agreement(question, atLeast), new Scope(signal)];
  /** @type {Inbox<{ gateway: Gateway, found?: Agreed, error?: unknown }>} */
  const inbox = new Inbox();
  /** @type {Set<Gateway>} */
  const asked = new Set();
  /** @type {Map<Gateway, Failure>} */
  const failures = new Map();
  const usable = () => core.signers.filter((gateway) => !isLasting(failures.get(gateway)));

  /** @param {Gateway} gateway */
  async function ask(gateway) {
    const how = { access, patienceMs: Infinity };
    const signed = await gateway.call("ReadSigned", { question, atLeast }, scope.signal, how);
    return core.judge(gateway, "ReadSigned", signed, async ({ epoch, answer }) => {
      await core.learn(gateway, epoch, scope.signal);
      const { trust } = core;
      if (epoch !== trust.epoch) throw gateway.error("UNKNOWN", `it is in epoch ${epoch}, not ${trust.epoch}`);
      const [signers, { faults }] = [await agreement.add(trust, signed), trust.members];
      if (signers.length <= faults || epoch !== core.trust.epoch) return undefined;
      return { answer: decodeMessage("Answer", answer), gateway, isExact: signers.filter(Boolean).length > faults };
    });
  }

  try {
    for (let pauseMs = MIN_PAUSE_MS; usable().length > core.faults; pauseMs = Math.min(2 * pauseMs, MAX_PAUSE_MS)) {
      // A slow answer is never given up, and delays no other member.
      for (const gateway of usable().filter((one) => !asked.has(one))) {
        asked.add(gateway);
        ask(gateway).then(
          (found) => inbox.put({ gateway, found }),
          (error) => inbox.put({ gateway, error }),
        );
      }
      for (let end = Infinity; usable().length > core.faults;) {
        if (usable().length - asked.size > core.faults) end = Math.min(end, performance.now() + pauseMs);
        const result = await inbox.next(end - performance.now(), signal);
        if (!result) break;
        if (result.found) return result.found;
        asked.delete(result.gateway);
        if (!("error" in result)) failures.delete(result.gateway);
        else if (isFailure(result.error)) failures.set(result.gateway, result.error);
        else throw result.error;
      }
    }
  } catch (error) {
    if (!(error instanceof TimeUp)) throw error;
  } finally {
    scope.end();
  }
  const late = [...asked].filter((one) => !failures.has(one));
  const silences = late.map((one) => one.silence("it has not answered yet"));
  throw noAgreement(core, agreement.members, [...failures.values(), ...silences]);
}

/** Whether asking the gateway again is of no use. @param {Failure | undefined} failure */
function isLasting(failure) {
  return (
    failure instanceof ProofError ||
    hasStatus(failure, "UNIMPLEMENTED", "UNAUTHENTICATED", "NOT_FOUND", "INVALID_ARGUMENT")
  );
}

/** The error after `members` have signed answers. @param {Core} core @param {number} members @param {Failure[]} failures */
function noAgreement({ faults, signers }, members, failures) {
  const found = conclusion(failures, signers.length, faults);
  const isDenied = failures.filter((one) => hasStatus(one, "UNAUTHENTICATED")).length > faults;
  if (members <= faults && (found instanceof ProofError || isDenied)) return found;
  const why =
    members > faults
      ? "the answers differ, because the data changes quickly or the answer depends on the time"
      : "too few members have signed an answer";
  const all = [why, summary(failures)].filter(Boolean).join("; ");
  return new ClientError(`no ${faults + 1} members have signed the same answer: ${all}`, { code: "Q0510" });
}

/**
 * @template {keyof Items} Kind
 * @param {Core} core @param {Kind} kind
 * @param {{ app?: string, since?: bigint }} [contract] To list the keys of a contract.
 * @returns {Required<Pages<Items[Kind]>>}
 */
export function agreedPages(core, kind, { app, since } = {}) {
  return {
    unproven: [],
    lowest: (signal) => lowestHeight(core, signal, since),
    async read(scan, signal, { atLeast }) {
      const what = app === undefined ? { [kind]: scan } : { app: { app, ...scan } };
      const { answer, gateway, isExact } = await agree(core, what, atLeast, signal);
      const page = checked(kind, scan, { ...answer, height: atLeast });
      return { ...page, mayBeNewer: !isExact, gateway: gateway.index, unproven: [] };
    },
  };
}
