// Lets f + 1 members, or one gateway, run a call and discard its writes (W7).
import { ClientError, ProofError, QuorateError } from "../errors.js";
import { quoted, randomBytes } from "../format/bytes.js";
import { NO_CONTRACT } from "../format/page.js";
import { Result, describeFailure } from "../format/results.js";
import { withJson } from "../json-form.js";
import { caughtLie, conclusion, hasStatus, isAgreed } from "../ledger/failures.js";
import { race } from "../ledger/hedging.js";
import { Pages } from "../ledger/pages.js";
import { Turns } from "../wire/waiting.js";
import { decodeJson } from "./payloads.js";

/** @import { Signer } from "../format/keys.js" */
/** @import { Core } from "../ledger/core.js" */
/** @import { Gateway } from "../ledger/gateway.js" */
/** @import { Level } from "../ledger/pages.js" */
/**
 * What a call would do.
 * @typedef {object} QueryAnswer
 * @property {Uint8Array} output
 * @property {any} value The output as JSON, or `undefined` if it is no JSON.
 * @property {bigint | null} fuel Only a `local` answer tells it.
 * @property {bigint} height The block whose state the call has seen.
 * @property {string} gateway
 * @property {string[]} unproven
 */

/** A gateway lets 64 queries of one key wait, and refuses more. */
const MAX_IN_FLIGHT = 32;
/** The call would commit, is malformed, exceeds a limit, or is refused. */
const REASONS = [0, 1, 4, 5];
const REFUSED = 5;

const missingContract = (/** @type {string} */ name) =>
  new ClientError(`the ledger has no contract ${quoted(name)}`, { code: "Q0506" });

/** A gateway says, or the members agree, that the call would fail. */
export class QueryFailedError extends QuorateError {
  name = "QueryFailedError";

  /** @param {string} contract @param {number} reason @param {QueryAnswer} answer */
  constructor(contract, reason, answer) {
    const result = new Result("failed", answer.output, reason);
    const source = answer.unproven.length > 0 ? `${answer.gateway} says` : "the members agree";
    super(`${source} that the call would fail: ${describeFailure(result, contract)}`);
    this.code = String(result.code);
    this.answer = withJson(answer);
    this.unproven = [...answer.unproven];
  }
}

/** The queries of one key. Their token names their sender, so they cannot use that of the shared connections. */
export class Queries {
  #turns = new Turns(MAX_IN_FLIGHT);
  #core;
  #access;

  /** @param {Core} core @param {Signer | undefined} key */
  constructor(core, key) {
    this.#core = core;
    this.#access = core.access.alwaysAs(key);
  }

  /**
   * @param {string} name @param {Uint8Array} payload @param {Level} level @param {AbortSignal} signal
   * @returns {Promise<QueryAnswer>}
   */
  async run(name, payload, level, signal) {
    await this.#turns.enter(signal);
    try {
      if (level.guarantee === "local") return await this.#local({ name, payload, atLeast: level.atLeast }, signal);
      return await this.#signed(name, payload, level, signal);
    } finally {
      this.#turns.leave();
    }
  }

  /** @param {string} contract @param {Uint8Array} payload @param {Level} level @param {AbortSignal} signal */
  async #signed(contract, payload, level, signal) {
    const sender = this.#access.key?.publicKey ?? new Uint8Array(32);
    const call = { nonce: randomBytes(32), sender, contract, payload };
    const pages = new Pages(this.#core, [call], level, { access: this.#access });
    const rows = (await pages.next(signal))?.rows;
    if (!rows?.length || rows[0] === NO_CONTRACT) throw missingContract(contract);
    const [reason, output, { height, gateway }] = [rows[0], rows.subarray(1), pages.source];
    const found = { value: decodeJson(output), output, fuel: null, height, gateway: gateway.address, unproven: [] };
    // A correct member has given the reason, so an unknown one comes from newer rules.
    if (reason !== 0) throw new QueryFailedError(contract, REASONS.includes(reason) ? reason : REFUSED, found);
    return found;
  }

  /** @param {import("../wire/messages.js").QueryContractRequest} request @param {AbortSignal} signal */
  async #local(request, signal) {
    const result = await race(this.#core, (gateway, signal) => this.#ask(gateway, request, signal), signal);
    if ("found" in result) return result.found;
    const { gateways, faults } = this.#core;
    const missing = result.failures.filter((failure) => hasStatus(failure, "NOT_FOUND"));
    throw isAgreed(missing.length, gateways.length, faults) && !caughtLie(result.failures)
      ? missingContract(request.name)
      : conclusion(result.failures, gateways.length, faults);
  }

  /**
   * @param {Gateway} gateway
   * @param {import("../wire/messages.js").QueryContractRequest} request
   * @param {AbortSignal} signal
   */
  async #ask(gateway, request, signal) {
    // A query may wait behind others for longer than a read does.
    const answer = await gateway.call("QueryContract", request, signal, { access: this.#access, patienceMs: Infinity });
    return this.#core.judge(gateway, "QueryContract", answer, ({ reason, output, fuel, height }) => {
      if (!REASONS.includes(reason)) throw new ProofError("its reason of failure is unknown");
      if (height < request.atLeast) throw new ProofError("its block is older than the request allows", "state");
      const found = { value: decodeJson(output), output, fuel, height, gateway: gateway.address, unproven: ["*"] };
      if (reason !== 0) throw new QueryFailedError(request.name, reason, found);
      return found;
    });
  }
}
