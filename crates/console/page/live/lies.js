// The gateways that have sent provably false answers. Their notices last as long as the page.

import { toJson } from "../sdk/index.js";
import { redraw } from "../ui/dom.js";

/** The newest false answer of one gateway. @typedef {{ gateway: number, name: string, what: string, check: string, answer: string, times: number, isShown: boolean }} Lie */

const WHAT = new Map([
  ["SubmitAndWait", "receipt"],
  ["GetOutcome", "receipt"],
  ["ProveState", "value"],
  ["ReadPages", "list"],
  ["GetMark", "read mark"],
  ["RelayMark", "read mark"],
  ["GetHeaders", "header"],
  ["GetBlock", "block"],
  ["GetHandovers", "list of members"],
  ["GetContractCalls", "list of calls"],
  ["GetActivity", "vote"],
]);
/** How much of a false answer the page keeps. */
const [MAX_STRING, MAX_ITEMS, MAX_TEXT] = [512, 32, 30_000];

/** @param {string} _ @param {unknown} value */
function printable(_, value) {
  if (typeof value === "string" && value.length > MAX_STRING) return `${value.slice(0, MAX_STRING)}…`;
  if (Array.isArray(value) && value.length > MAX_ITEMS) return [...value.slice(0, MAX_ITEMS), "…"];
  return value ?? undefined;
}

export class Lies {
  /** @type {Map<number, Lie>} */
  #byGateway = new Map();
  #nameOf;

  /** @param {(gateway: number) => string} nameOf Names a gateway by its address, never by its own word. */
  constructor(nameOf) {
    this.#nameOf = nameOf;
  }

  /** @param {{ gateway: { index: number }, method: string, check: string, answer: unknown }} lie */
  add({ gateway: { index }, method, check, answer }) {
    const { times = 0, isShown = false } = this.#byGateway.get(index) ?? {};
    const text = JSON.stringify(toJson(answer), printable, 2) ?? "";
    const what = WHAT.get(method) ?? "answer";
    this.#byGateway.set(index, {
      gateway: index,
      name: this.#nameOf(index),
      what,
      check,
      answer: text.length > MAX_TEXT ? `${text.slice(0, MAX_TEXT)}\n… The page keeps no more of a false answer.` : text,
      times: times + 1,
      isShown,
    });
    redraw();
  }

  /** @param {number} gateway */
  has(gateway) {
    return this.#byGateway.has(gateway);
  }

  all() {
    return [...this.#byGateway.values()];
  }
}
