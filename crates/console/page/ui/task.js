// Work whose result a page shows: under way, failed with its cause, or done.

import { ClientError, ReadDeniedError } from "../sdk/index.js";
import { h, redraw } from "./dom.js";
import { button, link, notice } from "./parts.js";
import { sentence } from "./words.js";

/** @typedef {import("./dom.js").Child} Child */

/** @type {(text: string) => string} */
let reword = (text) => text;

/** Lets errors name gateways as the user knows them. @param {typeof reword} how */
export const rewordErrors = (how) => void (reword = how);

/** The SDK's advice to ask for `local` is for programmers. @param {unknown} error */
export const causeOf = (error) =>
  reword(
    sentence(error instanceof Error ? error.message.replace(/; to take one gateway's word[^;]*$/, "") : String(error)),
  );

/** @param {unknown} error */
export const lacksMembers = (error) => error instanceof ClientError && error.code === "Q0510";

/** The code of an answer that waits for blocks which the replicas still fetch. */
export const ON_ITS_WAY = "Q0503";
export const STILL_FETCHING = "The replicas are still fetching blocks from their peers.";

/** @param {unknown} error */
export const isOnItsWay = (error) => error instanceof ClientError && error.code === ON_ITS_WAY;

/** Says that the console's key may not read `what` on this private ledger. @param {string} what @param {unknown} error */
export function forbidden(what, error) {
  const right = error instanceof ReadDeniedError && error.right;
  const why = right ? `its roles lack the right to ${right}` : causeOf(error);
  const fix = ["Start the console with another ", h("code", null, "--key"), ", or ask an operator for the right."];
  return notice("hint", `The console’s key may not read ${what}.`, [sentence(why), " ", fix]);
}

/** @template T */
export class Task {
  /** @type {{ value: T } | null} */
  #done = null;
  /** @type {unknown} */
  error = null;
  isBusy = false;
  #work;

  /** Starts `work`. @param {() => Promise<T>} work */
  constructor(work) {
    this.#work = work;
    void this.run();
  }

  get value() {
    return this.#done?.value;
  }

  /** Does the work again. The last result stays until there is a new one, or the work fails. */
  async run() {
    if (this.isBusy) return;
    this.isBusy = true;
    try {
      this.#done = { value: await this.#work() };
      this.error = null;
    } catch (error) {
      this.#done = null;
      this.error = error;
    }
    this.isBusy = false;
    redraw();
  }

  /** @param {string} what What is being read, such as "the block". @param {(value: T) => Child} view @returns {Child} */
  show(what, view) {
    if (this.#done) return view(this.#done.value);
    if (this.isBusy) return h("p.empty.busy", { role: "status" }, `Reading ${what}…`);
    if (this.error instanceof ReadDeniedError) return forbidden(what, this.error);
    const again = button("Try again", () => this.run());
    if (lacksMembers(this.error)) {
      return notice(
        "fault",
        `Cannot show ${what}.`,
        [causeOf(this.error), " ", link("#/", "See which replicas are missing.")],
        again,
      );
    }
    return isOnItsWay(this.error)
      ? notice("hint", `Cannot show ${what} yet.`, STILL_FETCHING, again)
      : notice("fault", `Cannot show ${what}.`, causeOf(this.error), again);
  }
}
