//! The view change: how the members replace a primary.
//!
//! 1. [`suspicion`] decides when this replica wants another view. [`turnaround`] suspects a primary
//!    that proposes too slowly, and [`service`] a view whose service is bad, whatever the cause.
//!    [`rotation`] ends each view after its [`term`], and skips members without signs of [`presence`].
//! 2. [`view_change`] leaves the view once enough members want to, and sends VIEW-CHANGE.
//! 3. [`reproposals`] computes from a quorum of VIEW-CHANGEs what the new primary must propose again.
//! 4. [`enter_view`] sends or checks the NEW-VIEW, and votes on those proposals.
//!
//! [`view_state`] holds the view, and the messages of these steps.

mod enter_view;
pub(crate) mod presence;
pub(crate) mod reproposals;
mod rotation;
pub(crate) mod service;
pub(crate) mod suspicion;
pub(crate) mod term;
pub(crate) mod turnaround;
mod view_change;
pub(crate) mod view_state;
