//! Runs WebAssembly contracts so that none can stall a replica, and all replicas get the same result.
//!
//! ```text
//! module ──check──▶ Metered ──Contract::new──▶ Contract ──call──▶ Outcome
//!            │                                              │
//!        Rejection                                        State
//! ```
//!
//! - [`check`] decides whether a module is a contract, and splices the charges of [`fuel`] into its
//!   code. The module thus meters itself, and the engine can change without changing a result.
//! - [`Contract`] is the engine's translation. Each call gets a new instance.
//! - [`run_call`] runs a call, and then the messages that contracts send each other, one instance at a time.
//! - An import only suspends the call. A loop outside the engine serves it from the [`State`], so a
//!   state may unwind when its disk fails, which would abort the process inside the engine.
//!
//! Whatever a contract does is an [`Outcome`]. An [`EngineFailure`] is never one: another replica may
//! not have it, so the caller must not record a result.

mod check;
pub mod fuel;
mod imports;
pub mod limits;
mod map_state;
mod messages;
mod meter;
mod outcome;
mod rejection;
mod run;
mod state;

pub use check::{Metered, check};
pub use map_state::MapState;
pub use messages::{Contracts, Found, run_call};
pub use outcome::{Ending, EngineFailure, Fault, Outcome};
pub use rejection::Rejection;
pub use run::{Call, Contract};
pub use state::{Standing, State};
