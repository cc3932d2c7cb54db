// What a transaction does, in words: as a list of deeds, or as one line.

import {
  LayoutError,
  decodeMembersPayload,
  decodeOperations,
  decodeOutputs,
  isContractName,
  utf8,
} from "../sdk/index.js";
import { name, value } from "../ui/data.js";
import { h } from "../ui/dom.js";
import { to } from "../ui/routes.js";
import { count, duration, number, size } from "../ui/words.js";
import { governanceDeeds } from "./governance.js";

/** @typedef {import("../ui/dom.js").Child} Child */
/** @typedef {import("../sdk/index.js").Output} Output */
/** @typedef {{ transaction: { app: string, payload: Uint8Array }, result?: import("../sdk/index.js").Result }} Executed */
/** One operation. `href` leads to its subject. @typedef {{ verb: string, subject: Child, href?: string, detail?: Child }} Deed */

/** The first operations of a transaction, which may have 1,024. */
export const MAX_SHOWN = 20;
/** A failed transaction can name a far longer key. None exists, and its address would take long to write. */
const MAX_KEY_BYTES = 1024;
/** How much of a request a line shows. */
const MAX_REQUEST = 60;
/** By payload. Any client can send 1,024 grants, which take too long to put into words at every redraw. @type {WeakMap<Uint8Array, Deed[]>} */
const governance = new WeakMap();

/** @param {Output | undefined} output @returns {Child} */
function found(output) {
  if (output?.kind === "value") return ["found ", value(output.value)];
  if (output?.kind === "lease") return `held with fence ${output.fence}`;
  if (output?.kind === "free") return "nobody held it";
  return output?.kind === "absent" && "found no value";
}

/** @param {import("../sdk/index.js").Operation} operation @param {Output} [output] @returns {Child} */
function detail(operation, output) {
  const missed = output?.kind === "done" && !output.existed;
  switch (operation.kind) {
    case "put":
    case "putIfAbsent":
      return ["to ", value(operation.value)];
    case "cas":
      return ["from ", operation.expected ? value(operation.expected) : "no value", " to ", value(operation.value)];
    case "append":
      return [output?.kind === "appended" ? `entry ${number(output.index)}: ` : "entry: ", value(operation.entry)];
    case "acquire":
      return [
        `for ${duration(Number(operation.lastsMs))}`,
        output?.kind === "lease" && `, with fence ${output.fence}`,
        operation.about.length > 0 && [": ", value(operation.about)],
      ];
    case "expire":
      return missed ? "the key had no value" : `after ${duration(Number(operation.lastsMs))}`;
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
    const said = detail(operation, result?.kind === "committed" ? outputs[index] : undefined);
    const failure =
      hasFailed && h("span.failure", null, said && " – ", "failed", outputs[0] && [": ", found(outputs[0])]);
    const verb = operation.kind === "putIfAbsent" ? "put if absent" : operation.kind;
    const page = subject.length <= MAX_KEY_BYTES ? href(subject) : undefined;
    return { verb, subject: name(subject), href: page, detail: (said || failure) && [said, failure] };
  });
  return { deeds, total: operations.length };
}

/** The first `limit` deeds of a transaction, and how many it has. @param {Executed} executed @param {number} limit */
export function deedsOf(executed, limit) {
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

/** @param {Deed[]} deeds */
export const deedList = (deeds) =>
  h(
    "ol.operations",
    null,
    deeds.map(({ verb, subject, href, detail }) =>
      h(
        "li",
        null,
        h("span.verb", null, verb),
        h(href ? "a.link" : "span", { href }, subject),
        detail && h("p", null, detail),
      ),
    ),
  );
