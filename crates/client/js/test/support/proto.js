// Reads `ledger.proto`, and writes the two files of `src/wire` that describe its messages.
import { readFileSync } from "node:fs";

const PROTO = new URL("../../../../../proto/quorate/v1/ledger.proto", import.meta.url);
const UNUSED =
  /^(SubmitStream|GetReady|DeclareRules|PutRaiseProposal|GetRaiseProposals|GetState|GetStateSlice|ReadSigned)$/;
const SCALARS = {
  bytes: "Uint8Array",
  string: "string",
  bool: "boolean",
  uint32: "number",
  uint64: "bigint",
  double: "number",
};
const NOTE =
  "// Generated from proto/quorate/v1/ledger.proto, which explains each field. Do not edit: run\n// `QUORATE_REWRITE=1 node --test test/wire.test.js`.\n";

const camelCase = (name) => name.replace(/_(.)/g, (_, letter) => letter.toUpperCase());

/** The methods that the package calls, and the fields of all messages that they use. */
function parse(text) {
  const [methods, messages, enums, open] = [new Map(), new Map(), new Set(), []];
  for (const line of text.split("\n").map((one) => one.replace(/\/\/.*/, "").trim())) {
    const [, method, request, answer] =
      /^rpc (\w+)\((?:stream )?(\w+)\) returns \((?:stream )?(\w+)\)/.exec(line) ?? [];
    const [, block, name] = /^(service|message|oneof|enum) (\w+) \{/.exec(line) ?? [];
    const [, rule, type, field, number] = /^(?:(optional|repeated) )?([\w.]+) (\w+) = (\d+)/.exec(line) ?? [];
    if (method && !UNUSED.test(method)) methods.set(method, [request, answer]);
    if (block) open.push({ block, name });
    if (block === "message") messages.set(name, []);
    if (block === "enum") enums.add(name);
    if (field) {
      const suffix = rule === "repeated" ? "[]" : rule || open.at(-1).block === "oneof" ? "?" : "";
      const owner = open.findLast((one) => one.block === "message").name;
      messages.get(owner).push({ number, name: camelCase(field), type: type.split(".").at(-1), suffix });
    }
    if (line.endsWith("}")) open.pop();
  }
  const used = new Set([...methods.values()].flat());
  for (const field of [...messages.values()].flat()) if (enums.has(field.type)) field.type = "uint32";
  for (const name of used) for (const { type } of messages.get(name)) if (!(type in SCALARS)) used.add(type);
  return { methods, messages: [...messages].filter(([name]) => used.has(name)) };
}

/** Joins words into lines of at most 120 columns. */
function wrap(words, indent) {
  const lines = [words[0]];
  for (const word of words.slice(1)) {
    if (lines.at(-1).length + word.length < 120) lines[lines.length - 1] += ` ${word}`;
    else lines.push(indent + word);
  }
  return lines.join("\n");
}

function table({ methods, messages }) {
  const field = ({ number, name, type, suffix }) => `${name}: "${number} ${type}${suffix}",`;
  const message = ([name, fields]) => wrap([`  ${name}: {`, ...fields.map(field), "},"], "    ");
  return `${NOTE}
/** The request and the answer of each method. */
export const METHODS = /** @type {const} */ ({
${[...methods].map(([name, [request, answer]]) => `  ${name}: ["${request}", "${answer}"],`).join("\n")}
});

/**
 * The number and type of each field. \`[]\` marks a repeated field, and \`?\` one that may be absent.
 * @type {Record<string, Record<string, string>>}
 */
// prettier-ignore
export const MESSAGES = {
${messages.map(message).join("\n")}
};
`;
}

function types({ messages }) {
  const typeOf = ({ type, suffix }) =>
    (SCALARS[type] ?? type) + (suffix === "[]" ? "[]" : suffix || !(type in SCALARS) ? " | null" : "");
  const typedef = (name, fields) => wrap([" * @typedef {{", ...fields, `}} ${name}`], " *   ");
  const one = ([name, fields]) =>
    typedef(
      name,
      fields.map((field) => `${field.name}: ${typeOf(field)},`),
    );
  const all = typedef(
    "Messages",
    messages.map(([name]) => `${name}: ${name},`),
  );
  return `${NOTE}\n/**\n${messages.map(one).join("\n")}\n${all}\n */\n\nexport {};\n`;
}

/** The text of each generated file, by its name. */
export function generated() {
  const proto = parse(readFileSync(PROTO, "utf8"));
  return { "fields.js": table(proto), "messages.js": types(proto) };
}
