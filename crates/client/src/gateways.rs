//! The gateways of one ledger: how a client reaches them, and how it checks what they answer.

mod addresses;
mod auth;
mod awaiting;
mod clock;
mod connector;
mod first_bytes;
mod follower;
mod gateway;
mod handshake;
mod hedging;
mod lookup;
mod meter;
mod opening;
mod pool;
mod revocable;
mod trust;

pub(crate) use addresses::{Addresses, keeps_tls};
pub(crate) use auth::{Api, Credentials, Header};
pub(crate) use awaiting::{Lacking, Wait, may_come};
pub(crate) use clock::Clock;
pub(crate) use connector::Dialer;
pub(crate) use follower::{Follower, Known};
pub(crate) use gateway::{Gateway, Limit, needs_token};
pub(crate) use handshake::{HANDSHAKE_TIMEOUT, Handshake};
pub(crate) use hedging::{HedgeDelay, straggler_wait};
pub(crate) use meter::Meter;
pub(crate) use pool::{Pool, READ_TIMEOUT};
pub(crate) use quorate_system::wall_ms;
pub(crate) use trust::{Trust, epoch_of};
