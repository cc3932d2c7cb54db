// Compiles against the packed package, for Node.js and for browsers. It is never run.
import { type Change, type Ledger, type Outcome, NotCommittedError, WriteError, op, verifyProof } from "quorate-client";
import { parseGenesis } from "quorate-client/offline";

export function heightOf(outcome: Outcome): bigint | null {
  // @ts-expect-error Only some kinds have a receipt.
  void outcome.receipt;
  switch (outcome.kind) {
    case "committed":
      // @ts-expect-error A commit has no error code.
      void outcome.code;
      return outcome.height;
    case "failed":
    case "superseded":
      return outcome.receipt.header.height;
    case "expired":
      return outcome.proof.state.header.height;
    case "rejected":
    case "refused":
    case "unknown":
      // @ts-expect-error No block has decided it.
      void outcome.height;
      return null;
    default:
      return outcome satisfies never;
  }
}

export async function write(ledger: Ledger): Promise<boolean> {
  const outcome = await ledger.attempt([op.cas("seat/7", null, new Uint8Array(1))], { timeoutMs: 500 });
  if (outcome.kind === "unknown") await ledger.submit(outcome.signed);
  // @ts-expect-error There is no such kind.
  if (outcome.kind === "commited") return true;
  // @ts-expect-error A value is text or bytes.
  await ledger.put("key", 7);
  const writer = ledger.writer({ stopOnFailure: true });
  // @ts-expect-error A condition would fail the neighbours.
  void writer.cas;
  try {
    const index: bigint | null = (await writer.append("topic", "entry")).index;
    return index !== null;
  } catch (error) {
    return (error instanceof WriteError || error instanceof NotCommittedError) && error.mayStillCommit;
  }
}

export async function read(ledger: Ledger, signal: AbortSignal): Promise<Change[]> {
  // @ts-expect-error A key may be absent.
  (await ledger.value("key")).at(0);
  // @ts-expect-error There is no such guarantee.
  await ledger.get("key", { guarantee: "fresh" });
  const history = ledger.history("key", { maxBlocks: 2_000, signal });
  for await (const past of history) {
    // @ts-expect-error A height is a bigint.
    past.height satisfies number;
    ledger.history("key", { before: past });
  }
  history.ended satisfies "complete" | "downTo" | "maxBlocks" | "pruned" | "reopened" | null;
  for await (const entry of ledger.topicHistory("topic")) entry.place satisfies bigint;
  for await (const change of ledger.watch("seat/", { from: 1, signal })) {
    // @ts-expect-error An expiry has no transaction.
    change.txid.at(0);
  }
  for await (const entry of ledger.watchTopic("topic", { guarantee: "proven" })) entry.place satisfies bigint;
  for await (const block of ledger.blocks(1n)) return block.changes;
  return [];
}

export async function agreed(ledger: Ledger): Promise<Uint8Array> {
  for await (const { value } of ledger.items("seat/", { guarantee: "agreed" })) value satisfies Uint8Array;
  for await (const { value } of ledger.contract("c").keys("", { guarantee: "agreed" })) value satisfies Uint8Array;
  // @ts-expect-error No transaction lists.
  ledger.topics("", { guarantee: "ordered" });
  (await ledger.page("leases", { guarantee: "local" })).items[0].fence satisfies bigint;
  return (await ledger.contract("c").query("x", { guarantee: "agreed" })).output;
}

export async function locked(ledger: Ledger): Promise<bigint> {
  // @ts-expect-error The result is that of the body.
  (await ledger.lock("job", () => "text")) satisfies number;
  return ledger.lock("job", async (guard, signal) => (await ledger.execute([guard.operation], { signal })).height);
}

export async function verify(file: string, genesis: string): Promise<Uint8Array | null> {
  const proven = await verifyProof(file, await parseGenesis(genesis));
  // @ts-expect-error Only a receipt has a result.
  void proven.result;
  return proven.kind === "receipt" ? proven.result.output : null;
}
