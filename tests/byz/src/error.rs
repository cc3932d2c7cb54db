//! Errors that prevent a Byzantine process from starting.

use quorate_crypto::KeyError;
use quorate_node::NodeError;
use quorate_node::config::ConfigError;

#[derive(Debug, thiserror::Error)]
pub(crate) enum ByzError {
    #[error("{0}")]
    Io(#[from] std::io::Error),
    #[error("{0}")]
    Config(#[from] ConfigError),
    #[error("{0}")]
    Node(#[from] NodeError),
    #[error("{0}")]
    Key(#[from] KeyError),
    #[error("the genesis cannot be used: {0}")]
    Genesis(String),
    #[error("TLS: {0}")]
    Tls(#[from] rustls::Error),
    #[error("behaviour {0} is not available for a {1}")]
    UnknownBehaviour(u16, &'static str),
    #[error("log.level is invalid: {0}")]
    LogLevel(String),
    #[error("the parent process has ended")]
    ParentEnded,
}
