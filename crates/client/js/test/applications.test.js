// A ledger that begins with the application `tokens`, and gains `kv`.
import assert from "node:assert/strict";
import { test } from "node:test";
import { take, text } from "./support/relayed.js";
import { EVERYTHING, change, operatorOf } from "./support/roles.js";
import { EXAMPLES, Testnet } from "./support/testnet.js";

test("the calls of kv work once operators have added it, and a call needs its right", async (t) => {
  const net = await Testnet.start({ program: EXAMPLES, options: ["--app", "tokens"] });
  t.after(() => net.stop());
  const [ledger, propose] = [await net.connect(), await operatorOf(net)];
  const writer = ledger.writer({ stopOnFailure: false });
  assert.deepEqual((await ledger.applications()).applications, ["tokens", "coord"]);
  await assert.rejects(ledger.put("a", "1"), { name: "InputError", message: /"tokens".*quorate app add kv/ });
  await assert.rejects(writer.put("a", "1"), { name: "NotSentError", message: /quorate app add kv/ });

  await propose(change.addApplication("kv"));
  assert.deepEqual((await ledger.applications()).applications, ["tokens", "coord", "kv"]);
  const { height } = await ledger.put("a", "1");
  await writer.put("b", "2");
  assert.equal(text(await ledger.lock("job", () => ledger.value("b"))), "2");
  assert.deepEqual(
    (await take(ledger.watch("", { from: height }), 2)).map(({ key }) => text(key)),
    ["a", "b"],
  );
  await assert.rejects(propose(change.addApplication("kv")), /already has an application with this name/);

  await propose(change.revoke("default", EVERYTHING));
  const { missingRight, why } = await ledger.attemptPayload("tokens", "mint 1");
  assert.equal(missingRight, 'call the application "tokens"');
  assert.match(why, /roles lack the right to call the application "tokens" \(Q0417\)/);
});
