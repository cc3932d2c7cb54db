// Saved pages: what a quorum of members has stated about a list, a query, a history or a past value (X10).

import { ProofError } from "../errors.js";
import { hex } from "../format/bytes.js";
import { printJson } from "../format/json.js";
import { MAX_MEMBERS } from "../format/members.js";
import { decodeQuestion, questionBytes } from "../format/page.js";
import { withJson } from "../json-form.js";
import { handoverFromFile, handoverToFile } from "./chain.js";
import { isSigned, questionAfter } from "./page.js";
import { statedBy } from "./stated.js";

/** @import { Field } from "../format/field.js" */
/** @import { Handover } from "../format/header.js" */
/** @import { Anchor, Page, Question } from "../format/page.js" */
/** @import { Vote } from "../wire/messages.js" */
/** @import { Trust } from "./trust.js" */
/** All pages that answer one question. @typedef {{ question: Question, anchor: Anchor, pages: (Page & { epoch: bigint, votes: Vote[] })[] }} Answer */

/** Answers that members have signed with their transport keys. They have no Merkle proof. */
export class MembersStatement {
  static SCHEMA = "quorate.statement.v1";

  /** @param {{ ledger: Uint8Array, isPastValue: boolean, answers: Answer[], handovers: Handover[] }} parts */
  constructor({ ledger, isPastValue, answers, handovers }) {
    this.ledger = ledger;
    /** Whether the answers together give the value of one key at a past block. Otherwise there is one answer. */
    this.isPastValue = isPastValue;
    this.answers = answers;
    this.handovers = handovers;
  }

  /** @param {Field} json */
  static fromFields(json) {
    const file = json.fields("schema", "ledger", "past_value", "answers", "handovers");
    return new MembersStatement({
      ledger: file.ledger.bytes(32),
      isPastValue: file.past_value.flag(),
      answers: file.answers.list(Infinity).map(answerFromFile),
      handovers: file.handovers.list(Infinity).map(handoverFromFile),
    });
  }

  /** The text of a file that `quorate receipt verify` checks. */
  toFile() {
    const [schema, ledger, answers] = [MembersStatement.SCHEMA, hex(this.ledger), this.answers.map(answerToFile)];
    const handovers = this.handovers.map(handoverToFile);
    return `${printJson({ schema, ledger, past_value: this.isPastValue, answers, handovers })}\n`;
  }

  /**
   * Returns what the members have stated, and in `signedBy` the names of all who have signed a page.
   * @param {Trust} known
   */
  async verify(known) {
    known.checkLedger(this.ledger, "the statement");
    const [trust, signedBy] = [await known.follow(this.handovers), /** @type {Set<string>} */ (new Set())];
    let [quorum, number] = [0, 0];
    for (const { question, anchor, pages } of this.answers) {
      /** @type {Question | null} */
      let open = question;
      for (const page of pages) {
        if (!open) throw incomplete();
        const [set, next] = [trust.membersOf(page.epoch), trust.membersOf(page.epoch + 1n)];
        number++;
        // Former members cannot speak of later blocks.
        const signers = set && !(next && next.after < anchor.height) && { ledger: this.ledger, epoch: page.epoch, set };
        if (!signers || !(await isSigned(signers, anchor, open, page, (quorum = signers.set.quorum)))) {
          throw new ProofError(`no quorum of members has signed page ${number} as it stands`, "statement");
        }
        for (const { member } of page.votes) signedBy.add(signers.set.members[member].name);
        open = questionAfter(open, page);
      }
      if (open) throw incomplete();
    }
    const stated = statedBy(this.answers, this.isPastValue);
    if (!stated) throw new ProofError("its answers do not show what it claims", "statement");
    const kind = /** @type {const} */ ("statement");
    return withJson({
      kind,
      stated,
      height: stated.height,
      timeMs: stated.timeMs,
      quorum,
      signedBy: [...signedBy].sort(),
    });
  }
}

const incomplete = () => new ProofError("its pages do not end where the answer ends", "statement");

/** @param {Field} field @returns {Answer} */
function answerFromFile(field) {
  const file = field.fields("question", "height", "time_ms", "header_hash", "pages");
  const pages = file.pages.list(Infinity).map((page) => {
    const { rows, next, epoch, signatures } = page.fields("rows", "next", "epoch", "signatures");
    const votes = signatures.list(MAX_MEMBERS).map((vote) => {
      const { member, signature } = vote.fields("member", "signature");
      return { member: member.u16(), signature: signature.bytes(64) };
    });
    return { rows: rows.bytes(), next: next.bytes(), epoch: epoch.u64(), votes };
  });
  const anchor = { height: file.height.u64(), blockTimeMs: file.time_ms.u64(), headerHash: file.header_hash.bytes(32) };
  return { question: file.question.as((question) => decodeQuestion(question.bytes())), anchor, pages };
}

/** @param {Answer} answer */
function answerToFile({ question, anchor, pages }) {
  return {
    question: hex(questionBytes(question)),
    height: anchor.height,
    time_ms: anchor.blockTimeMs,
    header_hash: hex(anchor.headerHash),
    pages: pages.map(({ rows, next, epoch, votes }) => {
      const signatures = votes.map(({ member, signature }) => ({ member, signature: hex(signature) }));
      return { rows: hex(rows), next: hex(next), epoch, signatures };
    }),
  };
}
