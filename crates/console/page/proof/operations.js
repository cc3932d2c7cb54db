// What a transaction does, in words: as a list of deeds, or as one line.

import {
  LayoutError,
  decodeMembersPayload,
  decodeOperations,
  decodeOutputs,
  hex,
  isContractName,
  utf8,
} from "../sdk/index.js";
import { MAX_KEY_BYTES, name, value, wholeKey } from "../ui/data.js";
import { h } from "../ui/dom.js";
import { to } from "../ui/routes.js";
import { storedChange, storedValue } from "../ui/sealed.js";
import { count, exactDuration, moment, number, size } from "../ui/words.js";
import { governanceDeeds } from "./governance.js";

/** @typedef {import("../ui/dom.js").Child} Child */
/** @typedef {import("../sdk/index.js").Output} Output */
/** @typedef {{ transaction: { app: string, payload: Uint8Array }, result?: import("../sdk/index.js").Result }} Executed */
/** @typedef {import("./deeds.js").Deed} Deed */
/** @typedef {import("../sdk/index.js").Operation} Operation */

/** How much of a request a line shows. */
const MAX_REQUEST = 60;
/** By payload. Any client can send 1,024 grants, which take too long to put into words at every redraw. @type {WeakMap<Uint8Array, Deed[]>} */
const governance = new WeakMap();

/** @param {Output | undefined} output @returns {Child} */
function found(output) {
  if (output?.kind === "value") return ["found ", storedValue(output.value), ` from block ${number(output.height)}`];
  if (output?.kind === "lease") {
    const about = output.about.length > 0 && [": ", value(output.about)];
    return [`held with fence ${output.fence} until ${moment(output.expiresMs)} by `, wholeKey(output.sender), about];
  }
  if (output?.kind === "free") return "nobody held it";
  return output?.kind === "absent" && "found no value";
}

/** @param {Operation} operation @param {Output} [output] @returns {Child} */
function detail(operation, output) {
  const missed = output?.kind === "done" && !output.existed;
  switch (operation.kind) {
    case "put":
    case "putIfAbsent":
      return ["to ", storedValue(operation.value)];
    case "cas":
      return operation.expected
        ? storedChange(operation.expected, operation.value)
        : ["from no value to ", storedValue(operation.value)];
    case "append":
      return [
        output?.kind === "appended" ? `entry ${number(output.index)}: ` : "entry: ",
        storedValue(operation.entry),
      ];
    case "acquire":
      return [
        `for ${exactDuration(operation.lastsMs)}`,
        output?.kind === "lease" && `, with fence ${output.fence}, until ${moment(output.expiresMs)}`,
        operation.about.length > 0 && [": ", value(operation.about)],
      ];
    case "expire":
      return missed ? "the key had no value" : `after ${exactDuration(operation.lastsMs)}`;
    case "guard":
      return `only with fence ${operation.fence}`;
    case "delete":
      return missed && "the key had no value";
    case "release":
      return missed && "this holder did not have it";
    default:
      return found(output);
  }
}

/** What an operation has decided, if it committed. @param {Operation} operation @param {Output} [output] @returns {Pick<Deed, "sets" | "expiry" | "anchor">} */
function effect(operation, output) {
  if (!output) return {};
  const isIdle = output.kind === "done" && !output.existed && !("value" in operation);
  if (isIdle || ["get", "guard", "holder"].includes(operation.kind)) return {};
  if ("topic" in operation)
    return output.kind === "appended" ? { anchor: anchorOf(operation.topic, output.index) } : {};
  if ("name" in operation) return { sets: `lease ${hex(operation.name)}` };
  const anchor = anchorOf(operation.key);
  const expiry = `expiry ${anchor}`;
  return operation.kind === "expire" ? { sets: expiry, anchor } : { sets: `value ${anchor}`, expiry, anchor };
}

/** Names the writes of a key, or one entry of a topic, in a link to a transaction. @param {Uint8Array} subject @param {bigint} [entry] */
export const anchorOf = (subject, entry) => hex(subject) + (entry === undefined ? "" : `.${entry}`);

/** @param {Executed} executed @param {number} limit @returns {{ deeds: Deed[], total: number }} */
function keyValueDeeds({ transaction, result }, limit) {
  const operations = decodeOperations(transaction.payload);
  const outputs = result && result.kind !== "void" ? decodeOutputs(result.output) : [];
  const deeds = operations.slice(0, limit).map((operation, index) => {
    const [subject, href] =
      "key" in operation
        ? [operation.key, to.key]
        : "topic" in operation
          ? [operation.topic, to.topic]
          : [operation.name, to.lease];
    const hasFailed = result?.kind === "failed" && result.operation === index;
    const output = result?.kind === "committed" ? outputs[index] : undefined;
    const said = detail(operation, output);
    const failure = hasFailed && h("div.failure", null, "failed", outputs[0] && [": ", found(outputs[0])]);
    const verb = operation.kind === "putIfAbsent" ? "put if absent" : operation.kind;
    const canExist = subject.length <= MAX_KEY_BYTES;
    const named = canExist
      ? { subject: name(subject), href: href(subject) }
      : { subject: `a name of ${size(subject.length)}` };
    const details = [!canExist && value(subject), said, failure];
    return { verb, ...named, detail: details.some(Boolean) && details, hasFailed, ...effect(operation, output) };
  });
  return { deeds, total: operations.length };
}

/** The first `limit` deeds of a transaction, and how many it has. @param {Executed} executed @param {number} limit */
export function deedsOf(executed, limit = Infinity) {
  const { app, payload } = executed.transaction;
  if (isContractName(app)) {
    /** @type {Deed} */
    const call = { verb: "call", subject: name(utf8(app)), href: to.contract(app) };
    return { deeds: [call], total: 1 };
  }
  try {
    if (app === "kv") return keyValueDeeds(executed, limit);
    if (app === "members") {
      const deeds = governance.get(payload) ?? governanceDeeds(decodeMembersPayload(payload));
      governance.set(payload, deeds);
      return { deeds: deeds.slice(0, limit), total: deeds.length };
    }
  } catch (error) {
    // Any client can sign any bytes.
    if (!(error instanceof LayoutError)) throw error;
  }
  /** @type {Deed} */
  const deed = {
    verb: app,
    subject: `a payload of ${size(payload.length)}`,
    detail: payload.length > 0 && value(payload),
  };
  return { deeds: [deed], total: 1 };
}

/** "put invoice/17 and 2 more". `others` counts further transactions. @param {Executed} executed @returns {Child} */
export function oneLine(executed, others = 0) {
  const {
    deeds: [first],
    total,
  } = deedsOf(executed, 1);
  const more = others ? ` and ${number(others)} more` : total > 1 && ` and ${count(total - 1, "more operation")}`;
  const { app, payload } = executed.transaction;
  const request = isContractName(app) && [" ", name(payload, MAX_REQUEST)];
  return h("span.soft", null, first ? [`${first.verb} `, first.subject, request] : "an empty transaction", more);
}
