//! What the tests share: testnets, simulated machines and disks, load, and checks of ledgers.

pub mod console;
pub mod disk_shim;
pub mod harness;
#[cfg(feature = "ledgers")]
pub mod ledgers;
#[cfg(feature = "ledgers")]
pub mod load;
pub mod machines;
pub mod needs;
pub mod pages;
pub mod pair;
pub mod postgres;
pub mod process;
pub mod prometheus;
pub mod readme;
#[cfg(feature = "ledgers")]
pub mod register;
#[cfg(feature = "ledgers")]
pub mod relay;
pub mod scrape;
pub mod shown;
pub mod sizes;
mod subnet;
pub mod timing;
pub mod views;
pub mod writes;
