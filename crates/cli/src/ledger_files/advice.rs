//! Tells the user what to do about the files of a ledger that cannot be read, or do not verify.

use super::{AuditError, Cause};
use crate::failure::Failure;
use quorate_storage::reopened::NAME;
use quorate_types::ErrorCode;
use std::path::Path;

/// What is wrong with the files of a ledger.
#[derive(Clone, Copy)]
enum Damage {
    /// A block file is missing, or fails its checksums.
    Blocks,
    /// The state or its index fails its checksums.
    State,
    Handover,
    /// The files are intact, but their content is not what the members signed.
    Content,
}

/// What to do about `damage`. A node mends most damage by itself, but nobody mends a backup.
fn advice(data: &Path, damage: Damage) -> &'static str {
    if !quorate_node::is_initialised(data) {
        return "use another copy, or make a new one in another directory: quorate backup create";
    }
    match damage {
        Damage::Blocks => {
            "start the node, or let it run: it fetches these blocks from its peers by itself, and \
                 quorate status shows a gap until then"
        }
        Damage::State => "start or restart the node: it rebuilds its state and index by itself",
        Damage::Handover => {
            "a running node writes this file again by itself; for a stopped node, copy the file from \
                 another replica"
        }
        Damage::Content => {
            "check that the genesis is this ledger's. If it is, treat the disk as lost: stop the node, \
                 run quorate node set-aside, then: quorate node recover"
        }
    }
}

/// Builds the failure for a genesis that this program cannot use.
pub(crate) fn unusable(error: impl ToString) -> Failure {
    Failure::input("the genesis cannot be used", error.to_string())
        .fix("find out why: quorate genesis check FILE")
}

impl From<AuditError> for Failure {
    fn from(error: AuditError) -> Self {
        let (path, data) = (error.path.display(), &error.data);
        let failure = Self::new(error.code()).why(error.cause.to_string());
        let (invalid, no_replay) = (
            format!("the ledger in {path} is not what the members signed"),
            format!("{path} cannot be replayed"),
        );
        match &error.cause {
            Cause::NoLedger => failure
                .what(format!("{path} holds no ledger"))
                .fix("name the directory of a node, or its data directory"),
            Cause::Blocks(at, error) if error.kind() == std::io::ErrorKind::InvalidData => {
                Self::io(at, error).why("a file is damaged").fix(advice(data, Damage::Blocks))
            }
            Cause::Io(at, error) | Cause::Blocks(at, error) => Self::io(at, error),
            Cause::State(error) if failure.code == ErrorCode::Io => failure
                .what(format!("the state in {} cannot be checked", data.display()))
                .why(error.to_string())
                .fix("check the permissions and the disk; to put temporary files elsewhere, set TMPDIR"),
            Cause::State(error) => failure
                .what(format!("the state in {} cannot be read", data.display()))
                .why(error.to_string())
                .fix(advice(data, Damage::State)),
            Cause::OldEntries(error) => failure
                .what(format!("the old topic entries in {path} cannot be read"))
                .why(error.to_string())
                .fix(format!("copy {NAME} from another member's data directory, or from another backup")),
            Cause::Temporary(error) => Self::io(&std::env::temp_dir(), error)
                .fix("set TMPDIR to a folder with room for the state of the ledger"),
            Cause::Handover { epoch, why } => failure
                .what(format!("the handover of epoch {epoch} in {path} is not valid"))
                .why(why)
                .fix(advice(data, Damage::Handover)),
            Cause::Damaged { .. } => failure.what(invalid).fix(advice(data, Damage::Blocks)),
            Cause::Incomplete(_) => failure
                .what(format!("{path} has lost a part of the backup"))
                .fix(advice(data, Damage::Blocks)),
            Cause::NotAsSigned { .. } => failure.what(invalid).fix(advice(data, Damage::Content)),
            Cause::Genesis(why) => unusable(why),
            Cause::UnknownRules(_) => {
                failure.fix("use the program that the members run, or verify without --replay")
            }
            Cause::Pruned(_) => {
                failure.what(no_replay).fix("leave --replay out, or use a replica that keeps all blocks")
            }
            Cause::Reopened(_) => failure
                .what(no_replay)
                .fix("leave --replay out; to replay the older blocks, use an archive and the old genesis"),
        }
    }
}
