// Which signatures of a page count in a pair. tests/behaviour runs a pair of real replicas.
import assert from "node:assert/strict";
import { rm } from "node:fs/promises";
import { test } from "node:test";
import { leavesUnder, pageBytes, questionBytes } from "../src/format/page.js";
import { ProofError, Trust, parseGenesis, readKey } from "../src/node.js";
import { checkVotes } from "../src/proof/page.js";
import { Testnet } from "./support/testnet.js";

test("only the primary counts for a page, and only in its epoch", async (t) => {
  const net = await Testnet.create({ options: ["--standby"] });
  t.after(() => rm(net.home, { recursive: true }));
  const trust = Trust.of(await parseGenesis(net.genesis));
  const [question, page] = [leavesUnder(Uint8Array.of(1)), { rows: new Uint8Array(), next: new Uint8Array() }];
  const anchor = { height: 7n, blockTimeMs: 1n, headerHash: new Uint8Array(32) };
  async function check(member, epoch) {
    const key = await readKey(net.path(`node${member}/transport.pem`));
    const signature = await key.sign(
      await pageBytes({ ledger: trust.ledger, epoch }, anchor, questionBytes(question), page),
    );
    return checkVotes(trust, anchor, question, { ...page, votes: [{ member, signature }] });
  }
  await assert.rejects(check(1, 0n), ProofError);
  await assert.rejects(check(0, 1n), ProofError);
  await check(0, 0n);
});
