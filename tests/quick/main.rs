//! The few tests of real processes that `cargo test` runs. The others are in `tests/cluster`.

mod kills;
mod lifecycle;
