// The frozen statements in tests/statements, whose README says what each states.
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { test } from "node:test";
import { concatAll } from "../src/format/bytes.js";
import { long } from "../src/format/layout.js";
import { rowsOf } from "../src/format/page.js";
import { ProofError, fromHex, fromUtf8, hex, readProof, verifyProof } from "../src/offline.js";
import { REPOSITORY } from "./support/samples.js";

const read = (name) => readFile(new URL(`tests/statements/${name}`, REPOSITORY), "utf8");
const genesis = await read("genesis.toml");

/** For each file: the kind, the name and the rows that it states. */
const SAMPLES = {
  "list-epoch-0.json": ["keys", "loan/", ["loan/1 granted", "loan/2 asked"]],
  "list.json": ["keys", "loan/", ["loan/1 repaid", "loan/2 asked"]],
  "history.json": ["history", "loan/1", ["loan/1 asked", "loan/1 granted", "loan/1 repaid"]],
  "topic.json": ["entries", "log", ["log first", "log second"]],
  "value.json": ["value", "loan/1", ["loan/1 granted"]],
  "absent.json": ["value", "loan/2", []],
};

/** Every text that has one row, page, signer or handover less than `text`. */
function* withOneLess(text) {
  const file = JSON.parse(text);
  function* without(what, parent, field, parts = parent[field], join = (rest) => rest) {
    const whole = parent[field];
    for (const at of parts.keys()) {
      parent[field] = join(parts.toSpliced(at, 1));
      yield [`${what} ${at}`, JSON.stringify(file)];
    }
    parent[field] = whole;
  }
  const joined = (rows) => hex(concatAll(rows.flatMap(({ key, leaf }) => [long(key), long(leaf)])));
  yield* without("handover", file, "handovers");
  for (const answer of file.answers) {
    yield* without("page", answer, "pages");
    for (const page of answer.pages) {
      yield* without("row", page, "rows", rowsOf({ rows: fromHex(page.rows) }), joined);
      // A quorum is three, and a file may have a fourth signature.
      yield* without("signer", page, "signatures", page.signatures.slice(0, 3));
    }
  }
}

for (const [name, expected] of Object.entries(SAMPLES)) {
  test(`${name} verifies, and fails with a row, a page or a signer less`, async () => {
    const text = await read(name);
    const { kind, stated, quorum, signedBy } = await verifyProof(text, genesis);
    const rows = stated.rows.map((row) => `${fromUtf8(row.name)} ${fromUtf8(row.value)}`);
    assert.deepEqual([stated.kind, fromUtf8(stated.name), rows], expected);
    assert.deepEqual([kind, quorum, signedBy.length >= quorum], ["statement", 3, true]);
    assert.equal(readProof(text).handovers.length, name === "list-epoch-0.json" ? 0 : 2);
    assert.equal(readProof(text).toFile(), text);
    for (const [what, less] of withOneLess(text)) await assert.rejects(verifyProof(less, genesis), ProofError, what);
  });
}

test("the first answer of a past value, which covers no block, does not pass for a history", async () => {
  const file = JSON.parse(await read("value.json"));
  const alone = JSON.stringify({ ...file, past_value: false, answers: file.answers.slice(0, 1) });
  await assert.rejects(verifyProof(alone, genesis), { name: "ProofError", message: /do not show what it claims/ });
});
