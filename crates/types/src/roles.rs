//! Applications, roles and budgets (`docs/internals/protocol.md`, A10 to A17). A ledger knows them from
//! version 4 of its rules on.
//!
//! A [`Grant`] is the right to read or write a range of one application's state keys. A [`Role`] has
//! grants and a [`Budget`]. Operators change both with [`LedgerChange`]s. People see grants as
//! [`Permission`]s.

mod budget;
mod change;
mod grant;
mod leaves;
mod permission;

pub use budget::{Allowance, Budget, DAY_MS, Usage};
pub use change::{LedgerChange, PendingChanges, RoleRefusal};
pub use grant::{Grant, KeyRange, Rights};
pub use leaves::{BUILT_IN, Role, RoleKey, RoleNames, RoleRecord};
pub use permission::{Need, Permission, Verb};

/// The role that every key has. Until operators change it, it may do everything without a limit.
pub const DEFAULT: &str = "default";

/// The output of a transaction whose sender may not call the application (A13). `kv` has the empty
/// list as its output instead, and the result names the operation.
pub const NO_CALL_OUTPUT: &[u8] = b"the sender's roles lack the right to call this application";

/// The output of a transaction whose sender has exhausted its budget (A15). `kv` has the empty list
/// as its output instead.
pub const OVER_BUDGET_OUTPUT: &[u8] = b"the sender has exhausted its budget";

#[cfg(test)]
mod tests;
