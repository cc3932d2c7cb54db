// Checks a proof file against the pinned genesis. This needs no replica, and the file never leaves the browser.

import { provenView } from "../proof/proven.js";
import { statedView } from "../proof/stated.js";
import {
  MAX_DISCLOSURE_BYTES,
  ProofError,
  isDisclosure,
  readDisclosure,
  readProof,
  verifyDisclosure,
  verifyProof,
} from "../sdk/index.js";
import { h, redraw } from "../ui/dom.js";
import { card, fileButton, heading, icon, notice } from "../ui/parts.js";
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

/** @param {File} file @param {import("../sdk/index.js").Trust} trust @param {string[]} sealedOn */
async function check(file, trust, sealedOn) {
  if (file.size > MAX_DISCLOSURE_BYTES)
    throw new ProofError(`it has ${size(file.size)}, and no proof has more than ${size(MAX_DISCLOSURE_BYTES)}`);
  const buffer = await file.arrayBuffer().catch(() => {
    throw new ProofError("the browser cannot read it; if it is a folder, choose one file in it");
  });
  const bytes = new Uint8Array(buffer);
  if (!isDisclosure(bytes)) return { proof: await verifyProof(bytes, trust), text: () => readProof(bytes).toFile() };
  const disclosed = await verifyDisclosure(bytes, trust, { sealedOn });
  return { proof: disclosed.receipt, disclosed, text: () => readDisclosure(bytes).toFile() };
}

/** @param {unknown} error */
function verdictOf(error) {
  if (!(error instanceof ProofError) || error.step === "form")
    return ["cannot be checked.", "Ask for the file again, as the ledger’s program or an SDK saved it."];
  if (error.step === "ledger")
    return ["belongs to another ledger.", "To check it, start a console with that ledger’s genesis."];
  if (error.step === "disclosure")
    return ["proves no value.", "If the value was sealed before this ledger was reopened, name the old ledger below."];
  return ["proves nothing.", "It was changed after it was made, or it is forged."];
}

/** A name that needs no quotes in a shell; otherwise a placeholder. @param {string} name */
const asArgument = (name) => (/^\w[\w.-]*$/.test(name) ? name : "FILE");

/** Only the user may name another ledger: neither the file nor a replica proves one. @param {(id: string) => void} take */
function predecessorForm(take) {
  /** @param {SubmitEvent & { target: HTMLFormElement }} event */
  const onsubmit = (event) => {
    event.preventDefault();
    take(String(new FormData(event.target).get("id")).trim());
  };
  const input = h("input", {
    name: "id",
    required: true,
    pattern: "\\s*[0-9a-fA-F]{64}\\s*",
    title: "64 hexadecimal digits",
    autocomplete: "off",
  });
  const form = h(
    "form",
    { onsubmit },
    h("label", null, "Id of the old ledger", input),
    h("p", null, "Take it from your own copy of the old genesis, not from whoever sent the file."),
    h("div.actions", null, h("button", null, "Verify again")),
  );
  return card("Sealed on a predecessor", null, h("div.prose", null, form));
}

/** @param {import("./frame.js").Visit} visit @returns {import("./frame.js").Page} */
export function verifyPage({ live: { ledger, genesis }, signal }) {
  /** @type {{ file: File, task: Task<Awaited<ReturnType<typeof check>>>, proven: ReturnType<typeof provenView> } | null} */
  let checking = null;

  /** @param {File} file @param {string[]} sealedOn */
  function begin(file, sealedOn) {
    checking = { file, task: new Task(() => check(file, ledger.trust, sealedOn)), proven: provenView(ledger, signal) };
  }

  function view() {
    if (waiting) begin(waiting, []);
    waiting = null;
    const found = checking?.task.value;
    if (checking && found) {
      const { proof, text, disclosed } = found;
      const file = { fileName: asArgument(checking.file.name), actions: fileButton("Verify another file", dropped) };
      return proof.kind === "statement"
        ? statedView(proof, file)
        : checking.proven(proof, { ...file, text, disclosed });
    }
    const [file, error] = [checking?.file, checking?.task.error];
    const [verdict, fix] = verdictOf(error);
    return [
      heading("Verify a file", [
        "This browser checks it against the pinned genesis of ",
        h("b", null, genesis.name),
        ". It needs no replica, and the file stays here.",
      ]),
      Boolean(error) &&
        h("div", { role: "alert" }, notice("fault", `${file?.name} ${verdict}`, `${causeOf(error)} ${fix}`)),
      file && error instanceof ProofError && error.step === "disclosure" && predecessorForm((id) => begin(file, [id])),
      h(
        "div.drop",
        null,
        icon("file"),
        h("b", null, checking?.task.isBusy ? `Checking ${file?.name}…` : "Drop a proof file here"),
        h(
          "p",
          null,
          "A receipt, a disclosure, the proof of a value or of a key’s rights, a certificate of expiry, or a members’ statement.",
        ),
        fileButton("Choose a file", dropped, "strong"),
      ),
    ];
  }

  return { title: "Verify a file", section: "Verify a file", view };
}
