//! Two members of which only one signs (section P). The primary is the only quorum. The standby
//! keeps a copy, and says with STORED how far that copy reaches.
//!
//! Agreement needs no code of its own: with a quorum of one, a slot commits as it is proposed. What
//! a pair adds is when the primary may sign a header ([`primary`]), how it finds out that its disk
//! is outdated ([`outdated`]), and what the standby reports ([`standby`]).

mod outdated;
mod primary;
mod standby;

use crate::diagnostics::status::PairStanding;
use crate::outbox::Outbox;
use crate::replica::Replica;
use quorate_crypto::Signer;
use quorate_types::{Members, Monotonic, Now, ReplicaId};
use std::time::Duration;

pub(crate) use primary::Primary;
pub(crate) use standby::Standby;

/// A replica's part in a pair. It lasts for the whole epoch (P2).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Role {
    /// The members are no pair.
    Ordinary,
    Primary(Box<Primary>),
    Standby(Standby),
}

impl Role {
    pub(crate) fn of(members: &Members, me: ReplicaId) -> Self {
        match members.standby() {
            None => Self::Ordinary,
            Some(standby) if standby == me => Self::Standby(Standby::default()),
            Some(_) => Self::Primary(Box::default()),
        }
    }

    pub(crate) fn is_pair(&self) -> bool {
        !matches!(self, Self::Ordinary)
    }

    pub(crate) fn is_standby(&self) -> bool {
        matches!(self, Self::Standby(_))
    }

    pub(crate) fn primary(&self) -> Option<&Primary> {
        match self {
            Self::Primary(primary) => Some(primary),
            _ => None,
        }
    }

    fn primary_mut(&mut self) -> Option<&mut Primary> {
        match self {
            Self::Primary(primary) => Some(primary),
            _ => None,
        }
    }

    /// P3, P5: whether the role lets the replica sign statements.
    pub(crate) fn signs(&self) -> bool {
        match self {
            Self::Ordinary => true,
            Self::Primary(primary) => !primary.is_superseded,
            Self::Standby(_) => false,
        }
    }
}

impl<S: Signer> Replica<S> {
    /// Takes the steps of a pair that an input or the passing of time has made possible.
    pub(crate) fn settle_pair(&mut self, now: Now, out: &mut Outbox) {
        match self.role {
            Role::Ordinary => {}
            Role::Primary(_) => self.settle_primary(now, out),
            Role::Standby(_) => self.settle_standby(now),
        }
    }

    pub(crate) fn pair_standing(&self) -> Option<PairStanding> {
        match &self.role {
            Role::Ordinary => None,
            Role::Primary(primary) => Some(self.primary_standing(primary)),
            Role::Standby(standby) => Some(self.standby_standing(standby)),
        }
    }

    /// When a partner that was last heard at `heard` counts as away. An idle partner speaks only
    /// with each STATUS, and one of these may be lost.
    fn away_at(&self, heard: Monotonic) -> Monotonic {
        let quiet: Duration = self.config.tuning.status_idle * 2;
        heard.plus(quiet + self.view.timeout())
    }
}

#[cfg(test)]
mod tests;
