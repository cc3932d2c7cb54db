//! Why there is no signature.

use std::io;
use std::time::Duration;

/// A signer outside the process has given no valid signature. So nothing was sent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{signer} {fault}")]
#[non_exhaustive]
pub struct SignError {
    /// Names the signer, as in "the agent at /run/hsm.sock".
    pub signer: String,
    /// What has gone wrong.
    pub fault: SignFault,
}

impl SignError {
    /// The error of the signer with this name.
    pub fn new(signer: impl Into<String>, fault: SignFault) -> Self {
        Self { signer: signer.into(), fault }
    }
}

/// What a signer has done wrong.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SignFault {
    /// It cannot be reached, or has failed for this reason.
    #[error("has failed: {0}")]
    Failed(String),
    /// It has not answered within this time.
    #[error("has not answered within {0:?}")]
    Late(Duration),
    /// It has answered with a refusal.
    #[error("refuses: it lacks the key, is locked, or its device has failed")]
    Refused,
    /// Its answer is not what the protocol demands.
    #[error("sends an answer that is not one of an SSH agent")]
    Malformed,
    /// Its signature does not verify with the expected key.
    #[error("has made an invalid signature, perhaps with another key")]
    WrongSignature,
    /// The message is above the signer's limit, so the signer was not asked.
    #[error("signs at most {most} bytes, but this message has {size}")]
    TooLong {
        /// The length of the message.
        size: usize,
        /// The limit.
        most: usize,
    },
}

impl SignFault {
    /// What the user can do.
    pub const fn fix(&self) -> &'static str {
        match self {
            Self::Failed(_) | Self::Malformed => {
                "start the agent as the same user as this program, or correct the line `agent:` in the key file"
            }
            Self::Late(_) => "check the agent and its device, or allow a longer timeout",
            Self::Refused => {
                "load the key into the agent again; with OpenSSH and a token, first remove the token: SSH_AUTH_SOCK=PATH ssh-add -e LIBRARY"
            }
            Self::WrongSignature => {
                "check that the key file belongs to this agent, and that the key is Ed25519"
            }
            Self::TooLong { .. } => {
                "send less at once, or raise `max-bytes` in the key file if the signer can take more"
            }
        }
    }
}

impl From<io::Error> for SignFault {
    fn from(error: io::Error) -> Self {
        Self::Failed(error.to_string())
    }
}
