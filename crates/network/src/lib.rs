//! QUIC links between replicas. This crate moves frames of bytes and does not decode messages.
//!
//! Both ends identify themselves with raw public keys (RFC 7250) over TLS 1.3, and the TLS verifier
//! checks that the key belongs to a member. Each pair of members has one connection, which
//! either may open. The connection has three streams in each direction, so that a
//! large transfer does not delay votes.

mod accept;
mod congestion;
mod dial;
mod identity;
mod link;
mod network;
mod preface;
mod queue;
mod rivals;
mod socket;
mod traffic;

pub use identity::IdentityError;
pub use network::{
    Addresses, Config, Network, NetworkError, NetworkEvent, PeerStats, Refuses, Statistics, Stream,
};
pub use preface::Preface;
pub use traffic::Traffic;
