// One transaction: its outcome, its operations and the proof of both.

import { provenView } from "../proof/proven.js";
import { ClientError, ReadDeniedError, fromHex, fromUtf8, verifyProof } from "../sdk/index.js";
import { redraw } from "../ui/dom.js";
import { button, heading, saveButton } from "../ui/parts.js";
import { ON_ITS_WAY, Task } from "../ui/task.js";
import { reopenedFrom } from "./reopened.js";

const FILE_NAME = "receipt.json";

/** @param {import("./frame.js").Visit} visit @returns {import("./frame.js").Page} */
export function transactionPage({ live, subject, query, signal }) {
  const { ledger } = live;
  const proven = provenView(ledger, signal, fromUtf8(query.get("show") ?? null));
  let copyTitle = "Copy link";
  const task = new Task(async () => {
    if (!/^[0-9a-f]{64}$/i.test(subject)) throw new Error("a transaction’s id has 64 hex digits");
    const outcome = await ledger.outcome(fromHex(subject.toLowerCase()), { signal });
    if (outcome.kind === "unknown" && outcome.isReadDenied) throw new ReadDeniedError(outcome.why);
    if (outcome.kind === "unknown" && outcome.code === ON_ITS_WAY)
      throw new ClientError(outcome.why, { code: ON_ITS_WAY });
    if (outcome.kind !== "committed" && outcome.kind !== "failed") return null;
    // The page draws what the file proves that the user would save.
    const text = outcome.receipt.toFile();
    const proof = await verifyProof(text, ledger.trust);
    return proof.kind === "receipt" ? { text, proof } : null;
  });

  async function copy() {
    copyTitle = await navigator.clipboard.writeText(location.href).then(
      () => "Copied",
      () => "Cannot copy",
    );
    redraw();
  }

  /** @param {typeof task.value} found */
  function view(found) {
    if (!found) {
      const text =
        "No replica has sent a receipt for this id. That proves nothing: the transaction may still be waiting, or its block may have been pruned.";
      return heading("No outcome is known.", [text, live.predecessor && ` ${reopenedFrom(live.predecessor)}`], {
        after: button("Ask again", () => task.run()),
      });
    }
    const text = () => found.text;
    return proven(found.proof, {
      text,
      fileName: FILE_NAME,
      actions: [button(copyTitle, copy), saveButton("Save receipt", FILE_NAME, text)],
    });
  }

  return {
    title: `Transaction ${subject.slice(0, 6)}`,
    section: "Blocks",
    view: () => [Boolean(task.error) && heading("Transaction", null), task.show("this transaction", view)],
  };
}
