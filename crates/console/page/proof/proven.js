// The page of a verified proof of any kind: what it says, what it does not say, and its steps.

import { contractRefusal, describeFailure, hex } from "../sdk/index.js";
import { name, wholeValue } from "../ui/data.js";
import { h } from "../ui/dom.js";
import { card, cardHeader, heading, link, linkButton, seal, verified } from "../ui/parts.js";
import { to } from "../ui/routes.js";
import { wholeStoredValue } from "../ui/sealed.js";
import { count, moment, number, ordinal, sentence, shortKey } from "../ui/words.js";
import { authorView } from "./author.js";
import { disclosedStatement } from "./disclosed.js";
import { deedsOf } from "./operations.js";
import { leaseFields, rightsFields, topicFields, valueFields } from "./state.js";
import { senderView } from "./sender.js";
import { proofCard, signedBy, whoSigned } from "./steps.js";
import { transactionCard } from "./transaction.js";

/** @typedef {import("./steps.js").Proof} Proof */
/** @typedef {import("../ui/dom.js").Child} Child */
/** @typedef {ReturnType<typeof senderView>} SenderView */
/** `limit` is what the proof leaves open, and `href` where the user can settle that. @typedef {{ title: Child, card: Child, limit: Child, href?: string }} Statement */

/** @param {Extract<Proof, { kind: "receipt" | "expiry" }>} proof @param {SenderView} sender @param {string} title @param {string | null} [wanted] */
function provenCard(proof, sender, title, wanted) {
  const { height, timeMs, transactionCount } = proof.header;
  const place = proof.kind === "receipt" && [
    transactionCount > 1 ? `${ordinal(proof.index + 1)} of ${number(transactionCount)} in ` : "alone in ",
    link(to.block(height), `block ${number(height)}`),
  ];
  /** @type {[string, Child][]} */
  const facts = [
    ["Sender", sender(proof.transaction.sender)],
    ["Time", proof.kind === "receipt" && moment(timeMs)],
    ["Place", place],
  ];
  return transactionCard(title, proof, facts, wanted);
}

/** @param {Extract<Proof, { kind: "receipt" }>} proof @param {SenderView} sender @param {string | null} wanted @returns {Statement} */
function receipt(proof, sender, wanted) {
  const block = `in block ${number(proof.header.height)}.`;
  const subject = deedsOf(proof, 1).deeds[0];
  const isKv = proof.transaction.app === "kv" && subject?.href;
  if (proof.result.kind !== "committed") {
    const title = [h("em.inline", null, "Failed"), ` ${block}`];
    return {
      title,
      card: provenCard(proof, sender, "What it tried"),
      limit: "This transaction changed nothing, but its sender may have tried again with another.",
    };
  }
  if (contractRefusal(proof.result, proof.transaction.app)) {
    return {
      title: ["The proposal was ", h("em.inline", null, "refused"), ` ${block}`],
      card: provenCard(proof, sender, "What it did", wanted),
      limit: "This approval committed, and ended the proposal without a change. Operators may have made another.",
    };
  }
  const limit = [
    "A later transaction may have changed ",
    isKv ? subject.subject : "what this one did",
    ". Only a quorum can prove the present state.",
  ];
  return {
    title: `Committed ${block}`,
    card: provenCard(proof, sender, "What it did", wanted),
    limit,
    href: isKv || undefined,
  };
}

/** @param {Extract<Proof, { kind: "state" }>} proof @param {SenderView} sender @returns {Statement} */
function state(proof, sender) {
  const at = ` after block ${number(proof.header.height)}.`;
  const limit = `It may have changed since ${moment(proof.header.timeMs)}. Only a quorum can prove the present state.`;
  /** @param {Child} title @param {string | undefined} href @param {Child[]} body @returns {Statement} */
  const told = (title, href, ...body) => ({
    title: [title, at],
    card: card(name(proof.key), verified(), body),
    limit,
    href,
  });
  if (proof.space === "topic")
    return told(
      `The topic had ${count(proof.topic.length, "entry", "entries")}`,
      to.topic(proof.key),
      topicFields(proof.topic),
    );
  if (proof.space === "lease")
    return told(
      `The lease was ${proof.lease ? "held" : "free"}`,
      to.lease(proof.key),
      proof.lease && leaseFields(proof.lease, sender),
    );
  const title = proof.value ? "The key had this value" : "The key had no value";
  const whole = proof.space === "key" ? wholeStoredValue : wholeValue;
  const box = proof.value && h("div.prose", null, whole(proof.value));
  return proof.space === "key"
    ? told(title, to.key(proof.key), box, proof.value && valueFields(proof))
    : told(title, undefined, box);
}

/** @param {Proof} proof @param {SenderView} sender @param {string | null} wanted @returns {Statement} */
function statementOf(proof, sender, wanted) {
  if (proof.kind === "receipt") return receipt(proof, sender, wanted);
  if (proof.kind === "state") return state(proof, sender);
  if (proof.kind === "expiry") {
    return {
      title: "Expired, and never executed.",
      card: provenCard(proof, sender, "What it would have done"),
      limit: "Its sender may have done the same with another transaction.",
    };
  }
  return {
    title: `The key ${proof.rights.maySend ? "could" : "could not"} write after block ${number(proof.header.height)}.`,
    card: card(h("code", null, shortKey(proof.key)), verified(), rightsFields(proof.rights)),
    limit: `Operators may have changed its rights since ${moment(proof.header.timeMs)}.`,
    href: to.client(proof.key),
  };
}

/** @param {string} title @param {Child[]} body */
export const aside = (title, ...body) =>
  h("section.card.aside", null, cardHeader(title, null), h("div.prose", null, body));

/** @param {string} args The file, and any options of the command. */
export const offlineCard = (args) =>
  aside(
    "Check it without this page",
    h("p", null, "Anyone with the proof file and the genesis can repeat these checks offline."),
    h("code.command", null, `quorate receipt verify ${args}`),
  );

/** Returns the view of a proof, whose file has `text`. @param {import("../sdk/index.js").Ledger} ledger @param {AbortSignal} signal @param {string | null} wanted The anchor of operations to show. */
export function provenView(ledger, signal, wanted = null) {
  const [sender, author, steps] = [senderView(ledger, signal), authorView(ledger, signal), proofCard()];
  /**
   * @param {Proof} proof For a disclosure, its receipt.
   * @param {{ text: () => string, fileName: string, actions: Child, disclosed?: import("../sdk/index.js").VerifiedDisclosure }} file
   */
  return (proof, { text, fileName, actions, disclosed }) => {
    const said = disclosed
      ? disclosedStatement(disclosed, sender, author, provenCard(disclosed.receipt, sender, "Its transaction"))
      : statementOf(proof, sender, wanted);
    const sealedOn = hex(disclosed?.sealedOn ?? proof.header.ledger);
    const options = sealedOn === hex(proof.header.ledger) ? "" : ` --sealed-on ${sealedOn}`;
    const failure =
      proof.kind === "receipt" &&
      (describeFailure(proof.result, proof.transaction.app, proof.transaction.payload) ??
        contractRefusal(proof.result, proof.transaction.app));
    const signed = [
      failure && `${sentence(failure)} `,
      h("b", null, `${whoSigned(signedBy(proof))} signed`),
      ` this result. This browser checked ${proof.signers.length === 1 ? "its signature" : "their signatures"} against the pinned genesis.`,
    ];
    const cards = [
      said.card,
      aside(
        "What this does not prove",
        h("p", null, said.limit),
        said.href && linkButton(said.href, "Read the current state"),
      ),
      offlineCard(`${fileName}${options}`),
    ];
    return [
      heading(said.title, signed, { before: seal(signedBy(proof), "large"), after: h("div.end", null, actions) }),
      h("div.columns.side-first.loose", null, h("div.stack", null, cards), steps(proof, text)),
    ];
  };
}
