//! Saved pages: what members have stated about a list, a query, a history or a past value (X10).
//!
//! Members sign pages with their transport keys. Old copies of those are easier to collect than vote keys, so a file
//! needs a whole quorum on each page.

mod file;
mod stated;

pub use stated::{Stated, StatedRow};

use crate::page::{Anchor, Page, Question};
use crate::receipt::{ReceiptError, check_ledger, following};
use crate::trust::TrustRoot;
use quorate_types::{Epoch, Handover, LedgerId, ReplicaId, Signature};
use std::collections::BTreeSet;

/// Answers that members have signed. Anyone who has the genesis can verify them. They have no Merkle proof.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Statement {
    /// The ledger.
    pub ledger: LedgerId,
    /// Whether the answers together give the value of one key at a past block. Otherwise there is one answer.
    pub is_past_value: bool,
    /// The answers.
    pub answers: Vec<Answer>,
    /// The handovers from the first epoch to that of the signers (G4).
    pub handovers: Vec<Handover>,
}

/// All pages that answer one question.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    /// The question for the first page.
    pub question: Question,
    /// The block of all pages.
    pub anchor: Anchor,
    /// The pages in order.
    pub pages: Vec<SignedPage>,
}

/// A page with its signatures.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignedPage {
    /// The page.
    pub page: Page,
    /// The epoch of the signers.
    pub epoch: Epoch,
    /// The signatures, in ascending order of the members.
    pub votes: Vec<(ReplicaId, Signature)>,
}

/// Why a statement does not verify.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StatementError {
    /// The ledger or a handover is wrong.
    #[error("{0}")]
    Chain(#[from] ReceiptError),
    /// A page lacks the valid signatures of a quorum. Pages count from 1.
    #[error("no quorum of members has signed page {0} as it stands")]
    Unsigned(usize),
    /// An answer has too few or too many pages.
    #[error("its pages do not end where the answer ends")]
    Incomplete,
    /// The answers are signed, but are not of the file's kind.
    #[error("its answers do not show what it claims")]
    Inconclusive,
}

/// A [`Statement`] that has verified.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct VerifiedStatement {
    /// What the members have stated.
    pub stated: Stated,
    /// The names of all members that have signed a page.
    pub signed_by: Vec<String>,
    /// How many had to sign each page.
    pub needed: usize,
}

impl Statement {
    /// The value of the file's `schema` field.
    pub const SCHEMA: &'static str = "quorate.statement.v1";
    /// How many bytes of rows a client saves in one file.
    pub const MAX_ROW_BYTES: usize = 32 << 20;

    /// Verifies the statement against the genesis.
    ///
    /// # Errors
    /// Returns the error from the first check that fails.
    pub fn verify(&self, trust: &TrustRoot) -> Result<VerifiedStatement, StatementError> {
        check_ledger(trust, &self.ledger)?;
        let followed = following(trust, &self.handovers)?;
        let trust = followed.as_ref().unwrap_or(trust);
        let (mut names, mut needed, mut number) = (BTreeSet::new(), 0, 0);
        for Answer { question, anchor, pages } in &self.answers {
            let mut open = Some(question.clone());
            for SignedPage { page, epoch, votes } in pages {
                let question = open.ok_or(StatementError::Incomplete)?;
                number += 1;
                // Former members cannot speak of later blocks.
                let has_ended =
                    trust.members_of(epoch.next()).is_some_and(|next| next.after() < anchor.height);
                let members = trust.members_of(*epoch).filter(|_| !has_ended);
                let members = members.ok_or(StatementError::Unsigned(number))?;
                needed = members.quorums().strong();
                if !page.is_signed((self.ledger, members), (anchor, &question.to_bytes()), (votes, needed)) {
                    return Err(StatementError::Unsigned(number));
                }
                names.extend(votes.iter().filter_map(|(member, _)| Some(members.get(*member)?.name.clone())));
                open = question.after(page);
            }
            if open.is_some() {
                return Err(StatementError::Incomplete);
            }
        }
        Ok(VerifiedStatement { stated: self.stated()?, signed_by: names.into_iter().collect(), needed })
    }
}

#[cfg(test)]
mod tests;
