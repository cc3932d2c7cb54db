// Checks a proof file against the pinned genesis. This needs no replica, and the file never leaves the browser.

import { provenView } from "../proof/proven.js";
import { MAX_PROOF_BYTES, ProofError, readProof, verifyProof } from "../sdk/index.js";
import { h, redraw } from "../ui/dom.js";
import { fileButton, heading, icon, notice } from "../ui/parts.js";
import { Task, causeOf } from "../ui/task.js";
import { size } from "../ui/words.js";

/** @type {File | null} The file that waits to be checked. */
let waiting = null;

/** Takes a file that was dropped on any page. @param {File} file */
export function dropped(file) {
  waiting = file;
  location.hash = "#/verify";
  redraw();
}

/** @param {File} file @param {import("../sdk/index.js").Trust} trust */
async function check(file, trust) {
  if (file.size > MAX_PROOF_BYTES)
    throw new ProofError(`it has ${size(file.size)}, and no proof has more than ${size(MAX_PROOF_BYTES)}`);
  const buffer = await file.arrayBuffer().catch(() => {
    throw new ProofError("the browser cannot read it; if it is a folder, choose one file in it");
  });
  const bytes = new Uint8Array(buffer);
  const proof = await verifyProof(bytes, trust);
  return { proof, text: readProof(bytes).toFile() };
}

/** @param {unknown} error */
function verdictOf(error) {
  if (!(error instanceof ProofError) || error.step === "form")
    return ["cannot be checked.", "Ask for the file again, as the ledger’s program or an SDK saved it."];
  if (error.step === "ledger")
    return ["belongs to another ledger.", "To check it, start a console with that ledger’s genesis."];
  return ["proves nothing.", "It was changed after it was made, or it is forged."];
}

/** A name that needs no quotes in a shell; otherwise a placeholder. @param {string} name */
const asArgument = (name) => (/^\w[\w.-]*$/.test(name) ? name : "FILE");

/** @param {import("./frame.js").Visit} visit @returns {import("./frame.js").Page} */
export function verifyPage({ live: { ledger, genesis }, signal }) {
  /** @type {{ name: string, task: Task<Awaited<ReturnType<typeof check>>>, proven: ReturnType<typeof provenView> } | null} */
  let checking = null;

  function view() {
    const file = waiting;
    if (file)
      checking = {
        name: file.name,
        task: new Task(() => check(file, ledger.trust)),
        proven: provenView(ledger, signal),
      };
    waiting = null;
    const found = checking?.task.value;
    if (checking && found) {
      return checking.proven(found.proof, {
        text: () => found.text,
        fileName: asArgument(checking.name),
        actions: fileButton("Verify another file", dropped),
      });
    }
    const error = checking?.task.error;
    const [verdict, fix] = verdictOf(error);
    return [
      heading("Verify a file", [
        "This browser checks it against the pinned genesis of ",
        h("b", null, genesis.name),
        ". It needs no replica, and the file stays here.",
      ]),
      Boolean(error) &&
        h("div", { role: "alert" }, notice("fault", `${checking?.name} ${verdict}`, `${causeOf(error)} ${fix}`)),
      h(
        "div.drop",
        null,
        icon("file"),
        h("b", null, checking?.task.isBusy ? `Checking ${checking.name}…` : "Drop a proof file here"),
        h("p", null, "A receipt, the proof of a value or of a key’s rights, or a certificate of expiry."),
        fileButton("Choose a file", dropped, "strong"),
      ),
    ];
  }

  return { title: "Verify a file", section: "Verify a file", view };
}
