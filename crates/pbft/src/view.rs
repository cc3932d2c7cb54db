//! The view change: how the members replace a primary.
//!
//! 1. [`suspicion`] asks for another view when [`crate::monitor`] advises it. [`rotation`] does so at the end of
//!    a term, and for an absent primary.
//! 2. [`view_change`] leaves the view once enough members want to, and sends VIEW-CHANGE.
//! 3. [`reproposals`] computes from a quorum of VIEW-CHANGEs what the new primary must propose again.
//! 4. [`enter_view`] sends or checks the NEW-VIEW, and votes on those proposals.
//!
//! [`view_state`] holds the view, and the messages of these steps.

mod enter_view;
pub(crate) mod reproposals;
mod rotation;
mod suspicion;
mod view_change;
pub(crate) mod view_state;
