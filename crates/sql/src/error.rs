//! Why a copy cannot be opened, written, asked or proven.

use quorate_ledger::LedgerError;
use quorate_types::Seq;

/// A result with this crate's error.
pub type Result<T = ()> = std::result::Result<T, Error>;

/// What went wrong. No message holds a password.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The URL or the path cannot name a database.
    #[error("{0}")]
    Location(String),
    /// The database cannot be reached, or is busy. That may pass.
    #[error("{0}")]
    Away(String),
    /// The session has given no sign of life for too long. A new one may work.
    #[error("{0}")]
    Silent(String),
    /// The database's disk is full.
    #[error("{0}")]
    Full(String),
    /// The user may not read, or may not write, the database.
    #[error("{0}")]
    Denied(String),
    /// The database takes no writes, as a standby does.
    #[error("{0}")]
    ReadOnly(String),
    /// The server has refused the login, or we have refused the server.
    #[error("{0}")]
    Refused(String),
    /// The database has refused something else.
    #[error("{0}")]
    Database(String),
    /// The temporary files for the state cannot be written or read.
    #[error("{0}")]
    Temporary(#[from] std::io::Error),
    /// The database holds something else than a copy.
    #[error("{0}")]
    Foreign(String),
    /// The database holds nothing.
    #[error("the database holds no copy yet")]
    Empty,
    /// The copy is of the ledger with this id.
    #[error("its table head names the ledger {0}")]
    OtherLedger(String),
    /// The copy has this layout, which the program does not know.
    #[error("its table head names layout {0}, and this program knows layouts 1 to {known}", known = crate::layout::VERSION)]
    Layout(i64),
    /// The copy is not where its follower has left it.
    #[error("another follower has written to the copy, or the database has lost its last rows")]
    Overtaken,
    /// This block of the ledger does not follow the copy's last one.
    #[error("block {0} of the ledger does not follow the copy's last block")]
    OtherHistory(Seq),
    /// This program cannot execute the ledger's blocks.
    #[error("{0}")]
    Program(LedgerError),
    /// Executing this block gives another header than the members have signed.
    #[error("this program gets another result for block {0} than the members")]
    Diverged(Seq),
    /// The copy is not what the members signed.
    #[error("{table}: {why}")]
    Wrong {
        /// The table or view.
        table: String,
        /// What is wrong there.
        why: String,
    },
    /// The copy lacks the state at the block or the time that was asked for.
    #[error("{0}")]
    Missing(String),
    /// The copy has no outcome at that place.
    #[error("{why}")]
    NoReceipt {
        /// The block's height, and the position in it.
        place: (u64, u32),
        /// What the copy has instead.
        why: String,
    },
    /// The copy begins after this block, so it cannot be replayed.
    #[error("a replay needs all blocks, and the copy begins after block {0}")]
    NoReplay(u64),
    /// The database does not accept the user's SQL.
    #[error("{0}")]
    Query(String),
    /// A query for a past moment reads the view `state` that is stored in the copy.
    #[error(
        "it reads state through another view, a function or the name of its schema, and so in the present"
    )]
    Present,
    /// A query for a past moment does not read the view `state`.
    #[error("--at changes only the view state, which the query does not read")]
    NoState,
    /// A query asks for a moment after this time, at which the copy was last known to be current.
    #[error("it was last known to be current at {0}, and may lack later blocks")]
    Stale(String),
    /// A query reads the past of a copy that begins after this block.
    #[error(
        "the copy begins with the state after block {0}: it lacks earlier changes, their senders and times, \
         and perhaps earlier entries of topics"
    )]
    Late(u64),
    /// A query reads requests that a copy of layout 1 lacks.
    #[error("the copy has layout 1, so its column request does not show who gave a key its lifetime")]
    NoLifetimes,
    /// SQLite would compare a time with something else.
    #[error("{0}")]
    Time(String),
    /// SQLite would round a large integer.
    #[error("{0}")]
    Rounded(String),
    /// The server is a hot standby, and this needs a temporary object.
    #[error("{0}, which a hot standby cannot make")]
    Standby(&'static str),
    /// The user's SQL is not one statement that only reads.
    #[error("it is not one statement that only reads")]
    NotAQuery,
}

impl Error {
    /// Whether a follower should just begin again from the copy's head. That holds for all that the database says,
    /// since its administrator can mend any of it. It does not hold for what we find in the copy or in a block.
    pub fn may_pass(&self) -> bool {
        matches!(
            self,
            Self::Location(_)
                | Self::Away(_)
                | Self::Silent(_)
                | Self::Full(_)
                | Self::Denied(_)
                | Self::ReadOnly(_)
                | Self::Refused(_)
                | Self::Database(_)
                | Self::Empty
                | Self::Overtaken
        )
    }
}

pub(crate) fn wrong(table: &str, why: impl ToString) -> Error {
    Error::Wrong { table: table.to_owned(), why: why.to_string() }
}

impl From<LedgerError> for Error {
    fn from(error: LedgerError) -> Self {
        match error {
            LedgerError::Pages(kind, why) => Self::Temporary(std::io::Error::new(kind, why)),
            other => Self::Program(other),
        }
    }
}
