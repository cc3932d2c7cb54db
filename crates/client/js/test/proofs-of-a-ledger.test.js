// The proof files that the program writes, before and after a change of members.
import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { after, before, test } from "node:test";
import {
  ProofError,
  Trust,
  decodeMembersPayload,
  decodeOperations,
  fromUtf8,
  hex,
  op,
  parseGenesis,
  readProof,
  verifyProof,
} from "../src/offline.js";
import { withOneFieldChanged } from "./support/samples.js";
import { Testnet, until } from "./support/testnet.js";

let net, trust, rotation;
/** For each epoch, the text of each file. */
const epochs = [];

async function proofOf(...command) {
  await net.run(...command, "--receipt", "proof.json");
  return net.read("proof.json");
}

async function expiry() {
  await writeFile(net.path("late.json"), JSON.stringify({ operations: [{ put: { key: "late", value: "1" } }] }));
  const signed = JSON.parse(
    await net.run("-o", "json", "tx", "submit", "--dry-run", "--valid-for", "200ms", "--file", "late.json"),
  );
  const put = async () => JSON.parse(await net.run("-o", "json", "kv", "put", "tick", "1"));
  await until(async () => Date.now() > Date.parse(signed.valid_until) && (await put()).block_time > signed.valid_until);
  await assert.rejects(net.run("tx", "submit", "--hex", signed.hex, "--receipt", "proof.json"), /Q0405/);
  return net.read("proof.json");
}

async function proofs() {
  return {
    receipt: await proofOf("kv", "put", "hello", "wörld"),
    state: await proofOf("kv", "get", "hello", "--consistency", "current"),
    rights: await proofOf("client", "show", "keys/client.pem"),
    expiry: await expiry(),
  };
}

before(async () => {
  net = await Testnet.start({ options: ["--checkpoint-every", "8"] });
  trust = Trust.of(await parseGenesis(net.genesis));
  epochs.push(await proofs());
  rotation = JSON.parse(
    await net.run("-o", "json", "member", "rotate", "--dir", "node3", "--key", "keys/operator.pem"),
  );
  await until(async () => JSON.parse(await proofOf("kv", "put", "tick", "2")).header.epoch === 1);
  epochs.push(await proofs());
});
after(() => net?.stop());

test("all four kinds verify, and are written again byte for byte", async () => {
  for (const [epoch, files] of epochs.entries()) {
    const proven = {};
    for (const [kind, text] of Object.entries(files)) {
      proven[kind] = await verifyProof(text, net.genesis);
      assert.deepEqual(
        [proven[kind].kind, proven[kind].epoch, proven[kind].steps.at(-1).handovers],
        [kind, BigInt(epoch), epoch],
      );
      assert.equal(readProof(text).toFile(), text);
    }
    const { receipt, state, rights, expiry } = proven;
    assert.deepEqual(decodeOperations(receipt.transaction.payload), [op.put("hello", "wörld")]);
    assert.deepEqual([state.space, fromUtf8(state.key), fromUtf8(state.value)], ["key", "hello", "wörld"]);
    assert.deepEqual(state.revision, { height: receipt.header.height, index: receipt.index });
    assert.deepEqual(rights.key, net.key.publicKey);
    assert.deepEqual([rights.rights.name, rights.rights.maySend, rights.rights.registry], ["client", true, "closed"]);
    assert.deepEqual(
      expiry.steps.slice(0, 3).map(({ name }) => name),
      ["sender", "state", "expiry"],
    );
  }
});

test("the absence of a key is proven", async () => {
  await net.run("kv", "get", "nothing", "--consistency", "current", "--receipt", "absent.json").catch(() => {});
  const proven = await verifyProof(await net.read("absent.json"), trust);
  assert.deepEqual([fromUtf8(proven.key), proven.value, proven.revision], ["nothing", null, null]);
});

test("the transactions that change members and clients are decoded", async () => {
  const payloadOf = async (txid) => (await verifyProof(await proofOf("tx", "status", txid), trust)).transaction.payload;
  const { kind, change } = decodeMembersPayload(await payloadOf(rotation.proposal));
  assert.deepEqual([kind, change.remove, change.add.name, change.faults], ["propose", "node3", "node3", 1]);
  assert.equal(hex(change.add.store), rotation.joiner.store);
  const frozen = JSON.parse(await net.run("-o", "json", "client", "freeze", "client", "--key", "keys/operator.pem"));
  assert.deepEqual(decodeMembersPayload(await payloadOf(frozen.proposal)), {
    kind: "proposeAccess",
    changes: [{ kind: "freezeClient", key: net.key.publicKey }],
  });
  const { rights } = await verifyProof(await proofOf("client", "show", "keys/client.pem"), trust);
  assert.deepEqual([rights.record.frozen, rights.maySend, rights.mayRead], [true, false, true]);
});

/** Leaves only a quorum in each certificate, since a verifier ignores a false signature beyond it. */
function withBareQuorums(text) {
  return JSON.stringify(JSON.parse(text), (name, value) => (name === "signatures" ? value.slice(0, 3) : value));
}

test("a proof with any one field changed is refused, or proves the same", async () => {
  for (const [kind, text] of Object.entries(epochs[1])) {
    const accepted = [];
    for (const [place, changed] of withOneFieldChanged(withBareQuorums(text))) {
      await verifyProof(changed, trust).then(
        () => accepted.push(place),
        (error) => assert.ok(error instanceof ProofError, error),
      );
    }
    // No signature covers the members' addresses, with which their leaf ends, and a repeated item adds nothing.
    const harmless = [
      ".handovers+",
      ".handovers.0.certificate.signatures+",
      ".handovers.0.next_members",
      ".certificate.signatures+",
    ];
    assert.deepEqual(accepted, harmless, kind);
  }
});
