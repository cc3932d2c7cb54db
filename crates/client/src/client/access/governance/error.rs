//! Why a change of the members or the rules was not made.

use super::{Hindrance, LastCopy, Roll, RulesReport};
use crate::raises::RaiseRefusal;
use crate::{ClientError, GatewayError, NotCommitted};
use quorate_types::{ErrorCode, LedgerTime, PublicKey, TransactionId};

/// Why a change of the members or the rules was not made.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "each variant describes its fields")]
pub enum ChangeError {
    /// The ledger cannot be read, or the client cannot sign.
    #[error("{0}")]
    Client(#[from] ClientError),
    /// The transaction of a raise did not commit, or its outcome is not known yet.
    #[error("{0}")]
    NotCommitted(#[from] NotCommitted),
    /// The empty transaction of [`crate::Access::current`] did not commit.
    #[error("an empty transaction to find the newest block did not commit: {0}")]
    NotCurrent(NotCommitted),
    /// No change of members with this id waits for approvals.
    #[error("no change of members with the id {0} is pending")]
    NoSuchProposal(TransactionId),
    /// The change swaps the seats of a pair, which needs further checks.
    #[error("only quorate member promote checks that a pair is ready to swap its seats")]
    Promotion,
    /// The new node would have no member from which to fetch the state.
    #[error("the only member cannot be replaced in one step")]
    OnlyMember,
    /// Too few members would vote after the change.
    #[error("the members that vote now would be no quorum, so the ledger would stop")]
    NoQuorum(Roll),
    /// The member that would leave may have the only copy of history that a remaining member wants.
    #[error("{} may have the last copy of {}", .0.leaver, .0.subject())]
    LastCopy(LastCopy),
    /// The members have changed since the proposal, which names `faults`. They would tolerate `possible`.
    #[error("it was made for other members, and would leave f at {faults} where {possible} is possible")]
    Outgrown { faults: u16, possible: u16 },
    /// No gateway runs on the data directory.
    #[error("the node that uses this directory does not answer")]
    NodeAway,
    /// The node is too far behind to be admitted.
    #[error("the node has executed block {height}, but the other nodes are at block {known}")]
    NodeBehind { height: u64, known: u64 },
    /// The node at `url` gives no READY. `joiner` is its name, if the address came from the change.
    #[error("the node at {url} does not confirm that it follows the ledger: {why}")]
    NoReady { joiner: Option<String>, url: String, why: Box<GatewayError> },
    /// The given READY is not that of the joiner with this name.
    #[error("the READY is not for the keys and the data directory of {0:?} on this ledger")]
    OtherReady(String),
    /// The application has no rules of its own. `known` is one that has.
    #[error("the ledger has no application {application:?} with rules of its own")]
    NoSuchRules { application: String, known: Option<String> },
    /// Some members do not know `version`.
    #[error("some members lack version {version} of the rules: upgrade their program")]
    ProgramTooOld { application: String, version: u32, report: RulesReport },
    /// The approvals would be valid for too long.
    #[error("an approval is valid for a day at most")]
    ValidTooLong,
    /// The key is no operator's or, on a ledger without operators, no member's.
    #[error("this key cannot approve a raise of the rules")]
    NotAnApprover { key: PublicKey, has_operators: bool },
    /// Only the keys called `by` have approved the step.
    #[error("the raise to version {version} has {have} of {needed} approvals")]
    TooFewApprovals { version: u32, have: usize, needed: usize, by: Vec<String>, has_operators: bool },
    /// The approvals were valid until this time.
    #[error("the approvals have expired")]
    Expired(LedgerTime),
    /// The steps leave a version out.
    #[error("the approvals do not cover the version after {active}")]
    SkipsVersion { application: String, active: u32 },
    /// Somebody else has taken the step.
    #[error("another raise came first")]
    Overtaken,
    /// The ledger refused the raise `id`, because the members are about to change.
    #[error("the epoch ends after block {after}, and the next members must agree too")]
    EpochEnds { id: TransactionId, after: u64 },
    /// The ledger refused this raise for another reason.
    #[error("the deadline passed, or the members or operators changed, while the raise was under way")]
    RaiseRefused(TransactionId),
    /// These members do not answer. `errors` has the addresses that fail, each with the cause.
    #[error("a raise needs every member, but {members:?} do not answer")]
    MembersAway { members: Vec<String>, errors: Vec<(String, GatewayError)> },
    /// These members have not declared that they know the version. Each comes with its own words.
    #[error("a raise needs every member, but some refuse: {members:?}")]
    NotDeclared { cause: Hindrance, members: Vec<(String, String)> },
    /// Some steps were taken before `cause` stopped the raise.
    #[error("{cause}; version {reached} is reached")]
    Partly { reached: u32, cause: Box<ChangeError> },
    /// No member would hold this proposal.
    #[error("the members do not take the proposal: {0}")]
    BadProposal(RaiseRefusal),
    /// No member took the proposal, for these reasons.
    #[error("the members do not take the proposal: {0}")]
    NotHeld(String),
    /// The proposer has withdrawn the raise.
    #[error("the proposal {0} was withdrawn")]
    Withdrawn(TransactionId),
    /// Only this key can withdraw the proposal.
    #[error("only the proposer can withdraw a proposal")]
    NotTheProposer(PublicKey),
}

impl ChangeError {
    /// The error code that explains this error.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Client(error) => error.code(),
            Self::NotCommitted(error) | Self::NotCurrent(error) => error.code(),
            Self::Partly { cause, .. } => cause.code(),
            Self::OnlyMember
            | Self::NoQuorum(_)
            | Self::LastCopy(_)
            | Self::NodeAway
            | Self::NodeBehind { .. }
            | Self::NoReady { .. } => ErrorCode::NotReady,
            Self::Promotion | Self::OtherReady(_) | Self::NoSuchRules { .. } | Self::ValidTooLong => {
                ErrorCode::BadInput
            }
            Self::NoSuchProposal(_)
            | Self::Outgrown { .. }
            | Self::Withdrawn(_)
            | Self::NotTheProposer(_) => ErrorCode::ChangeRefused,
            _ => ErrorCode::RulesNotRaised,
        }
    }
}
