//! Why a reopening cannot go on.

use quorate_crypto::KeyError;
use quorate_custody::SignError;
use quorate_storage::opening::StoreError;
use quorate_storage::reopen::ReopenError;
use quorate_types::text_file::TextFileError;
use quorate_types::{LedgerId, LedgerTime, Seq};
use std::path::PathBuf;

pub(super) type Result<T = (), E = Error> = std::result::Result<T, E>;

#[derive(Debug)]
pub(crate) enum Error {
    Io(PathBuf, std::io::Error),
    Text(PathBuf, TextFileError),
    Key(KeyError),
    Sign(SignError),
    /// The sources give no end.
    Sources(ReopenError),
    /// The opening cannot be computed or stored.
    Store(StoreError),
    InsideSource {
        target: PathBuf,
        source: PathBuf,
    },
    /// A pair is to have this many members.
    NoPair(usize),
    /// The new genesis is not valid.
    Genesis(String),
    /// The plan has no form in TOML.
    Unwritable(toml::ser::Error),
    Plan(Mismatch),
    /// A member must not sign, because of what is in this directory.
    Member(PathBuf, Unfit),
}

/// How a plan differs from what a signer computes.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Mismatch {
    Ledger {
        planned: LedgerId,
        own: LedgerId,
        genesis_file: PathBuf,
    },
    /// If the heights are equal, the blocks differ.
    End {
        planned: Seq,
        own: Seq,
    },
    Future {
        created: LedgerTime,
        now: LedgerTime,
    },
    BelowRival {
        planned: u64,
        highest: u64,
    },
    /// No rival explains why the opening lies above this height.
    Above(u64),
    /// This part of the opening differs.
    Opening(&'static str),
    /// The signature of this member is not valid.
    Signature(String),
}

/// What is wrong with a member's keys, or with its data directory.
#[derive(Debug)]
pub(crate) enum Unfit {
    KeysOfNoMember,
    KeysInUse,
    KeysOfOtherPlan,
    DirectoryLost,
    DirectoryTaken,
}
