//! Values and topic entries that only named readers can open, and no replica.
//!
//! A [`Draft`] seals a value for some [`Reader`]s, and an [`Opener`] opens it with a [`ReaderKey`].
//! "Sealed values" in `docs/reference/formats.md` defines the bytes. Nobody outside the project has audited
//! this composition.

#![warn(missing_docs)]

mod boxes;
mod draft;
mod keys;
mod opener;

pub use boxes::{may_be_box, padded_size};
pub use draft::{Draft, Sealed};
pub use keys::{Reader, ReaderFileError, ReaderKey};
pub use opener::{Opened, Opener};
pub use quorate_proof::sealed::{
    Disclosure, DisclosureError, MAX_READERS, MAX_VALUE_BYTES, Name, Publication, SealError,
    VerifiedDisclosure, is_sealed,
};

#[cfg(test)]
mod tests;
