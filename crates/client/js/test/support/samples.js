// The vectors as samples for tests, and the ways in which people save a text file.
import { readFile } from "node:fs/promises";

export const REPOSITORY = new URL("../../../../../", import.meta.url);
export const VECTORS = new URL("docs/reference/vectors/", REPOSITORY);

export const readVector = (name) => readFile(new URL(name, VECTORS), "utf8");
export const vectors = async (name) => JSON.parse(await readVector(name));

/** The same text as editors and shells save it. */
export function savedForms(text) {
  const windows = text.replaceAll("\n", "\r\n");
  return {
    "UTF-8": Buffer.from(text),
    "an ArrayBuffer": new TextEncoder().encode(text).buffer,
    "no last line end": text.trimEnd(),
    "blank lines around": `\n\n${text}\n \n`,
    "a byte-order mark": Buffer.from(`\ufeff${text}`),
    "a string with a byte-order mark": `\ufeff${windows}`,
    "UTF-16 as PowerShell writes it": Buffer.from(`\ufeff${windows}`, "utf16le"),
    "big-endian UTF-16": Buffer.from(`\ufeff${text}`, "utf16le").swap16(),
  };
}

/** Every JSON text that differs from `text` in one field: changed, removed, repeated or added. */
export function* withOneFieldChanged(text) {
  const root = JSON.parse(text);
  function* visit(parent, path) {
    const isList = Array.isArray(parent);
    if (isList) parent.push(parent.at(-1) ?? "00".repeat(32));
    else parent.note = 1;
    yield [`${path}+`, JSON.stringify(root)];
    if (isList) parent.pop();
    else delete parent.note;
    for (const [name, value] of Object.entries(parent)) {
      const without = function (_, item) {
        return item !== parent
          ? item
          : isList
            ? item.filter((_, at) => at !== Number(name))
            : { ...item, [name]: undefined };
      };
      yield [`${path}.${name}-`, JSON.stringify(root, without)];
      for (const other of otherValues(value)) {
        parent[name] = other;
        yield [`${path}.${name}`, JSON.stringify(root)];
      }
      parent[name] = value;
      if (value && typeof value === "object") yield* visit(value, `${path}.${name}`);
    }
  }
  yield* visit(root, "");
}

function otherValues(value) {
  if (value === null) return ["", "00"];
  if (typeof value === "number") return [value + 1, value - 1, String(value), null];
  if (typeof value !== "string") return [null];
  const flipped = (at) => value.slice(0, at) + (value[at] === "0" ? "1" : "0") + value.slice(at + 1);
  return [flipped(0), flipped(value.length - 1), value.toUpperCase(), `${value}00`, null].filter(
    (other) => other !== value,
  );
}
