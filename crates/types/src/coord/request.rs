//! What a bundle can ask for.

use super::{Code, CoordRules, Ending, Entry, LeaseId, Revision};
use crate::roles::KeyRange;

/// One request of a bundle. It takes effect whole or not at all.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Request {
    /// Compares, then changes keys.
    Txn(Txn),
    /// Creates a lease with the next serial.
    Grant(LeaseGrant),
    /// Gives a lease the next serial.
    Renew(LeaseId),
    /// Ends a lease, and deletes or detaches its keys.
    Revoke {
        /// The lease.
        id: LeaseId,
        /// If set, the lease ends only if it still has this serial.
        serial: Option<u64>,
    },
    /// Records that nobody may read revisions before this one.
    Compact(Revision),
    /// Makes a revision without changes.
    Skip,
    /// Stores a piece of a value under its SHA-256, until a lease ends. Makes no revision.
    Stage {
        /// The lease.
        lease: LeaseId,
        /// The piece.
        bytes: Vec<u8>,
    },
    /// Raises the revision to this one, and compacts to it. There must be no key and no lease.
    Advance(Revision),
}

/// The terms of a new lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseGrant {
    /// An unused id other than 0.
    pub id: LeaseId,
    /// How long the lease lasts without a renewal, in seconds. Proxies measure this time.
    pub ttl_s: i64,
    /// The range in which all keys of the lease must lie.
    pub scope: KeyRange,
    /// What the end of the lease does to its keys.
    pub ending: Ending,
    /// Any bytes that the holder wants to keep with the lease.
    pub note: Vec<u8>,
}

/// Runs `success` if all comparisons hold, and `failure` otherwise. All comparisons of a request,
/// nested ones too, see the state before the request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Txn {
    /// The comparisons.
    pub compare: Vec<Compare>,
    /// The operations if all comparisons hold.
    pub success: Vec<Op>,
    /// The operations otherwise.
    pub failure: Vec<Op>,
}

/// Holds if every key in `range` stands in `relation` to `target`. A range without keys compares
/// like one key whose numbers are all 0, and fails every comparison of values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Compare {
    /// The keys.
    pub range: KeyRange,
    /// How the key's field must relate to the target.
    pub relation: Relation,
    /// The field, and what it is compared with.
    pub target: Target,
}

impl Compare {
    /// Whether one key fulfils the comparison. `None` stands for a range without keys.
    pub fn holds(&self, entry: Option<Entry<'_>>) -> bool {
        let order = match (&self.target, entry.unwrap_or_default()) {
            (Target::Value(_), _) if entry.is_none() => return false,
            (Target::Value(value), entry) => entry.value.cmp(value),
            (Target::Version(version), entry) => entry.version.cmp(version),
            (Target::Created(revision), entry) => entry.created.cmp(revision),
            (Target::Modified(revision), entry) => entry.modified.cmp(revision),
            (Target::Lease(id), entry) => entry.lease.cmp(id),
        };
        match self.relation {
            Relation::Equal => order.is_eq(),
            Relation::Greater => order.is_gt(),
            Relation::Less => order.is_lt(),
            Relation::NotEqual => order.is_ne(),
        }
    }
}

/// How a key's field must relate to a [`Target`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Relation {
    /// The field equals the target.
    Equal,
    /// The field is greater.
    Greater,
    /// The field is less.
    Less,
    /// The field differs.
    NotEqual,
}

/// A field of a key, and what it is compared with.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Target {
    /// How often the key was written since its creation.
    Version(i64),
    /// The revision that created the key.
    Created(Revision),
    /// The revision that last wrote the key.
    Modified(Revision),
    /// The value.
    Value(Vec<u8>),
    /// The key's lease.
    Lease(LeaseId),
}

/// An operation of a [`Txn`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Op {
    /// Writes a key.
    Put(Put),
    /// Deletes all keys in a range.
    Delete(KeyRange),
    /// A nested txn.
    Txn(Txn),
    /// Refuses the whole request if this revision is compacted or lies in the future.
    CheckRevision(Revision),
    /// Writes a key whose value was staged in pieces.
    PutStaged(Staged),
}

/// Like a [`Put`], but names the pieces of the value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Staged {
    /// The key.
    pub key: Vec<u8>,
    /// The lease that holds the pieces.
    pub staged_under: LeaseId,
    /// The SHA-256 of each piece, in order.
    pub pieces: Vec<[u8; 32]>,
    /// As [`Put::lease`].
    pub lease: Option<LeaseId>,
}

/// Writes a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Put {
    /// The key.
    pub key: Vec<u8>,
    /// The new value. `None` keeps the value of the key, which must exist.
    pub value: Option<Vec<u8>>,
    /// The new lease, or 0 for none. `None` keeps the lease of the key, which must exist.
    pub lease: Option<LeaseId>,
}

impl From<Op> for Request {
    /// A txn without comparisons.
    fn from(op: Op) -> Self {
        Self::Txn(Txn { success: vec![op], ..Txn::default() })
    }
}

impl Request {
    /// Whether the request needs a bundle that begins with [`super::UPGRADED_BUNDLE`].
    pub fn needs_upgrade(&self) -> bool {
        match self {
            Self::Txn(txn) => txn.names_pieces(),
            Self::Stage { .. } | Self::Advance(_) => true,
            Self::Grant(_) | Self::Renew(_) | Self::Revoke { .. } | Self::Compact(_) | Self::Skip => false,
        }
    }

    /// Checks the limits that do not depend on the state, in all branches.
    ///
    /// # Errors
    /// The code of the first limit that the request breaks.
    pub fn check(&self, rules: &CoordRules) -> Result<(), Code> {
        match self {
            Self::Txn(txn) => txn.check(rules, rules.max_depth),
            Self::Grant(grant) => {
                // The range of one key ends with the key and a zero byte.
                let longest = grant.scope.from.len().max(grant.scope.to.as_ref().map_or(0, Vec::len));
                let fits = longest <= rules.max_key_bytes + 1 && grant.note.len() <= rules.max_note_bytes;
                if grant.id == 0 || grant.scope.is_empty() || !fits {
                    return Err(Code::BadLease);
                }
                if rules.ttl_s.contains(&grant.ttl_s) { Ok(()) } else { Err(Code::BadTtl) }
            }
            Self::Stage { bytes, .. } if bytes.is_empty() || bytes.len() > rules.max_piece_bytes => {
                Err(Code::BadLength)
            }
            Self::Advance(revision) if *revision > rules.max_advance => Err(Code::BadAdvance),
            Self::Renew(_)
            | Self::Revoke { .. }
            | Self::Compact(_)
            | Self::Skip
            | Self::Stage { .. }
            | Self::Advance(_) => Ok(()),
        }
    }
}

impl Txn {
    fn names_pieces(&self) -> bool {
        self.success.iter().chain(&self.failure).any(|op| match op {
            Op::Txn(txn) => txn.names_pieces(),
            op => matches!(op, Op::PutStaged(_)),
        })
    }

    fn check(&self, rules: &CoordRules, levels: usize) -> Result<(), Code> {
        let longest = self.compare.len().max(self.success.len()).max(self.failure.len());
        if levels == 0 || longest > rules.max_list {
            return Err(Code::TooManyOps);
        }
        self.success.iter().chain(&self.failure).try_for_each(|op| match op {
            Op::Put(Put { key, .. }) | Op::PutStaged(Staged { key, .. })
                if key.is_empty() || key.len() > rules.max_key_bytes =>
            {
                Err(Code::BadKey)
            }
            Op::Txn(txn) => txn.check(rules, levels - 1),
            Op::Put(_) | Op::PutStaged(_) | Op::Delete(_) | Op::CheckRevision(_) => Ok(()),
        })
    }
}
