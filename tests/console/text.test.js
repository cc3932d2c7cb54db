// How the page lays JSON out and compares texts. These tests need no browser.
import assert from "node:assert/strict";
import { test } from "node:test";
import { hunksOf, splitAtChange } from "../../crates/console/page/ui/difference.js";
import { laidOut } from "../../crates/console/page/ui/json.js";

test("laying JSON out changes only white space between tokens", () => {
  const items = [
    '"9": 12345678901234567890',
    '"1": 1.0E+400',
    '"1": -0.10',
    String.raw`"\u0041\\": "\", [ ] : \/"`,
    '"": []',
  ];
  assert.equal(laidOut(` {${items.join("\r\n,\t")}}\n`.replace("[]", "[ ]")), `{\n  ${items.join(",\n  ")}\n}`);
  for (const other of ["", "17", '"text"', "[1 2]", "{a:1}", "[1,]", "{}{}", '["a', "\ufeff[1]"])
    assert.equal(laidOut(other), null, other);
});

test("no JSON makes the layout grow without bound", () => {
  for (const text of ["[".repeat(500_000) + "]".repeat(500_000), `["${"\\n".repeat(500_000)}"]`]) {
    const laid = laidOut(text);
    assert.ok(laid.length < text.length + 1000 && laid.replace(/\s/g, "") === text);
  }
  assert.equal(laidOut(`[${"0,".repeat(500_000)}0]`), null);
});

test("hunks hold both texts, and only the lines that differ count as changed", () => {
  const lists = Array.from({ length: 63 }, (_, at) => [...(at + 1).toString(2).slice(1)]);
  const long = Array.from({ length: 1000 }, (_, at) => `line ${at}`);
  for (const [before, after] of [...lists.flatMap((a) => lists.map((b) => [a, b])), [long, long.toReversed()]]) {
    const side = (name) => hunksOf(before, after).flatMap((hunk) => [...hunk.same, ...hunk[name]]);
    assert.deepEqual([side("removed"), side("added")], [before, after]);
  }
  const hunks = hunksOf(long, long.with(900, "new").toSpliced(3, 1));
  assert.deepEqual(
    hunks.map(({ removed, added }) => `${removed}>${added}`),
    ["line 3>", "line 900>new", ">"],
  );
});

test("a mark covers whole words and characters", () => {
  assert.deepEqual(splitAtChange("EUR 1000 due", "EUR 10000 due")[1], ["EUR ", "10000", " due"]);
  assert.deepEqual(splitAtChange("😀", "😁")[0], ["", "😀", ""]);
});
