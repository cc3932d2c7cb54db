// Judges docs/reference/vectors/roles.json. The client proposes nothing, so it reads no range from its text.
import { Reader } from "../../src/format/layout.js";
import { describeNeed } from "../../src/format/permissions.js";
import * as format from "../../src/format/roles.js";

async function words({ op, fromHex, ...sdk }, file, expect) {
  const rangeOf = ({ from, to }) => ({ from: fromHex(from), to: to === null ? null : fromHex(to) });
  for (const range of file.ranges) await expect(range.text, () => sdk.describeRange(rangeOf(range)), range.shown);
  for (const { app, verb, range, grants } of file.permissions.filter((one) => one.grants)) {
    const read = grants.map(({ bytes }) => Reader.whole(fromHex(bytes), format.readGrant));
    for (const [at, { bytes, ...grant }] of grants.entries()) {
      await expect(`the grant ${bytes}`, () => Object.keys(grant).map((name) => read[at][name]), Object.values(grant));
      await expect(`the grant ${bytes}, written again`, () => format.encodeGrant(read[at]), bytes);
    }
    const stated = () =>
      sdk.permissionsOf(read).permissions.map((one) => [one.app, one.verb, one.range && sdk.describeRange(one.range)]);
    await expect(`${verb} ${range} in ${app}`, stated, [[app, verb, range]]);
  }
  const holder = new Uint8Array(16);
  const operations = [
    ...[
      op.put("k", ""),
      op.delete("k"),
      op.get("k"),
      op.cas("k", null, ""),
      op.putIfAbsent("k", ""),
      op.append("t", ""),
    ],
    ...[
      op.acquire("job", holder, 1_000),
      op.release("job", holder),
      op.guard("job", 1),
      op.holder("job"),
      op.expire("k", 1),
    ],
  ];
  for (const { operation, text } of file.needs) await expect(text, () => describeNeed(operations[operation - 1]), text);
}

async function failures({ Result, describeFailure, fromHex }, file, expect) {
  for (const { code, text } of file.refusals) {
    const why = () => describeFailure(new Result("failed", Uint8Array.of(code), 5), "members");
    await expect(`refusal ${code}`, why, `the ledger refuses the change (Q0417): ${text}`);
  }
  for (const [output, app, reason, why] of [
    ["kv", "kv", 5, "the sender's roles lack the right to run operation 0 (Q0417)"],
    ["no_call", "tokens", 5, 'the sender\'s roles lack the right to call the application "tokens" (Q0417)'],
    ["over_budget", "tokens", 4, "the sender has exhausted its budget (Q0415)"],
  ]) {
    await expect(output, () => describeFailure(new Result("failed", fromHex(file.outputs[output]), reason), app), why);
  }
}

export async function roles(sdk, file, expect) {
  await words(sdk, file, expect);
  await failures(sdk, file, expect);
  const { fromHex } = sdk;
  const [key, role, none] = [fromHex(file.client), "acme", new Uint8Array()];
  const grant = { app: "kv", from: sdk.utf8("\x01acme/"), to: sdk.utf8("\x01acme0"), read: true, write: true };
  const changes = [
    { kind: "addApplication", name: "kv" },
    { kind: "addGrant", role, grant },
    { kind: "removeGrant", role: "default", grant: { ...grant, app: null, from: none, to: null } },
    { kind: "giveRole", role, key },
    { kind: "takeRole", role, key },
    { kind: "setBudget", role, budget: 10n << 20n },
    { kind: "setBudget", role, budget: null },
  ];
  for (const [at, { what, payload }] of file.changes.entries()) {
    await expect(what, () => sdk.decodeMembersPayload(fromHex(payload)).changes, [changes[at]]);
  }
  await expect(
    file.pending.what,
    () => sdk.decodeAccessProposal(fromHex(file.pending.bytes)).changes.slice(1),
    changes,
  );
  const keys = [
    format.applicationKey("kv"),
    format.roleKey(role),
    Uint8Array.of(...format.grantsKey(role), ...format.encodeGrant(grant)),
    format.clientRolesKey(key),
    format.usageKey(key),
  ];
  for (const [at, leaf] of file.leaves.entries()) await expect(leaf.what, () => keys[at], leaf.key);
  const values = file.leaves.map(({ value }) => fromHex(value));
  await expect("the role's leaf", () => format.decodeRoleRecord(values[1]), { budget: 10n << 20n, grants: 1 });
  await expect("the client's roles", () => format.decodeRoleNames(values[3]), [role, "auditor"]);
  for (const { leaf, budget, time_ms, used, exhausted } of file.draining) {
    const usage = () => format.decodeUsage(fromHex(leaf), BigInt(budget), BigInt(time_ms));
    await expect(`${leaf} at ${time_ms}`, usage, { used: BigInt(used), isExhausted: exhausted });
  }
}
