//! Example applications for a Quorate ledger: tokens, seat reservations, and a hand of poker.
//! `docs/develop/applications.md` explains how to run them and how to write your own.
//! [`consortium`] has the roles of the example `partners`.

mod partners;
mod poker;
mod seats;
mod tokens;

pub use partners::{NEWS, consortium};
pub use poker::Poker;
pub use seats::Seats;
pub use tokens::{Tokens, balance_key};
