// Judges the files of docs/reference/vectors. It has no `node:` imports, so browsers run it too.
import { concat, utf8 } from "../../src/format/bytes.js";
import { tag, u8, u16, u32, u64 } from "../../src/format/layout.js";
import * as leaves from "../../src/format/leaves.js";
import { MerklePath, merkleRoot } from "../../src/format/merkle.js";
import { pageBytes, questionBytes, rowsOf } from "../../src/format/page.js";
import { sha256 } from "../../src/format/sha256.js";
import { verifyClient, verifyStrict } from "../../src/format/signatures.js";
import { leafHash, nodeHash, placeOf } from "../../src/format/state-tree.js";
import { statementBytes } from "../../src/format/statement.js";
import { contracts } from "./judge-contracts.js";
import { roles } from "./judge-roles.js";

const filled = (byte, length = 32) => new Uint8Array(length).fill(byte);
const HOLDER = filled(7, 16);

async function approvals({ countedApprovals, fromHex }, file, expect) {
  const operators = file.operators.map(({ key, person }) => ({ key: fromHex(key), person: fromHex(person) }));
  for (const one of file.cases) {
    await expect(one.what, () => countedApprovals(one.approvals.map(fromHex), operators), one.counted);
  }
}

async function signatures({ fromHex }, file, expect) {
  for (const { what, key, message, signature, strict, zip215 } of file) {
    const claim = [key, message, signature].map(fromHex);
    await expect(`${what}, strictly`, () => verifyStrict(...claim), strict);
    await expect(`${what}, by ZIP-215`, () => verifyClient(...claim), zip215);
  }
}

async function proofs(sdk, file, expect, [one, many]) {
  const trust = sdk.Trust.of(await sdk.parseGenesis(file.genesis));
  const refuse = (error) => (error instanceof sdk.ProofError ? false : Promise.reject(error));
  const holds = (text) => sdk.verifyProof(text, trust).then(() => true, refuse);
  for (const { what, text, valid } of file[many]) {
    await expect(what, () => holds(text), valid);
    await expect(`${what}, written again`, () => sdk.readProof(text).toFile(), text);
  }
  for (const change of file.changes) {
    const lines = file[many][change[one]].text.split("\n");
    lines.splice(change.line, 1, ...(change.text === null ? [] : [change.text]));
    await expect(JSON.stringify(change), () => holds(lines.join("\n")), change.valid);
  }
}

async function genesis(sdk, file, expect) {
  const parsed = await sdk.parseGenesis(file.file);
  await expect("the canonical bytes", () => parsed.canonicalBytes(), file.canonical_bytes);
  await expect("the ledger id", () => parsed.id, file.ledger);
  await expect("the hash of the members", () => sdk.Trust.of(parsed).members.hash(parsed.id, 0n), file.members_hash);
}

async function pair(sdk, file, expect) {
  const parsed = await sdk.parseGenesis(file.genesis);
  await expect("the canonical bytes", () => parsed.canonicalBytes(), file.canonical_bytes);
  await expect("the ledger id", () => parsed.id, file.ledger);
  for (const change of file.invalid_genesis) {
    const isNamed = (error) => error instanceof sdk.GenesisError && error.message.includes(change.refusal_names);
    const refusal = () => sdk.parseGenesis(file.genesis.replace(change.replace, change.with)).catch(isNamed);
    await expect(change.what, refusal, true);
  }
  await proofs(sdk, { ...file, changes: [] }, expect, ["receipt", "receipts"]);
  const { handovers } = sdk.readProof(file.receipts.at(-1).text);
  for (const { epoch, quorum, marks } of file.epochs) {
    const trust = await sdk.Trust.of(parsed).follow(handovers.slice(0, epoch));
    await expect(`the quorum of epoch ${epoch}`, () => trust.members.quorum, quorum);
    for (const { member, executed, signature, counts } of marks) {
      const mark = { member, epoch: BigInt(epoch), executed: BigInt(executed), signature: sdk.fromHex(signature) };
      await expect(`mark ${member} of epoch ${epoch}`, () => trust.holdsMark(mark, sdk.fromHex(file.nonce)), counts);
    }
  }
}

async function transactions({ op, fromHex, ...sdk }, file, expect) {
  const all = [
    ...[op.put("k", "value"), op.delete("k"), op.get("k"), op.cas("k", "old", "value"), op.cas("k", null, "value")],
    ...[op.putIfAbsent("k", "value"), op.append("t", "entry"), op.acquire("job", HOLDER, 15_000, "host-a")],
    ...[op.release("job", HOLDER), op.guard("job", 1 << 20), op.holder("job"), op.expire("k", 60_000)],
  ];
  const lists = [...all.map((one) => [one]), [], all];
  const key = await sdk.keyFromSeed(fromHex(file.seed));
  await expect("the sender", () => key.publicKey, file.sender);
  const [session, number, validUntilMs] = [file.session, file.number, file.valid_until_ms].map(BigInt);
  const fields = { ledger: fromHex(file.ledger), sender: key.publicKey, session, number, validUntilMs, app: file.app };
  for (const [at, { what, ...vector }] of file.transactions.entries()) {
    const made = new sdk.Transaction({ ...fields, payload: sdk.encodeOperations(lists[at]) });
    await expect(`${what}: the signed bytes`, () => made.signedBytes(), vector.signed_bytes);
    await expect(`${what}: the id`, () => made.id, vector.id);
    await expect(`${what}: read`, () => sdk.Transaction.fromSignedBytes(fromHex(vector.signed_bytes)), made);
    await expect(`${what}: the operations`, () => sdk.decodeOperations(fromHex(vector.payload)), lists[at]);
    await expect(`${what}: the signature`, async () => (await made.sign(key)).signature, vector.signature);
  }
}

async function results({ fromHex, Result, decodeOutputs }, file, expect, read) {
  const { sender } = await read("transactions.json");
  await expect("the outputs", () => decodeOutputs(fromHex(file.outputs)), [
    { kind: "done", existed: false },
    { kind: "done", existed: true },
    { kind: "absent" },
    { kind: "value", height: 12n, index: 3, value: utf8("value") },
    { kind: "appended", index: 4n },
    { kind: "free" },
    { kind: "lease", fence: 1n << 20n, sender, holder: HOLDER, expiresMs: 1_700_000_000_000n, about: utf8("host-a") },
  ]);
  for (const { what, bytes } of file.leaves) {
    const { txid, result } = Result.fromLeaf(fromHex(bytes));
    await expect(what, () => [txid, result.kind, result.leaf(txid)], [file.id, what.match(/\w+/)[0], bytes]);
  }
}

async function merkle({ fromHex }, file, expect) {
  for (const tree of file) {
    const [all, root] = [tree.leaves.map(fromHex), fromHex(tree.root)];
    await expect(`the root of ${all.length} leaves`, () => merkleRoot(all), root);
    for (const [index, siblings] of tree.paths.entries()) {
      const path = new MerklePath(index, all.length, siblings.map(fromHex));
      await expect(`leaf ${index} of ${all.length}`, () => all.filter((leaf) => path.holds(leaf, root)), [all[index]]);
    }
  }
}

async function blocks({ fromHex, Header }, file, expect) {
  const names = ["parent", "batchDigest", "transactionsRoot", "resultsRoot", "stateRoot", "membersHash"];
  const hashes = Object.fromEntries(names.map((name, at) => [name, filled(0xc1 + at)]));
  const fields = { ledger: filled(0x11), epoch: 0n, height: 2n, timeMs: 1_700_000_000_000n, transactionCount: 2 };
  await expect("the header", () => new Header({ ...fields, ...hashes }).hash, file.header.hash);
  const { batch } = file;
  const all = batch.leaves.map(fromHex);
  await expect("the root of transactions", () => merkleRoot(all), batch.transactions_root);
  await expect("the batch", () => sha256(tag("batch"), u64(batch.time_ms), u32(2), ...all), batch.digest);
  await expect("the null batch", () => sha256(tag("null-batch")), file.null_batch_digest);
}

async function statements({ fromHex, decodeStatement }, file, expect) {
  const vote = { view: 3n, seq: 258n, digest: filled(0xa1) };
  const viewChanges = [
    { member: 0, digest: filled(0xa6) },
    { member: 2, digest: filled(0xa7) },
  ];
  const expected = {
    "pre-prepare": vote,
    prepare: vote,
    commit: vote,
    attest: { view: null, seq: 258n, digest: filled(0xa2) },
    checkpoint: { view: null, seq: 256n, digest: filled(0xa3) },
    "view-change": { view: 3n, seq: 256n, digest: null },
    "new-view": { view: 3n, viewChanges, seq: 256n, reproposes: [filled(0xa8)], digest: null },
  };
  for (const vector of file.statements) {
    const [kind, bytes] = [vector.tag.split("/")[1], fromHex(vector.signed_bytes)];
    await expect(kind, () => decodeStatement(bytes), {
      kind,
      ledger: file.ledger,
      epoch: BigInt(file.epoch),
      ...expected[kind],
    });
    await expect(
      `${kind}: the signature`,
      () => verifyStrict(fromHex(file.public_key), bytes, fromHex(vector.signature)),
      true,
    );
  }
}

async function viewChanges({ fromHex, viewChangeDigest }, file, expect) {
  const votes = (count) => [
    u32(count),
    ...Array.from({ length: count }, (_, at) => concat(u16(at), filled(0xd0 + at, 64))),
  ];
  const base = sha256(tag("base-proof"), u8(1), u64(0), u64(256), filled(0xd8), u8(1), ...votes(3));
  const prepared = sha256(
    tag("prepared-set"),
    u32(1),
    u64(0),
    u64(1),
    u64(257),
    filled(0xd9),
    filled(0xda, 64),
    ...votes(2),
  );
  await expect("the hashes of its parts", () => [base, prepared], [file.base_proof.sha256, file.prepared.sha256]);
  const statement = statementBytes("view-change", filled(0x11), 0n, u64(2), u64(256), base, prepared);
  await expect("the digest of a VIEW-CHANGE", () => viewChangeDigest(1, statement), file.name.sha256);
  for (const name of ["genesis_base_proof", "no_prepared"]) {
    await expect(name, () => sha256(fromHex(file[name].bytes)), file[name].sha256);
  }
}

async function state({ fromHex }, file, expect) {
  const [client, operator, session, , , key, topic] = file.keys.map(({ bytes }) => bytes);
  await expect("the keys of rights", () => leaves.rightsKeys(filled(0xe1)).slice(0, 2), [client, operator]);
  await expect("the key of a session", () => leaves.sessionKey(filled(0xe1), 7n), session);
  await expect("the keys of kv", () => [leaves.kvKey(utf8("k")), leaves.topicKey(utf8("t"))], [key, topic]);
  for (const { what, bytes, place } of file.keys)
    await expect(`the place of ${what}`, () => placeOf(fromHex(bytes)), place);
  const hashes = file.leaves.map((leaf) => leafHash(fromHex(leaf.key_hash), fromHex(leaf.value_hash)));
  await expect(
    "the leaves",
    () => hashes,
    file.leaves.map(({ hash }) => hash),
  );
  await expect("their node", () => nodeHash(...hashes), file.node_of_both);
  const used = (number) => leaves.isNumberUsed(leaves.decodeSession(fromHex(file.session)), number);
  await expect("the used numbers", () => [2n, 3n, 4n, 5n, 10n, 11n, 12n, 19n, 2n ** 63n].filter(used), [2n, 4n, 11n]);
  const stored = { revision: { height: 12n, index: 3 }, value: utf8("value"), expiresMs: null };
  await expect("a value", () => leaves.decodeValue(fromHex(file.stored_value), 0n), stored);
  await expect(
    "a topic",
    () => leaves.topicAfter(leaves.decodeTopic(null), utf8("entry")),
    leaves.decodeTopic(fromHex(file.topic)),
  );
}

async function pages({ fromHex }, file, expect) {
  const list = { prefix: leaves.kvKey(utf8("")), from: leaves.kvKey(utf8("k")) };
  const questions = [
    { ...list, limit: 1, withoutValues: false },
    { ...list, limit: 0, withoutValues: true },
    { nonce: filled(0xb1), sender: filled(0xb2), contract: "tokens", payload: utf8("{}") },
  ];
  const signers = { ledger: fromHex(file.ledger), epoch: BigInt(file.epoch) };
  const anchor = { height: file.height, blockTimeMs: file.time_ms, headerHash: fromHex(file.header_hash) };
  for (const [at, { what, question, rows, next, signed_bytes: signed }] of file.pages.entries()) {
    const page = { rows: fromHex(rows), next: fromHex(next) };
    await expect(`${what}, its question`, () => questionBytes(questions[at]), question);
    await expect(what, () => pageBytes(signers, anchor, fromHex(question), page), signed);
    if (at < 2) await expect(`${what}, its keys`, () => rowsOf(page).map(({ key }) => key), [list.from]);
  }
}

const JUDGES = {
  "approvals.json": approvals,
  "blocks.json": blocks,
  "contracts.json": contracts,
  "expiries.json": (sdk, file, expect) => proofs(sdk, file, expect, ["expiry", "expiries"]),
  "genesis.json": genesis,
  "genesis-3.json": genesis,
  "merkle.json": merkle,
  "pages.json": pages,
  "pair.json": pair,
  "receipts.json": (sdk, file, expect) => proofs(sdk, file, expect, ["receipt", "receipts"]),
  "results.json": results,
  "roles.json": roles,
  "signatures.json": signatures,
  "state.json": state,
  "statements.json": statements,
  "transactions.json": transactions,
  "view-changes.json": viewChanges,
};

/**
 * Returns how many checks were made, and a description of each that failed.
 * `sdk` is the module `src/index.js`, and `readVector(fileName)` resolves to the text of a file.
 */
export async function judgeVectors(sdk, readVector) {
  const plain = (_, value) =>
    value instanceof Uint8Array ? sdk.hex(value) : typeof value === "bigint" ? `${value}n` : value;
  const read = async (name) => JSON.parse(await readVector(name));
  const verdict = { judged: 0, wrong: [] };
  for (const [name, judge] of Object.entries(JUDGES)) {
    const expect = async (what, compute, expected) => {
      verdict.judged++;
      const found = await Promise.resolve()
        .then(compute)
        .catch((error) => `an error: ${error}`);
      const [ours, theirs] = [found, expected].map((value) => JSON.stringify(structuredClone(value), plain));
      if (ours !== theirs) verdict.wrong.push(`${name}: ${what}: found ${ours}, expected ${theirs}`);
    };
    await judge(sdk, await read(name), expect, read).catch((error) => verdict.wrong.push(`${name}: ${error}`));
  }
  return verdict;
}
