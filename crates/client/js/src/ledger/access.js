// Access to private ledgers: a signed token in the header of each call that needs one.
import { SignerError } from "../errors.js";
import { concat, hex } from "../format/bytes.js";
import { tag, u64 } from "../format/layout.js";
import { isAgent, nameOf, signChecked } from "../format/signers.js";
import { abortable } from "../wire/waiting.js";

/** @import { Signer } from "../format/keys.js" */

// A token is short-lived, because any gateway that receives it can use it to read from the others.
const LIFETIME_MS = 180_000;
/** While a signer works on the next token, the old one serves until this long before its end. */
const MARGIN_MS = 30_000;
/** A request waits this part of the client's timeout for an agent's token. Before its end, the error names the agent. */
const WAIT_SHARE = 0.8;
const LEAST_WAIT_MS = 3_000;
const PUBLIC_METHODS = new Set(["GetStatus", "GetHandovers", "GetMark", "GetMembers", "SubmitAndWait"]);

export class Access {
  /** Whether the ledger is private. Operators can make a running ledger so. */
  isNeeded = false;
  /**
   * The time by the gateways' clocks, against which they check tokens.
   * @type {() => Promise<number>}
   */
  now = async () => Date.now();
  #token = { untilMs: 0, text: "" };
  /** @type {Promise<void> | undefined} */
  #renewal;
  #ledger;
  #timeoutMs;

  /** @param {Uint8Array} ledger @param {Signer | undefined} key @param {number} [timeoutMs] That of the client. */
  constructor(ledger, key, timeoutMs = 0) {
    this.#ledger = ledger;
    this.#timeoutMs = timeoutMs;
    this.key = key;
  }

  /**
   * An access that sends the token of `key` even if the ledger is not private.
   * @param {Signer | undefined} key
   * @returns {Access}
   */
  alwaysAs(key) {
    return Object.assign(new Access(this.#ledger, key, this.#timeoutMs), { isNeeded: true, now: this.now });
  }

  get hasWorked() {
    return this.#token.text !== "";
  }

  /** Notes that a gateway demands a token, and says whether later calls will have one. */
  demand() {
    this.isNeeded = true;
    return this.key !== undefined;
  }

  /** @param {string} method @param {AbortSignal} signal @returns {Promise<Record<string, string>>} */
  async headers(method, signal) {
    if (!this.key || !this.isNeeded || PUBLIC_METHODS.has(method)) return {};
    const now = await abortable(this.now(), signal);
    // If the clock was set back, gateways refuse the old token as valid for too long.
    const leftMs = this.#token.untilMs > now + LIFETIME_MS ? 0 : this.#token.untilMs - now;
    if (leftMs < LIFETIME_MS / 2) {
      this.#renewal ??= this.#renew(this.key, now + LIFETIME_MS).finally(() => (this.#renewal = undefined));
      if (leftMs < MARGIN_MS) await abortable(this.#renewal, signal);
      else this.#renewal.catch(() => {});
    }
    return { authorization: this.#token.text };
  }

  /** @param {Signer} key @param {number} untilMs */
  async #renew(key, untilMs) {
    const waitMs = Math.ceil(Math.min(Math.max(WAIT_SHARE * this.#timeoutMs, LEAST_WAIT_MS), LIFETIME_MS - MARGIN_MS));
    // For a signer of the program's own, only the call's timeout counts.
    const limit = isAgent(key) ? AbortSignal.timeout(waitMs) : undefined;
    const signature = await signChecked(key, concat(tag("access"), this.#ledger, u64(untilMs)), limit).catch(
      (error) => {
        throw limit?.aborted ? new SignerError(`${nameOf(key)} has not answered within ${waitMs} ms`) : error;
      },
    );
    this.#token = { untilMs, text: `Quorate ${hex(key.publicKey)}.${untilMs}.${hex(signature)}` };
  }
}
