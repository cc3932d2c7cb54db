// A reopened ledger of real replicas: great heights, and what lies before the opening.
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { InputError, RemovedError, fromUtf8, op, verifyProof } from "../src/node.js";
import { take } from "./support/relayed.js";
import { ABOVE, reopenedNet } from "./support/reopened.js";

const { net, ledger, old, write } = await reopenedNet();
after(() => net.stop());

test("heights and fencing tokens stay exact", async () => {
  assert.ok(write.height > ABOVE);
  assert.equal((await verifyProof(write.receipt.toFile(), ledger.trust)).height, write.height);
  await ledger.lock("job", async ({ fence, operation }) => {
    assert.ok(fence > ABOVE << 20n);
    await ledger.execute([operation]);
    assert.equal((await ledger.attempt([op.guard("job", fence + 1n)])).kind, "failed");
    assert.throws(() => op.guard("job", Number(fence)), InputError);
  });
});

test("a history ends at the opening, and names the predecessor", async () => {
  const histories = [
    [ledger.topicHistory("log"), ["4", "3", "2"]],
    [ledger.history("doc"), ["new"]],
    [ledger.history("old"), []],
  ];
  for (const [history, expected] of histories) {
    const values = [];
    for await (const { value } of history) values.push(fromUtf8(value));
    assert.deepEqual([values, history.ended, history.predecessor.ledgerId], [expected, "reopened", old.id]);
  }
  assert.equal(histories[0][0].completeFrom, 2n);
  assert.equal(fromUtf8((await ledger.get("old")).value), "kept");
});

test("only the inherited entries of a topic lack a proven author", async () => {
  const shown = async (from) =>
    (await take(ledger.entries("log", { from }))).map((one) => `${one.index}:${one.unproven}`);
  assert.deepEqual(await shown(0), ["0:txid,height,sender", "1:txid,height,sender", "2:", "3:", "4:"]);
  assert.deepEqual(await shown(1), ["1:txid,height,sender,entry", "2:", "3:", "4:"]);
});

test("a watch works from the opening on, and says why it cannot begin earlier", async () => {
  const { openingHeight } = (await ledger.status())[0].status.predecessor;
  for (const from of [openingHeight, openingHeight + 1n, write.height]) {
    assert.equal((await take(ledger.watch("doc", { from }), 1))[0].height, write.height);
  }
  await assert.rejects(take(ledger.watch("doc", { from: old.write.height }), 1), {
    isRemoved: true,
    message: /reopening/,
  });
  await assert.rejects(
    ledger.block(old.write.height),
    (error) => error instanceof RemovedError && /reopening/.test(error.message),
  );
});
