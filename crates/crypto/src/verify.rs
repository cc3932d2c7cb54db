//! Verification of messages, records and transactions. The protocol core accepts only items that
//! these functions have verified.

use crate::cache::Cache;
use crate::claim::{Claim, Verifier};
use quorate_types::Members;
use std::ops::{Deref, Range};

/// Why a message, record or transaction failed verification.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Malformed {
    /// A signer is not a member of the epoch.
    NotAMember,
    /// The item belongs to a different epoch than the members that it was checked against.
    OtherEpoch,
    /// The item belongs to another ledger.
    OtherLedger,
    /// The item exceeds one of the limits in [`quorate_types::limits`].
    TooLarge,
    /// A digest does not match the data that comes with it.
    DigestMismatch,
    /// A list is unsorted, contains duplicates, or has the wrong number of entries.
    BadList,
    /// The verified item contains a signed statement of the wrong kind, such as a PREPARE where a
    /// COMMIT is required.
    WrongKind,
    /// A signature is invalid.
    BadSignature,
}

impl std::fmt::Display for Malformed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::NotAMember => "the signer is not a member",
            Self::OtherEpoch => "it belongs to another epoch",
            Self::OtherLedger => "it belongs to another ledger",
            Self::TooLarge => "it exceeds a limit",
            Self::DigestMismatch => "a digest does not match",
            Self::BadList => "a list is unsorted, has duplicates, or has the wrong length",
            Self::WrongKind => "a statement has the wrong kind",
            Self::BadSignature => "a signature is invalid",
        })
    }
}

impl std::error::Error for Malformed {}

/// An item that is signed by members or clients.
pub trait Attested: Sized {
    /// The type that `check` returns after it has confirmed the item's digests (M3).
    type Checked;

    /// Recomputes the digests and checks everything except the signatures. Adds the signatures to
    /// `claims` for the caller to verify.
    ///
    /// # Errors
    /// If the item is invalid for a reason other than a bad signature.
    fn check(self, members: &Members, claims: &mut Vec<Claim>) -> Result<Self::Checked, Malformed>;
}

/// An item whose signatures are all valid. Other crates cannot construct a `Verified` themselves.
/// They get one only from [`verify_all`], [`verify_both`] or [`verify_one`], or by calling a method
/// on another `Verified`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Verified<T> {
    item: T,
}

impl<T> Verified<T> {
    /// Marks `item` as verified. The caller must have built it from parts of a verified item.
    pub(crate) fn derived(item: T) -> Self {
        Self { item }
    }

    /// The item itself.
    pub fn into_inner(self) -> T {
        self.item
    }
}

impl<T> Deref for Verified<T> {
    type Target = T;
    fn deref(&self) -> &T {
        &self.item
    }
}

/// Verifies all `items` with one call of the verifier. The items must belong to the same epoch as
/// `members`. Signatures found in `cache` are not verified again (M3). Returns one result for each
/// item, in order.
pub fn verify_all<T: Attested>(
    members: &Members,
    verifier: &dyn Verifier,
    cache: &Cache,
    items: Vec<T>,
) -> Results<T> {
    let mut claims = Vec::new();
    let checked = check_all(members, items, &mut claims);
    with_verdicts(checked, &cache.verify(verifier, claims))
}

/// The results of [`verify_both`] for one of the two lists.
pub type Results<T> = Vec<Result<Verified<<T as Attested>::Checked>, Malformed>>;

/// Does the same as [`verify_all`] for two lists of different types, with only one call of the
/// verifier. Verifying more signatures per call lowers the cost per signature.
pub fn verify_both<A: Attested, B: Attested>(
    members: &Members,
    verifier: &dyn Verifier,
    cache: &Cache,
    (first, second): (Vec<A>, Vec<B>),
) -> (Results<A>, Results<B>) {
    let mut claims = Vec::new();
    let first = check_all(members, first, &mut claims);
    let second = check_all(members, second, &mut claims);
    let verdicts = cache.verify(verifier, claims);
    (with_verdicts(first, &verdicts), with_verdicts(second, &verdicts))
}

/// Does the same as [`verify_all`] for one item.
///
/// # Errors
/// If `item` is invalid.
pub fn verify_one<T: Attested>(
    members: &Members,
    verifier: &dyn Verifier,
    cache: &Cache,
    item: T,
) -> Result<Verified<T::Checked>, Malformed> {
    verify_all(members, verifier, cache, vec![item]).pop().expect("there must be one result for the item")
}

/// The result of checking one item, before its signatures are verified. The signatures of all items
/// are collected in one list of claims. `Ok` holds the item and the positions of its signatures in
/// that list.
type CheckedWithClaims<T> = Result<(T, Range<usize>), Malformed>;

fn check_all<T: Attested>(
    members: &Members,
    items: Vec<T>,
    claims: &mut Vec<Claim>,
) -> Vec<CheckedWithClaims<T::Checked>> {
    let check = |item: T| {
        let start = claims.len();
        let result = item.check(members, claims);
        if result.is_err() {
            claims.truncate(start);
        }
        result.map(|checked| (checked, start..claims.len()))
    };
    items.into_iter().map(check).collect()
}

fn with_verdicts<T>(
    items: Vec<CheckedWithClaims<T>>,
    verdicts: &[bool],
) -> Vec<Result<Verified<T>, Malformed>> {
    let verified = |result: CheckedWithClaims<T>| {
        let (item, range) = result?;
        if verdicts[range].iter().all(|valid| *valid) {
            Ok(Verified { item })
        } else {
            Err(Malformed::BadSignature)
        }
    };
    items.into_iter().map(verified).collect()
}
