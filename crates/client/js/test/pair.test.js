// A primary and a standby, as real replicas. The tests share one ledger, and run in order.
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { Agreement, signedBytes } from "../src/ledger/agreed.js";
import { ClientError, ProofError, fromUtf8, op, readKey } from "../src/node.js";
import { take } from "./support/relayed.js";
import { Testnet, until } from "./support/testnet.js";

const net = await Testnet.start({ options: ["--open", "--standby"] });
after(() => net.stop());
// The standby comes first, so the order of the endpoints does not lead to the primary.
const ledger = await net.connect({ endpoints: net.endpoints.toReversed() });
const firstAsked = () => net.endpoints.findIndex((one) => ledger.core.honestFirst()[0].address.endsWith(one));
const inStep = () => until(async () => (await ledger.status()).some(({ status }) => status?.pair?.state === "in-step"));

/** Writes under a lock, and sees the write by a current read and by a watch. */
async function works(value) {
  const watch = ledger.watch("doc");
  await watch.begin();
  const written = await ledger.lock("job", (guard) => ledger.execute([guard.operation, op.put("doc", value)]));
  assert.deepEqual(
    written.receipt.certificate.signatures.map(({ member }) => member),
    [0],
  );
  assert.equal(fromUtf8((await ledger.get("doc")).value), value);
  const { items } = await ledger.page("keys", { prefix: "doc", values: true, guarantee: "agreed" });
  assert.equal(fromUtf8(items[0].value), value);
  assert.equal(fromUtf8((await take(watch, 1))[0].value), value);
}

test("only the primary counts for an agreed answer, even before the first block", async () => {
  assert.deepEqual([...(await ledger.keys("nothing", { guarantee: "agreed" }).toArray())], []);
  const [question, answer] = [Uint8Array.of(1), Uint8Array.of(2)];
  const agreement = new Agreement(question, 7n);
  async function add(member, epoch, height) {
    const [key, signed] = [await readKey(net.path(`node${member}/transport.pem`)), { answer, member, epoch, height }];
    const signature = await key.sign(signedBytes(ledger.trust.ledger, question, signed));
    return agreement.add(ledger.trust, { ...signed, signature });
  }
  await assert.rejects(add(1, 0n, 7n), ProofError);
  await assert.rejects(add(0, 1n, 7n), ProofError);
  await assert.rejects(add(0, 0n, 6n), ProofError);
  assert.deepEqual([await add(0, 0n, 8n), await add(0, 0n, 7n), await add(0, 0n, 9n)], [[false], [true], [true]]);
});

test("a client that knows only the standby writes, but has too few gateways for a current read", async () => {
  await inStep();
  const lone = await net.connect({ endpoints: [net.endpoints[1]], followMembers: false });
  const { height } = await lone.put("doc", "forwarded");
  await assert.rejects(
    lone.get("doc"),
    (error) => error instanceof ClientError && /too few gateways.*is a standby/.test(error.message),
  );
  assert.equal(fromUtf8((await lone.get("doc", { guarantee: "proven", atLeast: height })).value), "forwarded");
  assert.equal((await take(lone.history("doc"), 1))[0].height, height);
  assert.deepEqual([(await lone.members()).isPair, (await lone.members()).quorum], [true, 1]);
});

test("all calls go on while the standby hangs", async () => {
  await works("together");
  assert.equal(firstAsked(), 0);
  await net.run("testnet", "pause", "1");
  await works("alone").finally(() => net.run("testnet", "resume", "1"));
});

test("a client and its watch follow a promotion, and outlast the former primary", async () => {
  await inStep();
  const watch = ledger.watch("doc");
  await watch.begin();
  const seen = take(watch, 2);
  await net.run("member", "promote", "--dir", "node1", "--key", "keys/operator.pem", "--timeout", "60s");
  await works("promoted");
  assert.deepEqual([ledger.trust.members.members[0].name, firstAsked()], ["node1", 1]);
  await net.run("testnet", "kill", "0");
  await works("alone again");
  assert.deepEqual(
    (await seen).map(({ value }) => fromUtf8(value)),
    ["promoted", "alone again"],
  );
});
