// Which signed answers count in a pair. tests/behaviour runs a pair of real replicas.
import assert from "node:assert/strict";
import { rm } from "node:fs/promises";
import { test } from "node:test";
import { Agreement, signedBytes } from "../src/ledger/agreed.js";
import { ProofError, Trust, parseGenesis, readKey } from "../src/node.js";
import { Testnet } from "./support/testnet.js";

test("only the primary counts for an agreed answer", async (t) => {
  const net = await Testnet.create({ options: ["--standby"] });
  t.after(() => rm(net.home, { recursive: true }));
  const trust = Trust.of(await parseGenesis(net.genesis));
  const [question, answer] = [Uint8Array.of(1), Uint8Array.of(2)];
  const agreement = new Agreement(question, 7n);
  async function add(member, epoch, height) {
    const [key, signed] = [await readKey(net.path(`node${member}/transport.pem`)), { answer, member, epoch, height }];
    const signature = await key.sign(signedBytes(trust.ledger, question, signed));
    return agreement.add(trust, { ...signed, signature });
  }
  await assert.rejects(add(1, 0n, 7n), ProofError);
  await assert.rejects(add(0, 1n, 7n), ProofError);
  await assert.rejects(add(0, 0n, 6n), ProofError);
  assert.deepEqual([await add(0, 0n, 8n), await add(0, 0n, 7n), await add(0, 0n, 9n)], [[false], [true], [true]]);
});
