//! What a replica did with an input, and evidence against faulty members.

use quorate_types::{ReplicaId, SignedStatement};

/// What a replica did with an input. A bad input never causes an error. The replica either ignores
/// it, or keeps it as evidence that the sender is faulty.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[must_use]
pub enum Verdict {
    Accepted,
    Ignored(Ignored),
    Misbehaviour(Evidence),
}

/// Why an input changed nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Ignored {
    /// The input belongs to a view that the replica has left, or to a slot that it has finished.
    Stale,
    /// The input belongs to a slot beyond the window, or to a view that the replica has not entered
    /// yet. The replica may have buffered the input.
    TooFarAhead,
    /// The replica has this input already.
    Duplicate,
    /// The rules do not allow this sender to send this message.
    WrongSender,
    /// The message breaks a protocol rule, but this replica cannot use it to prove to other members
    /// that the sender is faulty.
    Invalid,
    /// The time of the proposal is too far ahead of this replica's clock (N2).
    Clock,
    /// The request pool is full, or the sender or the forwarding peer has reached its quota (C2).
    PoolFull,
    /// The replica did not ask for this input, or does not need it.
    Unasked,
    /// The peer is in a later epoch (G2).
    OtherEpoch,
    /// The peer has used up its byte budget for FETCH responses (R1).
    OverBudget,
    /// The replica cannot accept a fetched state, because it has halted or is already installing
    /// one (T3).
    NotVoting,
}

/// Proof that a member is faulty.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Evidence {
    /// Equivocation: one member signed two contradictory statements.
    Equivocation(Box<(SignedStatement, SignedStatement)>),
    /// A signed NEW-VIEW or VIEW-CHANGE whose content breaks the rules.
    InvalidViewStatement(SignedStatement),
}

impl Evidence {
    /// The faulty member.
    pub fn offender(&self) -> ReplicaId {
        match self {
            Self::Equivocation(pair) => pair.0.signer,
            Self::InvalidViewStatement(signed) => signed.signer,
        }
    }
}
