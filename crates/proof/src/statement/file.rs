//! The JSON file of a statement.

use super::{Answer, SignedPage, Statement};
use crate::page::{Anchor, Page, Question};
use crate::portable::{HandoverFile, SignatureFile, from_text, hex_bytes, malformed, parse, to_text};
use crate::receipt::ReceiptError;
use quorate_types::{Epoch, LedgerTime, Seq};
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
struct File {
    schema: String,
    ledger: String,
    past_value: bool,
    answers: Vec<AnswerFile>,
    handovers: Vec<HandoverFile>,
}

#[derive(Serialize, Deserialize)]
struct AnswerFile {
    question: String,
    height: u64,
    time_ms: u64,
    header_hash: String,
    pages: Vec<PageFile>,
}

#[derive(Serialize, Deserialize)]
struct PageFile {
    rows: String,
    next: String,
    epoch: u64,
    signatures: Vec<SignatureFile>,
}

impl AnswerFile {
    fn new(Answer { question, anchor, pages }: &Answer) -> Self {
        let page = |SignedPage { page, epoch, votes }: &SignedPage| PageFile {
            rows: hex::encode(&page.rows),
            next: hex::encode(&page.next),
            epoch: epoch.get(),
            signatures: votes.iter().map(SignatureFile::new).collect(),
        };
        Self {
            question: hex::encode(question.to_bytes()),
            height: anchor.height.get(),
            time_ms: anchor.time.0,
            header_hash: anchor.header_hash.to_string(),
            pages: pages.iter().map(page).collect(),
        }
    }

    fn read(&self) -> Result<Answer, ReceiptError> {
        let page = |PageFile { rows, next, epoch, signatures }: &PageFile| {
            Ok(SignedPage {
                page: Page { rows: hex_bytes(rows, "rows")?, next: hex_bytes(next, "next")? },
                epoch: Epoch::new(*epoch),
                votes: signatures.iter().map(SignatureFile::read).collect::<Result<_, _>>()?,
            })
        };
        let header_hash = parse(&self.header_hash, "header_hash")?;
        Ok(Answer {
            question: Question::from_bytes(&hex_bytes(&self.question, "question")?)
                .map_err(|_| malformed("question"))?,
            anchor: Anchor { height: Seq::new(self.height), time: LedgerTime(self.time_ms), header_hash },
            pages: self.pages.iter().map(page).collect::<Result<_, ReceiptError>>()?,
        })
    }
}

impl Statement {
    /// Writes the statement as a file that `quorate receipt verify` checks.
    pub fn to_json(&self) -> String {
        to_text(&File {
            schema: Self::SCHEMA.to_owned(),
            ledger: self.ledger.to_string(),
            past_value: self.is_past_value,
            answers: self.answers.iter().map(AnswerFile::new).collect(),
            handovers: self.handovers.iter().map(HandoverFile::new).collect(),
        })
    }

    /// Reads a file. This does not verify the statement; [`Statement::verify`] does.
    ///
    /// # Errors
    /// Fails unless the text has exactly the form that [`Statement::to_json`] writes, apart from white space and the
    /// order of fields.
    pub fn from_json(text: &str) -> Result<Self, ReceiptError> {
        let read = |file: &File| {
            Ok(Self {
                ledger: parse(&file.ledger, "ledger")?,
                is_past_value: file.past_value,
                answers: file.answers.iter().map(AnswerFile::read).collect::<Result<_, _>>()?,
                handovers: file.handovers.iter().map(HandoverFile::read).collect::<Result<_, _>>()?,
            })
        };
        from_text(text, read, Self::to_json)
    }
}
