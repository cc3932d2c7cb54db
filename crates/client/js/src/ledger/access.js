// Access to private ledgers: a signed token in the header of each call that needs one.
import { SignerError } from "../errors.js";
import { concat, hex } from "../format/bytes.js";
import { tag, u64 } from "../format/layout.js";
import { nameOf, signChecked } from "../format/signers.js";
import { abortable } from "../wire/waiting.js";

/** @import { Signer } from "../format/keys.js" */

// A token is short-lived, because any gateway that receives it can use it to read from the others.
const LIFETIME_MS = 180_000;
/** While a signer works on the next token, the old one serves until this long before its end. */
const MARGIN_MS = 30_000;
/** How long a request waits for a token. This is less than a read may take, so that the error names the signer. */
const TOKEN_WAIT_MS = 3_000;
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

  /** @param {Uint8Array} ledger @param {Signer | undefined} key */
  constructor(ledger, key) {
    this.#ledger = ledger;
    this.key = key;
  }

  /**
   * An access that sends the token of `key` even if the ledger is not private.
   * @param {Signer | undefined} key
   * @returns {Access}
   */
  alwaysAs(key) {
    return Object.assign(new Access(this.#ledger, key), { isNeeded: true, now: this.now });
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
    const signing = signChecked(key, concat(tag("access"), this.#ledger, u64(untilMs))).then((signature) => {
      this.#token = { untilMs, text: `Quorate ${hex(key.publicKey)}.${untilMs}.${hex(signature)}` };
    });
    // A signer of the program's own may wait for a person, so only the call's timeout limits it.
    const limit = "agent" in key ? AbortSignal.timeout(TOKEN_WAIT_MS) : undefined;
    await abortable(signing, limit).catch((error) => {
      throw limit?.aborted ? new SignerError(`${nameOf(key)} has not answered within ${TOKEN_WAIT_MS} ms`) : error;
    });
  }
}
