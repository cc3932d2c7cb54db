// The checks that a proof has passed in this browser, one below the other.

import { utf8 } from "../sdk/index.js";
import { wholeValue } from "../ui/data.js";
import { h } from "../ui/dom.js";
import { button, card, icon, verified } from "../ui/parts.js";
import { count, moment, number, shortHash } from "../ui/words.js";
import { merkleTree } from "./tree.js";

/** @typedef {Exclude<import("../sdk/index.js").VerifiedProof, { kind: "statement" }>} Proof */
/** @typedef {import("../ui/dom.js").Child} Child */
/** @typedef {{ title: string, text: string, hash?: [string, Uint8Array], figure?: Child }} Told */

/** More members than this get small tiles. */
const MAX_TILES = 8;

/** A tile for each member, green if its signature is valid. @param {{ names: readonly string[], signers: readonly number[], isPair?: boolean }} signed */
export function signerTiles({ names, signers, isPair }) {
  const isFew = names.length <= MAX_TILES;
  const tiles = names.map((name, member) => {
    const hasSigned = signers.includes(member);
    const says = hasSigned ? "Valid signature" : isPair ? "Standby, never signs" : "Not needed";
    return h(
      "li",
      { class: !hasSigned && "absent", title: `${name}: ${says}` },
      h("b", null, name),
      hasSigned && icon("check"),
      isFew && h("span", null, says),
    );
  });
  return h("ul.signers", { class: !isFew && "many" }, tiles);
}

/** @param {Proof} proof */
export const signedBy = ({ members, signers, quorum }) => ({
  names: members.map(({ name }) => name),
  signers,
  isPair: members.length === 2 && quorum === 1,
});

/** The subject of "signed". @param {{ names: readonly string[], signers: readonly number[], isPair: boolean }} signed */
export const whoSigned = ({ names, signers, isPair }) =>
  isPair ? `The primary, ${names[0]},` : `${signers.length} of ${count(names.length, "member")}`;

/** @param {Proof} proof @param {number} quorum */
function whyEnough(proof, quorum) {
  const { members } = proof;
  if (signedBy(proof).isPair) return `In a pair, only the primary signs. You must trust ${members[0].name}.`;
  const shared = 2 * quorum - members.length;
  if (members.length === 1) return "The ledger has one member, whom you must trust.";
  return `A quorum is ${quorum} of ${members.length}. Any two quorums share ${count(shared, "member")}, and an honest one never signs a rival block.`;
}

/** @param {import("../sdk/index.js").Step} step @param {Proof} proof @returns {Told} */
function told(step, proof) {
  switch (step.name) {
    case "sender":
      return {
        title: "The sender signed it",
        text: "The signature covers all operations and the id of this ledger.",
        hash: "txid" in proof ? ["transaction", proof.txid] : undefined,
      };
    case "inclusion": {
      const text =
        step.count === 1
          ? "It is the block’s only transaction, so its own hash gives"
          : `Hashed with ${count(step.levels.length, "sibling")} from the receipt, it gives`;
      return {
        title: "The block contains it",
        text: `${text} the root in the block’s header.`,
        hash: ["transactions root", step.root],
        figure: step.count > 1 && merkleTree(step),
      };
    }
    case "result":
      return {
        title: `Its result is “${proof.kind === "receipt" ? proof.result.kind : ""}”`,
        text: "The result has the same place in a second tree, whose root is also in the header.",
        hash: ["results root", step.root],
      };
    case "state":
      return {
        title: "The state after the block has it",
        text: `A path of ${count(step.depth, "hash", "hashes")} leads to the root in the header of block ${number(proof.header.height)}. Such a path also proves that something is absent.`,
        hash: ["state root", step.root],
      };
    case "expiry":
      return {
        title: "It can no longer execute",
        text: `It was valid until ${moment(step.validUntilMs)}. The block is later, and the transaction’s number is still unused.`,
      };
    case "links":
      return {
        title: "A later header builds on it",
        text: `A chain of ${count(step.count, "header")} leads to block ${number(step.height)}. Each has the hash of the one before.`,
      };
    case "certificate":
      return {
        title: `${signedBy(proof).isPair ? "The primary" : "A quorum"} signed the header`,
        text: whyEnough(proof, step.quorum),
        hash: ["header hash", step.headerHash],
        figure: signerTiles(signedBy(proof)),
      };
    case "members": {
      const text = step.handovers
        ? `The members have changed ${step.handovers === 1 ? "once" : `${step.handovers} times`} since the pinned genesis. Each time, a quorum signed for its successors.`
        : "Their keys are in the pinned genesis. The members had not changed by this block.";
      return { title: "The signers are members of this ledger", text, hash: ["ledger id", step.ledger] };
    }
  }
}

/** @param {Told} step */
function drawStep({ title, text, hash, figure }) {
  const beside = hash && h("small", null, `${hash[0]} `, h("code", null, shortHash(hash[1])));
  return h("li", null, h("span.check", null, icon("check")), h("h3", null, title, beside), h("p", null, text), figure);
}

/** Returns a view that remembers whether it shows the proof file's `text`. */
export function proofCard() {
  /** @type {Uint8Array | null} */
  let bytes = null;
  /** @param {Proof} proof @param {() => string} text */
  return (proof, text) =>
    card(
      "The proof",
      [
        verified(`${proof.steps.length} checks passed`),
        h(
          "div.end",
          null,
          button(bytes ? "Hide bytes" : "Show bytes", () => (bytes = bytes ? null : utf8(text().trimEnd()))),
        ),
      ],
      bytes && h("div.bytes", null, wholeValue(bytes)),
      h(
        "ol.proof",
        null,
        proof.steps.map((step) => drawStep(told(step, proof))),
      ),
    );
}
