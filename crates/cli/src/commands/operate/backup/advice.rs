//! Tells the user what to do if a backup cannot be made or used.

use crate::backup::{Awaited, Error};
use crate::failure::Failure;
use crate::ledger_files::unusable;
use quorate_storage::backup::BackupError;
use quorate_storage::reopened;
use quorate_storage::state::is_damage;
use quorate_types::ErrorCode;

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let invalid = |what: String| Self::new(ErrorCode::LedgerInvalid).what(what);
        let another = "use another backup, or update this one: quorate backup create; if that fails too, name another directory";
        match error {
            Error::Backup(error) => error.into(),
            Error::Files(error) => error.into(),
            Error::Download(error) => error.into(),
            Error::Node(error) => error.into(),
            Error::Genesis(why) => unusable(why),
            Error::OnItsWay(awaited) => awaited.into(),
            Error::NotAsSigned(dir, why) => {
                invalid(format!("the ledger in {} is not what the members signed", dir.display())).why(why).fix(
                    "create the backup from another replica; quorate verify shows which of this replica's \
                     blocks are good",
                )
            }
            Error::OldEntries(out, error) => {
                Self::new(if is_damage(&error) { ErrorCode::LedgerInvalid } else { ErrorCode::Io })
                    .what(format!("{} has the blocks and the state, but no intact {}", out.display(), reopened::NAME))
                    .why(error.to_string())
                    .fix("repeat this command once the node has fetched that file from its peers, or for another member")
            }
            Error::OtherLedger { backup, found, expected } => {
                invalid(format!("{} belongs to another ledger, {found}", backup.display()))
                    .why(format!("the genesis is that of the ledger {expected}"))
                    .fix("name the genesis of that ledger; a reopened ledger needs a backup of its own")
            }
            Error::StateNotClosed(backup) => {
                invalid(format!("the state file was not closed in {}", backup.display()))
                    .why("the file is damaged, or a run was interrupted and this copy is read-only")
                    .fix(another)
            }
            Error::StateUnproven(backup, why) => {
                invalid(format!("the certificate of the state is not valid in {}", backup.display()))
                    .why(why)
                    .fix(another)
            }
            Error::Unproven(backup, why) => {
                invalid(format!("the ledger in {} is not what the members signed", backup.display()))
                    .why(why)
                    .fix("use another copy, or make a new one in another directory: quorate backup create")
            }
        }
    }
}

impl From<Awaited> for Failure {
    fn from(awaited: Awaited) -> Self {
        let why = match awaited {
            Awaited::All(height) => format!("it has no block yet, and the ledger has {height}"),
            Awaited::SetAside(last) => {
                format!("it has set its blocks up to {last} aside, and has yet to execute them again")
            }
            Awaited::Below(first) => {
                format!("the backup needs blocks below {first}, which the node has yet to fetch")
            }
            Awaited::Damaged { hole, .. } => format!("its block {hole} is damaged, and the backup needs it"),
        };
        let failure = Self::new(ErrorCode::NotReady)
            .what("the node has not finished a repair")
            .why(why)
            .fix("back up another member, or try again once this one has the blocks: quorate why");
        match awaited {
            Awaited::Damaged { beginning: Some(last), .. } => failure.fix(format!(
                "only if no member and no backup has the block, let the node find the gap, and do without the \
                 blocks up to it: quorate node give-up --dir DIR --up-to {last}"
            )),
            _ => failure.fix("if no member has them, quorate why says how to supply them or give them up"),
        }
    }
}

impl From<BackupError> for Failure {
    fn from(error: BackupError) -> Self {
        let of = |code| Failure::new(code).what(error.to_string());
        let in_use = || {
            of(ErrorCode::StoreLocked)
                .why("another job writes to this backup or reads it")
                .fix("run this command again once that job has ended")
        };
        match &error {
            BackupError::Io(path, error) => Failure::io(path, error),
            BackupError::InUse(_) => in_use(),
            BackupError::State(error) if error.is_in_use() => in_use(),
            BackupError::State(error) if error.is_of_disk() => of(ErrorCode::Io),
            BackupError::Gap { .. } => of(ErrorCode::BadInput)
                .why("the node has removed blocks that the backup lacks (retain-days or retain-blocks), or has given them up")
                .fix("add to this backup from a node that keeps more blocks, or create a new one in another directory"),
            BackupError::Incomplete(path, lost) => Failure::new(ErrorCode::LedgerInvalid)
                .what(format!("{} has lost a part of the backup", path.display()))
                .why(lost)
                .fix("put the lost files back from a copy; or keep this backup, and create a new one in another directory"),
            BackupError::Hole(_) => of(ErrorCode::LedgerInvalid)
                .why("the backup has the blocks before this one, and cannot skip it")
                .fix("add to this backup from another member")
                .fix("if no member has it, keep this backup, and create a new one after the next checkpoint"),
            BackupError::OtherHistory(_) => of(ErrorCode::LedgerInvalid)
                .why("the members have run on empty disks or old copies, or this node has computed a wrong block")
                .fix("keep this backup, which may have the only copy of its history; then run: quorate why"),
            BackupError::Short { .. } => of(ErrorCode::NotReady)
                .why("the node that uses this directory is behind the other nodes, or is not running")
                .fix("try again once quorate status shows that the node has caught up"),
            BackupError::Older { .. } => of(ErrorCode::BadInput)
                .why("the backup already has newer blocks than this node")
                .fix("create the backup from a node that is not behind"),
            BackupError::NoCheckpoint => of(ErrorCode::NotReady)
                .why("the node has not reached a checkpoint since its last start, or the backup was interrupted")
                .fix("start the node, then create the backup while it runs")
                .fix("a backup that has lost state.redb cannot be used: take another copy"),
            BackupError::NoBeginning(_) => of(ErrorCode::NotReady)
                .why("this node removed its old blocks, or never had them")
                .fix("create the backup from another node, or after the next checkpoint"),
            BackupError::OfANode(_) | BackupError::NoBackup(_) => of(ErrorCode::BadInput)
                .why("a backup needs a directory of its own")
                .fix("name a new or empty directory, or an earlier backup of this ledger"),
            BackupError::Unfinished(..) => of(ErrorCode::LedgerInvalid)
                .why("the first backup into this directory was interrupted, so the backup cannot restore a \
                     node")
                .fix("create the backup in another directory"),
            _ => of(ErrorCode::LedgerInvalid),
        }
    }
}
