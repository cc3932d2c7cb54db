//! The options with which commands seal and open values.

mod failures;
mod open;
mod seal;

pub(crate) use failures::does_not_open;
pub(crate) use open::{Item, Open, Opening, SEALED, SealedOn, UNOPENED};
pub(crate) use seal::{Seal, look_up};
