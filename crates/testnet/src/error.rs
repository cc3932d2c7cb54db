//! What can go wrong with a testnet.

use quorate_client::ClientError;
use quorate_crypto::KeyError;
use quorate_node::NodeError;
use quorate_types::ErrorCode;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

pub(crate) type Result<T = (), E = Error> = std::result::Result<T, E>;

/// A failure to create, run or check a testnet. `Display` says what happened, and [`Error::why`]
/// gives the cause.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A file, a directory or the control socket cannot be used.
    #[error("{}: {source}", path.display())]
    Io { path: PathBuf, source: io::Error },
    /// A key file cannot be read or written.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// A replica's data directory cannot be created.
    #[error(transparent)]
    Node(#[from] NodeError),
    /// A client of the testnet failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The directory has no testnet.toml.
    #[error("there is no testnet in {}", dir.display())]
    NotFound { dir: PathBuf },
    /// testnet.toml is malformed.
    #[error("{} cannot be read", path.display())]
    Unreadable { path: PathBuf, why: String },
    /// testnet.toml has a format that this version does not know.
    #[error("{} has format {format}", path.display())]
    TooNew { path: PathBuf, format: u32 },
    /// The directory for a new testnet holds files.
    #[error("{} is not empty", dir.display())]
    NotEmpty { dir: PathBuf },
    /// The plan has too few or too many replicas.
    #[error("a ledger cannot have {replicas} replicas of which {faults} may be faulty")]
    BadQuorums { replicas: u16, faults: u16, why: String },
    /// The plan breaks another rule of a genesis.
    #[error("no valid genesis can be created with these options")]
    BadGenesis { why: String },
    /// The plan's first port is too high.
    #[error("there are not enough ports")]
    OutOfPorts,
    /// Another process listens on a replica's port. `holder` describes it, if the system shows it.
    #[error("{} port {port} is taken", protocol.to_uppercase())]
    PortTaken { protocol: &'static str, port: u16, holder: Option<String> },
    /// The system refuses a replica's address for another reason.
    #[error("cannot listen on {} {address}: {source}", protocol.to_uppercase())]
    Listen { protocol: &'static str, address: SocketAddr, source: io::Error },
    /// A replica to start does not exist.
    #[error("there is no replica {index}")]
    NoReplica { index: usize, replicas: usize },
    /// Another supervisor holds the lock. `supervisor` is its pid, as the lock file has it.
    #[error("the testnet in {} is up already", dir.display())]
    AlreadyUp { dir: PathBuf, supervisor: String },
    /// The supervisor cannot create a replica's process while it starts.
    #[error("{0}")]
    Spawn(String),
    /// No supervisor listens on the control socket.
    #[error("the testnet in {} is not running", dir.display())]
    NotRunning { dir: PathBuf },
    /// The supervisor speaks another version of the control protocol.
    #[error("the supervisor's answer cannot be read")]
    BadAnswer { why: String },
    /// The request does not fit the testnet, or the state of its replicas.
    #[error("the testnet's supervisor refused the request")]
    Refused { why: String },
    /// The supervisor could not start a replica on request.
    #[error("the replica does not run")]
    NotStarted { why: String },
    /// The testnet did not become ready in time.
    #[error("{name} committed nothing within {limit:?}")]
    NoCommit { dir: PathBuf, name: String, limit: Duration, why: String },
    /// A replica does not answer before a chaos run.
    #[error("not all replicas of the testnet answer")]
    Silent { dir: PathBuf, why: String },
    /// The links that a chaos run was asked for let no transaction commit.
    #[error("nothing committed within {limit:?} on links this slow")]
    SlowLinks { limit: Duration, why: String },
    /// The replicas did not recover from a disturbance. `states` describes each of them.
    #[error("{limit:?} passed before {awaited}")]
    NotRecovered { limit: Duration, awaited: String, states: Vec<String> },
    /// A chaos run found a wrong answer, or a fault in a replica's ledger.
    #[error("{0}")]
    Violation(String),
}

impl Error {
    pub(crate) fn io(path: &Path, source: io::Error) -> Self {
        Self::Io { path: path.to_owned(), source }
    }

    /// The error code that explains this error.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Io { source, .. } if source.kind() == io::ErrorKind::PermissionDenied => {
                ErrorCode::Permissions
            }
            Self::Key(KeyError::Permissions(..)) => ErrorCode::Permissions,
            Self::Io { .. } | Self::Key(KeyError::Io(..)) | Self::Spawn(_) | Self::NotStarted { .. } => {
                ErrorCode::Io
            }
            Self::Key(KeyError::Exists(_)) | Self::NotEmpty { .. } => ErrorCode::AlreadyInitialised,
            Self::Key(_) => ErrorCode::BadKey,
            Self::Node(error) => error.code(),
            Self::Client(error) => error.code(),
            Self::NotFound { .. } => ErrorCode::NotFound,
            Self::Unreadable { .. } | Self::OutOfPorts | Self::BadAnswer { .. } => ErrorCode::BadInput,
            Self::TooNew { .. } => ErrorCode::StoreTooNew,
            Self::BadQuorums { .. } | Self::BadGenesis { .. } => ErrorCode::BadGenesis,
            Self::PortTaken { .. } | Self::Listen { .. } => ErrorCode::PortInUse,
            Self::NoReplica { .. } | Self::Refused { .. } | Self::SlowLinks { .. } => ErrorCode::Usage,
            Self::AlreadyUp { .. } => ErrorCode::StoreLocked,
            Self::NotRunning { .. } => ErrorCode::NotRunning,
            Self::NoCommit { .. } | Self::NotRecovered { .. } => ErrorCode::NoQuorum,
            Self::Silent { .. } => ErrorCode::Unreachable,
            Self::Violation(_) => ErrorCode::LedgerInvalid,
        }
    }

    /// The cause of this error, if more is known than `Display` and [`Error::code`] say.
    pub fn why(&self) -> Option<String> {
        Some(match self {
            Self::Unreadable { why, .. }
            | Self::BadQuorums { why, .. }
            | Self::BadGenesis { why }
            | Self::BadAnswer { why }
            | Self::Refused { why }
            | Self::NotStarted { why }
            | Self::NoCommit { why, .. }
            | Self::Silent { why, .. } => why.clone(),
            Self::NotFound { .. } => "the directory has no testnet.toml".to_owned(),
            Self::NotEmpty { .. } => "existing files are never overwritten".to_owned(),
            Self::OutOfPorts => "the last replica would need a port above 65535".to_owned(),
            Self::PortTaken { holder, .. } => {
                holder.as_deref().unwrap_or("another process listens on it").to_owned()
            }
            Self::NoReplica { replicas, .. } => {
                format!("this testnet has the replicas 0 to {}", replicas.saturating_sub(1))
            }
            Self::AlreadyUp { supervisor, .. } => format!("its supervisor is process {supervisor}"),
            Self::SlowLinks { why, .. } => {
                format!("a run tests the ledger only if it commits between the faults: {why}")
            }
            Self::NotRecovered { states, .. } => states.join("; "),
            Self::Violation(_) => {
                "the run checks all answers and ledgers, and this check has failed".to_owned()
            }
            _ => return None,
        })
    }
}
