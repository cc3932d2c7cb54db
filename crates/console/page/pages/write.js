// The form that sets a key.

import { op } from "../sdk/index.js";
import { h, redraw } from "../ui/dom.js";
import { card, fileButton, icon } from "../ui/parts.js";
import { to } from "../ui/routes.js";
import { causeOf } from "../ui/task.js";
import { shortKey } from "../ui/words.js";

/** @param {import("../live/sender.js").Sender["key"]} key */
function signsWith(key) {
  if (!key)
    return "Choose the key file of a client to sign with. It stays in this tab’s memory, and nothing can read it out.";
  return [
    key.fileName ? ["Signs with ", h("b", null, key.fileName)] : "Signs with a throwaway key",
    ", ",
    h("code", null, shortKey(key.publicKey)),
    ".",
  ];
}

/** Returns the form's view. @param {import("../live/live.js").Live} live @param {AbortSignal} signal */
export function writeCard({ sender }, signal) {
  let [isBusy, failure] = [false, ""];

  /** @param {() => Promise<unknown>} work */
  async function attempt(work) {
    if (isBusy) return;
    [isBusy, failure] = [true, ""];
    await work().catch((error) => (failure = causeOf(error)));
    isBusy = false;
    redraw();
  }

  /** @param {SubmitEvent & { target: HTMLFormElement }} event */
  function onsubmit(event) {
    event.preventDefault();
    const form = new FormData(event.target);
    void attempt(async () => {
      const { txid } = await sender.send([op.put(String(form.get("key")), String(form.get("value")))]);
      if (!signal.aborted) location.hash = to.transaction(txid);
    });
  }

  return () => {
    const choose = fileButton(sender.hasKey ? "Use another key" : "Choose a key file", (file) =>
      attempt(() => sender.useKeyFile(file)),
    );
    const send = h(
      "button.strong",
      { "aria-disabled": (isBusy || !sender.hasKey) && "true" },
      isBusy ? "Sending…" : "Send",
      icon("next"),
    );
    const form = h(
      "form",
      { onsubmit },
      h("label", null, "Key", h("input", { name: "key", required: true, autocomplete: "off" })),
      h("label", null, "Value", h("input", { name: "value", autocomplete: "off" })),
      h("p", null, signsWith(sender.key)),
      failure && h("p.failure", { role: "alert" }, failure),
      h("div.actions", null, send, choose),
    );
    return card("Set a key", null, h("div.prose", null, form));
  };
}
