//! The threads that process messages and transactions, and the queues between them.
//!
//! ```text
//! peers ── inbound ─┐                       ┌─ log ──┬─ peers (dispatch)
//!                   ├─ fair_queue ─ verify ─ core ───┼─ execution ─ checkpoints
//! clients ── api ───┘                                └─ state_server
//! ```
//!
//! The core thread owns the protocol. The protocol answers each input with a *turn*: records for
//! the log, and effects, such as messages to send. The core thread gives each turn to the log
//! thread, which makes the records durable and only then performs the effects. In two cases,
//! effects bypass the log thread. First, if a turn has no records and no earlier turn waits for the
//! log, the core thread performs the effects itself. Second, the core thread sends PRE-PREPAREs and
//! PREPAREs at once if their slots are *reserved*. A replica reserves slots in advance, by syncing
//! a log record that lists the slots in which it may send these votes (D7).

mod block_holds;
pub(crate) mod catch_up;
pub(crate) mod changes;
pub(crate) mod channel;
pub(crate) mod checkpoints;
pub(crate) mod clock_guard;
pub(crate) mod core_thread;
mod damage;
pub(crate) mod disk_space;
pub(crate) mod dispatch;
pub(crate) mod execution;
pub(crate) mod fair_queue;
pub(crate) mod history;
pub(crate) mod inbound;
pub(crate) mod inherited;
pub(crate) mod inputs;
pub(crate) mod log_thread;
pub(crate) mod marks;
pub(crate) mod pages;
pub(crate) mod pair;
pub(crate) mod peer_faults;
pub(crate) mod quota;
pub(crate) mod reports;
pub(crate) mod rules;
pub(crate) mod shared;
pub(crate) mod signer;
pub(crate) mod state_server;
mod upkeep;
pub(crate) mod verify;
pub(crate) mod voters;
