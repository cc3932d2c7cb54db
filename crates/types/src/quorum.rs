//! Computes quorum sizes (section Q of the protocol). No other file may compute them (Q7).

use std::fmt;

/// The quorum sizes for a cluster of `n` members, of which `f` may be Byzantine.
///
/// Castro and Liskov assume `n = 3f + 1` and use quorums of `2f + 1` members. If `n > 3f + 1`,
/// quorums of `2f + 1` are unsafe: with `n = 6` and `f = 1`, two quorums of 3 members may have no
/// member in common. Quorums of `⌊(n + f) / 2⌋ + 1` members are safe for every `n` and `f` (Q2).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Quorums {
    n: u16,
    f: u16,
    strong: u16,
    is_pair: bool,
}

/// Why `n` members cannot form a cluster that tolerates `f` faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QuorumError {
    /// `n` is 0.
    NoMembers,
    /// The cluster has more than [`crate::limits::MAX_MEMBERS`] members.
    TooManyMembers {
        /// The number of members.
        n: u16,
    },
    /// `f` is more than `⌊(n − 1) / 3⌋`.
    TooManyFaults {
        /// The number of members.
        n: u16,
        /// How many faulty members the cluster was asked to tolerate.
        f: u16,
        /// The highest number of faults that `n` members tolerate.
        most: u16,
    },
}

impl fmt::Display for QuorumError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoMembers => write!(out, "a cluster needs at least one member"),
            Self::TooManyMembers { n } => {
                write!(out, "{n} members; at most {} are supported", crate::limits::MAX_MEMBERS)
            }
            Self::TooManyFaults { n, f, most } => {
                write!(out, "{n} members cannot tolerate f={f}; at most f={most} (n must be at least 3f+1)")
            }
        }
    }
}

impl std::error::Error for QuorumError {}

impl Quorums {
    /// Computes the quorum sizes for `n` members and the largest possible `f`, `⌊(n − 1) / 3⌋`
    /// (Q1).
    ///
    /// # Errors
    /// If `n` is 0 or exceeds `MAX_MEMBERS`.
    pub fn new(n: u16) -> Result<Self, QuorumError> {
        Self::declared(n, n.saturating_sub(1) / 3)
    }

    /// Computes the quorum sizes for `n` members that must tolerate `f` faults (Q1).
    ///
    /// # Errors
    /// If `n` is 0 or exceeds `MAX_MEMBERS`, or if `n < 3f + 1`.
    pub fn declared(n: u16, f: u16) -> Result<Self, QuorumError> {
        if n == 0 {
            return Err(QuorumError::NoMembers);
        }
        if n > crate::limits::MAX_MEMBERS {
            return Err(QuorumError::TooManyMembers { n });
        }
        let most = (n - 1) / 3;
        if f > most {
            return Err(QuorumError::TooManyFaults { n, f, most });
        }
        let strong = u16::midpoint(n, f) + 1;
        // Check the two properties of Q4: any two quorums share a correct member, and the correct
        // members alone can form a quorum.
        assert!(2 * strong > n + f, "two quorums of {strong} in n={n}, f={f} may share no correct member");
        assert!(strong <= n - f, "the correct members of n={n}, f={f} cannot form a quorum of {strong}");
        Ok(Self { n, f, strong, is_pair: false })
    }

    /// The quorum sizes of a pair, whose primary is the only quorum (P2). Sizes alone do not say
    /// which of the two members that is: ask [`Members::counts`](crate::Members::counts).
    pub const fn pair() -> Self {
        Self { n: 2, f: 0, strong: 1, is_pair: true }
    }

    /// Whether the members are a primary and a standby (P1).
    pub fn is_pair(&self) -> bool {
        self.is_pair
    }

    /// The number of members.
    pub fn members(&self) -> u16 {
        self.n
    }

    /// How many members may be Byzantine.
    pub fn faults(&self) -> u16 {
        self.f
    }

    /// q: the size of a quorum. A quorum is needed to prepare, to commit and to certify (Q2).
    pub fn strong(&self) -> usize {
        usize::from(self.strong)
    }

    /// The smallest number of members that is sure to include a correct one: w = f + 1 (Q3).
    pub fn weak(&self) -> usize {
        usize::from(self.f) + 1
    }

    /// The size of a blocking set: if this many members do not vote, the remaining members are too
    /// few for a quorum. The size is u = n − q + 1, where q is the size of a quorum (Q3).
    pub fn blocking(&self) -> usize {
        self.crashes() + 1
    }

    /// How many members may be down at the same time without stopping the ledger, whichever they
    /// are. This is 0 in a pair, which needs its primary.
    pub fn crashes(&self) -> usize {
        if self.is_pair { 0 } else { usize::from(self.n - self.strong) }
    }

    /// Whether the cluster tolerates crashes but no Byzantine member (Q6).
    pub fn is_crash_only(&self) -> bool {
        self.f == 0
    }

    /// Describes the quorum sizes in one human-readable sentence.
    pub fn explain(&self) -> String {
        let Self { n, f, strong, is_pair } = self;
        if *is_pair {
            return "a pair, crash-only: the standby may be down; commits need the primary's signature"
                .to_owned();
        }
        if self.is_crash_only() {
            return format!(
                "{n} members, crash-only: no faulty member is tolerated, {} may be down; commits need {strong} signatures",
                self.crashes()
            );
        }
        format!("{n} members -> tolerates f={f} faulty; commits need {strong} signatures")
    }
}

#[cfg(test)]
mod tests;
