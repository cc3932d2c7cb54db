// The page of a verified members' statement: what they state, within which bounds, and who has signed it.

import { name, preview, wholeValue } from "../ui/data.js";
import { h } from "../ui/dom.js";
import { card, empty, fields, heading, shortList, table, verified } from "../ui/parts.js";
import { storedPreview, wholeStoredValue } from "../ui/sealed.js";
import { count, list, moment, number, shortKey } from "../ui/words.js";
import { aside, offlineCard } from "./proven.js";

/** @typedef {import("../sdk/index.js").Stated} Stated */
/** @typedef {Stated["rows"][number]} Row */
/** @typedef {import("../ui/dom.js").Child} Child */

const FIRST_ROWS = 20;
/** For each kind: what its name is, and what one and several of its rows are. */
const WORDS = {
  keys: ["Prefix", "key", "keys"],
  topics: ["Prefix", "topic", "topics"],
  leases: ["Prefix", "lease", "leases"],
  entries: ["Topic", "entry", "entries"],
  history: ["Key", "change", "changes"],
  value: ["Key"],
  query: ["Request"],
};

/** @param {Stated} stated */
function claim({ kind, rows }) {
  if (kind === "value") return rows.length > 0 ? "the key had this value" : "the key had no value";
  if (kind === "query") return rows[0].how === "failed" ? "the query failed" : "the query had this answer";
  return `${kind === "history" ? "the key" : "this range"} had ${count(rows.length, WORDS[kind][1], WORDS[kind][2])}`;
}

/** A statement is whole only within these, so none may be left out. @param {Stated} stated */
const bounds = ({ kind, app, name: subject, from, rest, first, height, timeMs, untilMs, rows }) =>
  fields([
    ["Contract", app !== "kv" && h("code", null, app)],
    [WORDS[kind][0], kind === "query" ? wholeValue(subject) : name(subject)],
    ["Asked by", kind === "query" && senderOf(rows[0])],
    ["Only from", from && name(from)],
    ["Only before", rest && name(rest)],
    [kind === "history" ? "From block" : "From entry", first !== null && number(first)],
    ["As of block", number(height)],
    ["Time", moment(timeMs)],
    ["Next block", untilMs !== null && moment(untilMs)],
  ]);

/** @param {Row} row */
const senderOf = ({ sender }) => sender && h("code.soft", null, shortKey(sender));

/** @param {Stated} stated @param {Row} row @param {number} at @returns {Child[]} */
function cells({ kind, app, first }, row, at) {
  const written = row.height !== null && `block ${number(row.height)}`;
  if (kind === "topics" || kind === "leases") return [name(row.name)];
  const value = row.value && (app === "kv" ? storedPreview : preview)(row.value);
  const ends = row.expiresMs !== null && h("span.soft", null, ` until ${moment(row.expiresMs)}`);
  if (kind === "keys") return [name(row.name), [value, ends], h("span.soft", null, written)];
  const how = kind === "entries" ? `entry ${number((first ?? 0n) + BigInt(at))}` : row.how;
  return [`${how?.replace("IfAbsent", " if absent")} in ${written}`, [value, ends], senderOf(row)];
}

/** @param {Stated} stated */
function rowsCard(stated) {
  const { kind, app, rows } = stated;
  if (kind === "value" || kind === "query") {
    const [value, whole] = [rows[0]?.value, app === "kv" ? wholeStoredValue : wholeValue];
    const body = value ? h("div.prose", null, whole(value)) : empty("The key had no value.");
    return card(kind === "value" ? "Value" : "Answer", null, body);
  }
  const [, , many] = WORDS[kind];
  /** @param {readonly Row[]} shown */
  const view = (shown) =>
    table(
      kind === "topics" || kind === "leases" ? "pairs" : "keys",
      [],
      shown.map((row, at) => ({ key: `${at}`, cells: cells(stated, row, at) })),
    );
  return card(
    `All ${many}`,
    null,
    rows.length > 0 ? shortList(rows, FIRST_ROWS, many, view) : empty("There are none."),
  );
}

/**
 * @param {Extract<import("../sdk/index.js").VerifiedProof, { kind: "statement" }>} proof
 * @param {{ fileName: string, actions: Child }} file
 */
export function statedView({ stated, signedBy }, { fileName, actions }) {
  const signed = [
    h("b", null, `${list(signedBy)} signed`),
    " this. It is the members’ statement, not a Merkle proof. This browser checked that a quorum signed each page, against the pinned genesis.",
  ];
  const limit =
    "It rests on the members’ transport keys: whoever holds those of a quorum, also of former members, can forge one. It says nothing about what lies outside these bounds, or about later blocks.";
  const cards = [
    card("What they state", verified("Signatures verified"), bounds(stated)),
    aside("What this does not prove", h("p", null, limit)),
    offlineCard(fileName),
  ];
  return [
    heading(`Members state that ${claim(stated)} as of block ${number(stated.height)}.`, signed, {
      after: h("div.end", null, actions),
    }),
    h("div.columns.side-first.loose", null, h("div.stack", null, cards), rowsCard(stated)),
  ];
}
