//! The options with which commands seal and open values.

mod failures;
mod open;
mod seal;
mod watch;

pub(crate) use failures::does_not_open;
pub(crate) use open::{Item, Open, Opening, SealedBy, SealedOn, Sealing, reader_key};
pub(crate) use seal::{Seal, look_up};
pub(crate) use watch::{Checks, WatchOpen};
