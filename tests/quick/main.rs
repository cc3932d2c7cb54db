//! The few tests of real processes that `cargo test` runs. The others are in `tests/cluster`.

mod kills;
mod lifecycle;
mod readme;

#[path = "../cluster/support"]
#[allow(dead_code, reason = "`tests/cluster` uses the other items")]
mod support {
    pub(crate) mod console;
    pub(crate) mod harness;
    pub(crate) mod pages;
    pub(crate) mod readme;
    pub(crate) mod turns;
    pub(crate) mod writes;
}
