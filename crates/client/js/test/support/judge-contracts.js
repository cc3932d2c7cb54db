// Judges docs/reference/vectors/contracts.json. The client runs no contract, so it reads no input and no reserve.
import { decodeContractRecord } from "../../src/format/contracts.js";
import { isBusy } from "../../src/format/results.js";
import { applicationKey } from "../../src/format/roles.js";
import { sha256 } from "../../src/format/sha256.js";

async function failures({ Result, fromHex, ...sdk }, file, expect) {
  for (const { name, refusal } of file.names) await expect(name, () => sdk.isContractName(name), refusal === null);
  for (const { code, text } of file.refusals) {
    const output = Uint8Array.of(code);
    const why = () => sdk.describeFailure(new Result("failed", output, 5), "members");
    await expect(`refusal ${code}`, why, `the ledger refuses the change (Q0417): ${text}`);
    const ending = (app) => sdk.contractRefusal(new Result("committed", output), app);
    await expect(`output ${code}`, () => ["members", "tokens"].map(ending), [text, null]);
  }
  const busy = (reason) => isBusy(new Result("failed", fromHex(file.outputs.busy), reason));
  await expect("no contract can claim to be busy", () => [4, 5].map(busy), [true, false]);
}

export async function contracts(sdk, file, expect) {
  await failures(sdk, file, expect);
  const { fromHex, decodeMembersPayload } = sdk;
  for (const { part, payload } of file.uploads) {
    await expect(`the part ${part}`, () => decodeMembersPayload(fromHex(payload)), { kind: "upload", part });
  }
  const pruning = { kind: "prune", from: file.replaced };
  await expect("a pruning", () => decodeMembersPayload(fromHex(file.pruning.payload)), pruning);
  const [name, parts] = ["tokens", file.uploads.map(({ part }) => fromHex(part))];
  const module = { hash: sha256(...parts), bytes: 8, parts: parts.map((part) => sha256(part)) };
  const changes = [
    { kind: "deployContract", name, module, replaces: null },
    { kind: "deployContract", name, module, replaces: file.replaced },
    { kind: "pauseContract", name },
    { kind: "resumeContract", name, hash: module.hash },
  ];
  for (const [at, { what, payload }] of file.changes.entries()) {
    await expect(what, () => decodeMembersPayload(fromHex(payload)).changes, [changes[at]]);
  }
  await expect(file.pending.what, () => sdk.decodeAccessProposal(fromHex(file.pending.bytes)).changes, changes);
  for (const [at, { what, key, value }] of file.leaves.slice(0, 2).entries()) {
    const record = { paused: at === 1, deployed: 258n, module };
    await expect(what, () => [applicationKey(name), decodeContractRecord(fromHex(value))], [key, record]);
  }
}
