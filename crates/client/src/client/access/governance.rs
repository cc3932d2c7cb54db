//! Changes the members of a ledger, and raises its rules.
//!
//! [`Access::propose_members`], [`Access::approve_members`] and [`Access::raise_rules`] take all steps of a
//! change. The single steps are public too, for programs that talk to people in between.
//!
//! [`Access::propose_members`]: crate::Access::propose_members
//! [`Access::approve_members`]: crate::Access::approve_members
//! [`Access::raise_rules`]: crate::Access::raise_rules

mod climb;
mod epoch;
mod error;
mod last_copy;
mod members;
mod quorum;
mod raises;
mod ready;
mod recent;
mod request;
mod seating;
mod standing;
mod thresholds;
mod versions;

pub use climb::{Hindrance, PATIENT_TRIES, Raised, Step, approve_steps, approving_keys, unapproved};
pub use error::ChangeError;
pub use last_copy::LastCopy;
pub use quorate_types::{Change, Joiner, Member, Pending, Ready, Seat, StoreId};
pub use quorum::{Presence, Roll};
pub use raises::{Held, RaiseOutcome, Raises};
pub use ready::{Node, ReadyFrom};
pub use request::{Request, RequestError, joiner};
pub use seating::{Seating, with_addresses};
pub use standing::{Approver, Standing};
pub use versions::{RulesReport, known_by_all, reports, statuses};

use quorate_crypto::{Claim, Ed25519Verifier, Rule, Verifier};
use quorate_types::{PublicKey, Signature};

type Result<T = (), E = ChangeError> = std::result::Result<T, E>;

/// Whether `key` made `signature` over `message`.
fn is_signed(key: PublicKey, message: Vec<u8>, signature: Signature) -> bool {
    Ed25519Verifier.verify(&[Claim::new(key, message, signature, Rule::Strict)]) == [true]
}
