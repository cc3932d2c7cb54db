//! Tools for the tests: testnets, simulated machines and disks, load, and checks of ledgers.

pub(crate) mod console;
pub(crate) mod disk_shim;
pub(crate) mod harness;
pub(crate) mod ledgers;
pub(crate) mod load;
pub(crate) mod machines;
pub(crate) mod needs;
pub(crate) mod pages;
pub(crate) mod pair;
pub(crate) mod postgres;
pub(crate) mod process;
pub(crate) mod prometheus;
pub(crate) mod readme;
pub(crate) mod register;
pub(crate) mod relay;
pub(crate) mod scrape;
pub(crate) mod shown;
pub(crate) mod timing;
pub(crate) mod turns;
pub(crate) mod verify_ledgers;
pub(crate) mod writes;
