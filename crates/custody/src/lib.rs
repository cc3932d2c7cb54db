//! Signing keys that may stay outside the process: in an HSM, a key service or an SSH agent.
//!
//! A [`SigningKey`] is a secret in memory, a [`Reference`] to a key of an agent, or any [`ExternalSigner`].
//! Signing with the last two can fail or wait. Their signatures are verified before anybody gets them.

#![warn(missing_docs)]

pub mod agent;
mod error;
mod key;
mod reference;

pub use error::{SignError, SignFault};
pub use key::{ExternalSigner, Signing, SigningKey};
pub use reference::{Reference, ReferenceError};
