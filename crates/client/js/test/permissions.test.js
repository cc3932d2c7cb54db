// The words for grants and failures, and the arithmetic of budgets, without a ledger.
import assert from "node:assert/strict";
import { test } from "node:test";
import { concat } from "../src/format/bytes.js";
import { u32, u64 } from "../src/format/layout.js";
import { decodeUsage } from "../src/format/roles.js";
import { Result, describeFailure, describeRange, encodeOperations, op, permissionsOf, utf8 } from "../src/offline.js";
import { EVERYTHING, under } from "./support/roles.js";

test("a range hides nothing, and cannot pass for another", () => {
  const bytes = (given) => (typeof given === "string" ? utf8(given) : given && Uint8Array.from(given));
  for (const [from, to, text] of [
    ["", null, "*"],
    ["größe/", "größe0", "größe/*"],
    ["a.b", "a.b\0", "a.b"],
    ["a..*", "a..*\0", "a\\x2e.\\x2a"],
    ["a.", ".b", "a\\x2e..\\x2eb"],
    ["m", null, "m.."],
    ["", "\0", "..\\x00"],
    ["a\u202e \u3164", "a\u202e \u3164\0", "a\\xe2\\x80\\xae\\x20\\xe3\\x85\\xa4"],
    [[0xe2, 0x61, 0xff], [0xe2, 0x62], "\\xe2a\\xff*"],
  ]) {
    assert.equal(describeRange({ from: bytes(from), to: bytes(to) }), text);
  }
});

test("a grant that is part of no permission is not dropped", () => {
  const [onlyKeys, acrossKinds] = [under(1, "x", "r"), { ...under(1, "a"), to: Uint8Array.of(3) }];
  const { permissions, otherGrants } = permissionsOf([
    onlyKeys,
    acrossKinds,
    { ...EVERYTHING, app: "tokens", read: false },
  ]);
  assert.deepEqual(
    [permissions.map(({ text }) => text), otherGrants],
    [["call --app tokens"], [onlyKeys, acrossKinds]],
  );
});

test("a failure blames the budget only if no other limit can be the cause", () => {
  const why = (operations, index = 0) =>
    describeFailure(new Result("failed", u32(0), 4, index), "kv", encodeOperations(operations));
  for (const operations of [[], [op.put("k", "v"), op.get("k")]]) {
    assert.equal(why(operations), "the sender has exhausted its budget (Q0415)");
  }
  for (const first of [op.get("k"), op.expire("k", 1)]) assert.match(why([first]), /exceeds a limit, or .* budget/);
  assert.equal(why([op.put("k", "v"), op.get("k")], 1), "an operation exceeds a limit (Q0415)");
  const other = (output) => describeFailure(new Result("failed", utf8(output), 4), "tokens");
  assert.equal(other("the sender has exhausted its budget"), "the sender has exhausted its budget (Q0415)");
  assert.equal(other(""), "an operation exceeds a limit (Q0415)");
});

test("use drains by one budget a day, and not before its last charge", () => {
  const leaf = concat(u64(1_000), u64(0), u64(1_500 * 86_400_000));
  const at = (timeMs) => Object.values(decodeUsage(leaf, 1_000n, BigInt(timeMs)));
  assert.deepEqual([0, 43_201_000, 43_201_001, 10 ** 12].map(at), [
    [1_500n, true],
    [1_000n, true],
    [999n, false],
    [0n, false],
  ]);
  assert.equal(decodeUsage(null, 0n, 5n).isExhausted, true);
});
