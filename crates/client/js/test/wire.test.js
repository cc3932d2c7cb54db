import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { test } from "node:test";
import { InputError, LayoutError } from "../src/errors.js";
import { concat, fromHex, hex, utf8 } from "../src/format/bytes.js";
import { parseAddress } from "../src/wire/address.js";
import { checkStatus, frame, frames } from "../src/wire/grpc.js";
import { decodeMessage, encodeMessage } from "../src/wire/protobuf.js";
import { Inbox, Scope, Turns } from "../src/wire/waiting.js";
import { generated } from "./support/proto.js";
import { detailsOf, pruning } from "./support/proxy.js";

test("the field table and the types match ledger.proto", () => {
  for (const [name, text] of Object.entries(generated())) {
    const file = new URL(`../src/wire/${name}`, import.meta.url);
    if (process.env.QUORATE_REWRITE) writeFileSync(file, text);
    assert.equal(readFileSync(file, "utf8"), text, `${name} is out of date: run this test with QUORATE_REWRITE=1`);
  }
});

test("messages have the bytes that protobuf defines", () => {
  const mark = { member: 300, epoch: 0n, executed: 2n ** 64n - 1n, signature: utf8("ab") };
  assert.equal(hex(encodeMessage("Mark", mark)), "08ac0218ffffffffffffffffff0122026162");
  assert.deepEqual(decodeMessage("Mark", encodeMessage("Mark", mark)), mark);
  assert.equal(hex(encodeMessage("ReadLocalRequest", { kvGet: new Uint8Array() })), "0a00");
  assert.equal(decodeMessage("ProvenLeaf", fromHex("")).value, null);
  assert.deepEqual(decodeMessage("ProvenLeaf", fromHex("0a00")).value, new Uint8Array());
  assert.deepEqual(decodeMessage("Side", fromHex("0a0301ac020807")).members, [1, 300, 7]);
  assert.equal(decodeMessage("Status", encodeMessage("Status", { cpuSeconds: 1.5 })).cpuSeconds, 1.5);
  const unknownFields = "7801" + "7a0161" + "790000000000000000" + "7d00000000";
  assert.equal(decodeMessage("Mark", fromHex(`${unknownFields}0805`)).member, 5);
});

test("malformed and inflating messages are refused", () => {
  const cases = {
    "ends too early": ["2205ff", "08", "0a03120561" + "6161616161"],
    "64 bits": ["10ffffffffffffffffff02", "10ffffffffffffffffffff01"],
    "32 bits": ["22ffffffff1f"],
    "another type": ["2001"],
    "not a protobuf": ["7b"],
  };
  for (const [why, all] of Object.entries(cases)) {
    for (const bytes of all) {
      const type = bytes.startsWith("0a") ? "SubmitAndWaitRequest" : "Mark";
      assert.throws(
        () => decodeMessage(type, fromHex(bytes)),
        { name: "LayoutError", message: new RegExp(why) },
        bytes,
      );
    }
  }
  const emptyTransactions = new Uint8Array(30_000_000).map((_, at) => (at % 2 ? 0 : 0x22));
  assert.throws(() => decodeMessage("Block", emptyTransactions), /more than 200000 fields/);
  assert.throws(() => decodeMessage("Side", concat(fromHex("0ac0843d"), new Uint8Array(1_000_000))), /more than/);
  assert.throws(() => decodeMessage("constructor", new Uint8Array()), LayoutError);
});

async function cut(chunks, method = "GetStatus") {
  const found = [];
  for await (const { message } of frames(chunks, { method, onProgress() {} })) found.push(hex(message));
  return found;
}

test("frames survive any division into chunks, and have a limit", async () => {
  const body = concat(frame(fromHex("010203")), frame(fromHex("")), frame(fromHex("04")), frame(fromHex("")));
  for (let at = 0; at <= body.length; at++) {
    assert.deepEqual(await cut([body.subarray(0, at), body.subarray(at)]), ["010203", "", "04", ""]);
  }
  assert.deepEqual(await cut([...body].map((byte) => Uint8Array.of(byte))), ["010203", "", "04", ""]);
  await assert.rejects(cut([body.subarray(0, 7)]), /cut off/);
  await assert.rejects(cut([fromHex("0000400001")]), /more than 4194304 bytes/);
  await assert.rejects(cut([fromHex("0002000001")], "GetBlock"), /more than 33554432 bytes/);
  await assert.rejects(cut([frame(fromHex("00"), 1)]), /not plain gRPC/);
});

test("a gateway's message is decoded, shortened and escaped", () => {
  assert.throws(() => checkStatus("5", "no%20%1b[2J"), { status: "NOT_FOUND", message: "no \\u{1b}[2J" });
  assert.throws(() => checkStatus("99", "%".repeat(9_000)), { status: "UNKNOWN", message: "%".repeat(400) });
  assert.throws(() => checkStatus(undefined, undefined), { status: "UNAVAILABLE" });
});

test("addresses get a scheme and a port", () => {
  const good = {
    "ledger.test": "http://ledger.test:7238",
    "127.0.0.1:9": "http://127.0.0.1:9",
    "::1": "http://[::1]:7238",
    "[::1]:9": "http://[::1]:9",
    "https://ledger.test/": "https://ledger.test",
  };
  for (const [given, normal] of Object.entries(good)) assert.equal(parseAddress(given), normal);
  for (const bad of ["", "a b", "a:99999", "a:0", "ftp://a", "http://me:secret@a", "http://a?b", "/a", 7]) {
    assert.throws(() => parseAddress(bad), InputError, String(bad));
  }
});

test("waiting leaves no listener, and an aborted waiter takes no turn", async () => {
  const [lasting, turns, brief] = [new AbortController().signal, new Turns(1), new AbortController()];
  const scopes = Array.from({ length: 100 }, () => new Scope(lasting).limit(60_000, () => new Error()));
  assert.equal(getEventListeners(lasting, "abort").length, 1);
  for (const scope of scopes) scope.end();
  assert.equal(await new Inbox().next(0, lasting), undefined);
  await turns.enter(lasting);
  const [second, third] = [turns.enter(brief.signal), turns.enter(lasting)];
  brief.abort();
  await assert.rejects(second, { name: "AbortError" });
  turns.leave();
  await third;
  assert.equal(getEventListeners(lasting, "abort").length, 0);
});

test("the details of a status decide, without them its code, and never its text", () => {
  const details = (domain) => detailsOf(pruning("NOT_FOUND", 7n), domain);
  const text = "it has removed block 2; it has the blocks from 4 on; its roles lack the right to read";
  const refuse = (status, details) => () => checkStatus(status, text, details);
  assert.throws(refuse("5", details("quorate")), { code: "Q0509", reason: "BLOCK_PRUNED", firstKept: 7n });
  for (const none of [undefined, "?", details("other"), details("quorate").slice(0, 40)]) {
    assert.throws(refuse("5", none), { code: "Q0506", reason: null, firstKept: null });
  }
  assert.throws(refuse("11"), { code: "Q0509", firstKept: null });
  assert.throws(refuse("12"), { reason: "UNSUPPORTED", message: /upgrade the node/ });
  assert.throws(refuse("16"), { code: "Q0304", right: null });
});
