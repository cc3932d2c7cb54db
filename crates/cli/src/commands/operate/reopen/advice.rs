//! Tells the user what to do if a reopening cannot go on.

use crate::failure::Failure;
use crate::names::word;
use crate::output::time;
use crate::reopen::signing::RECORD;
use crate::reopen::{Error, Mismatch, Unfit};
use crate::text_files;
use quorate_ledger::LedgerError;
use quorate_ledger::reopen::{GAP, OpeningError};
use quorate_node::NodeError;
use quorate_storage::opening::StoreError;
use quorate_storage::reopen::ReopenError;
use quorate_types::ErrorCode;
use quorate_types::genesis::GenesisError;
use std::path::Path;

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        match error {
            Error::Io(path, error) => Self::io(&path, &error),
            Error::Text(path, error) => text_files::refused(&path, &error),
            Error::Key(error) => error.into(),
            Error::Sign(error) => error.into(),
            Error::Sources(error) => error.into(),
            Error::Store(error) => error.into(),
            Error::InsideSource { target, source } => Self::input(
                format!("{} lies inside the source {}", target.display(), source.display()),
                "a reopening writes nothing into its sources but the seal",
            )
            .fix("choose a place outside it"),
            Error::NoPair(count) => {
                Self::input(format!("a pair cannot have {count} members"), "it has a primary and a standby")
                    .fix("name two members with --member, the primary first")
            }
            Error::Genesis(why) => Self::new(ErrorCode::BadGenesis)
                .what("the new genesis is not valid")
                .why(why)
                .fix("correct the options"),
            Error::Unwritable(error) => Self::input("the plan cannot be written", error.to_string()),
            Error::Plan(how) => mismatch(how),
            Error::Member(dir, how) => unfit(&dir, how),
        }
    }
}

fn mismatch(how: Mismatch) -> Failure {
    let differs = Failure::new(ErrorCode::LedgerInvalid).what("the plan does not match the sources");
    match how {
        Mismatch::Ledger { planned, own, genesis_file } => Failure::new(ErrorCode::WrongLedger)
            .what(format!("the plan reopens another ledger than that of {}", genesis_file.display()))
            .why(format!("it names the ledger {planned}, but this is {own}"))
            .fix("use the plan and the sources of one ledger"),
        Mismatch::End { planned, own } if own == planned => differs
            .why(format!("the plan has another block {planned}, or another state after it"))
            .fix("do not sign. Compare the sources and the versions of the program with the planner's"),
        Mismatch::End { planned, own } => differs
            .why(format!("the plan ends with block {planned}, but the sources with block {own}"))
            .fix(match own > planned {
                true => "do not sign: the plan drops blocks. Give the planner your sources, and ask for a new plan",
                false => "get the sources that the planner has used",
            }),
        Mismatch::Future { created, now } => Failure::new(ErrorCode::Clock)
            .what("the plan was created in the future")
            .why(format!("its time is {}, but this machine's is {}", time(created.0), time(now.0)))
            .fix("correct the wrong clock; if it was the planner's, ask for a new plan"),
        Mismatch::BelowRival { planned, highest } => differs
            .why(format!(
                "it opens at block {planned}, but an earlier reopening has reached block {highest}, so fencing \
                 tokens could go back"
            ))
            .fix(format!("ask for a new plan with: --above {}", highest + GAP)),
        Mismatch::Above(asked) => differs
            .why(format!("its opening has another height than {asked}, which follows from its end and options"))
            .fix("if the ledger was reopened before, add --again, or ask for a plan with --above; otherwise do not sign"),
        Mismatch::Opening(part) => differs
            .why(format!(
                "its opening has another {part} than the one that follows from its end, members and options"
            ))
            .fix("do not sign: the plan was changed, or another program has made it"),
        Mismatch::Signature(name) => Failure::new(ErrorCode::LedgerInvalid)
            .what(format!("the signature of {} in the plan is not valid", word(&name)))
            .why("it was changed, or belongs to another plan")
            .fix("get the file again, or remove this [[signature]] from it"),
    }
}

fn unfit(dir: &Path, how: Unfit) -> Failure {
    match how {
        Unfit::KeysOfNoMember => Failure::new(ErrorCode::NotAMember)
            .what(format!("the keys in {} belong to no member of the plan", dir.display()))
            .why("the members of the new ledger have new keys")
            .fix("name the directory whose member.toml the planner has used; to only check the plan, leave --dir out"),
        Unfit::KeysInUse => Failure::new(ErrorCode::StoreLocked)
            .what(format!("another command signs with the keys in {}", dir.display())),
        Unfit::KeysOfOtherPlan => Failure::new(ErrorCode::BadKey)
            .what(format!("the keys in {} have signed another plan", dir.display()))
            .why(format!(
                "{} names another opening, and two openings could start two ledgers with one id",
                dir.join(RECORD).display()
            ))
            .fix("go on with that plan, or make a new one with new keys for this member"),
        Unfit::DirectoryLost => Failure::new(ErrorCode::AlreadyInitialised)
            .what(format!("these keys have signed an opening, but {} does not hold it", dir.display()))
            .why("this member may have voted, and with a second first data directory it could contradict its votes")
            .fix("mount the disk. If it is lost, get the new genesis from a member, and run: quorate node recover --dir DIR")
            .fix("if the new ledger has never run, make another plan with new keys"),
        Unfit::DirectoryTaken => Failure::new(ErrorCode::AlreadyInitialised)
            .what(format!("{} is a data directory already", dir.display()))
            .why("a member that signs gets its data directory from this command")
            .fix("if it came from quorate node init, just start the node; otherwise set another node.dir"),
    }
}

impl From<ReopenError> for Failure {
    fn from(error: ReopenError) -> Self {
        let failure = Self::new(error.code()).what(error.to_string());
        let (why, fix) = match error {
            ReopenError::Directory(error) => return NodeError::from(error).into(),
            ReopenError::NoSource(_) => (
                "it has no blocks, no log and no state",
                "name a backup, the directory of a stopped node, or a copy of one",
            ),
            ReopenError::InUse(_) => {
                ("its files could change while they are read", "stop it, and repeat this command")
            }
            ReopenError::Foreign { .. } | ReopenError::Unreadable(_) => (
                "all sources must belong to the ledger of the old genesis",
                "leave this source out, or name the right genesis: --genesis FILE",
            ),
            ReopenError::NoState { .. } => (
                "a reopening executes the last blocks on an earlier state",
                "add another source, such as an older backup",
            ),
            ReopenError::TooShort { .. } => {
                ("--end-at names a block that no source has", "add a newer source, or choose a lower height")
            }
            ReopenError::TwoChains { .. } => (
                "more than f members have signed both, or one genesis was started twice",
                "to see the two blocks: quorate verify compare A B",
            ),
            ReopenError::OtherResult { .. } => (
                "this program, or its application, behaves differently from that of the members",
                "compare the versions: quorate version",
            ),
            ReopenError::Io(_) => {
                return failure.fix("check the disks; to put temporary files elsewhere, set TMPDIR");
            }
            ReopenError::Ledger(_) => (
                "the last blocks must be executed again",
                "use the program that the members ran, or a newer one",
            ),
            _ => return failure,
        };
        failure.why(why).fix(fix)
    }
}

impl From<StoreError> for Failure {
    fn from(error: StoreError) -> Self {
        let failure = Self::new(error.code()).what(error.to_string());
        let cannot = || Self::input("the new ledger cannot begin as asked", error.to_string());
        match error {
            StoreError::Directory(error) => NodeError::from(error).into(),
            StoreError::Opening(OpeningError::KnownMemberKey(_)) => cannot().recoded(ErrorCode::BadKey).fix(
                "create new keys, in a new directory: quorate key new --role replica --name NAME --out DIR",
            ),
            StoreError::Opening(OpeningError::KnownOperatorKey(_)) => cannot()
                .recoded(ErrorCode::BadKey)
                .fix("create a new key: quorate key new --role operator --out FILE"),
            StoreError::Opening(OpeningError::Ledger(LedgerError::Genesis(
                GenesisError::CrashOnlyNotAllowed { .. },
            ))) => {
                cannot().fix("name at least four members, or add --allow-crash-only; for a pair: --standby")
            }
            StoreError::Opening(OpeningError::TooHigh) => cannot().fix(
                "check --above, the clock, and the files REOPENINGS in the sources and in ~/.local/state/quorate",
            ),
            StoreError::Opening(_) if failure.code == ErrorCode::BadInput => {
                cannot().fix("correct the options")
            }
            _ if failure.code == ErrorCode::LedgerInvalid => {
                failure.why("a source is damaged").fix("leave that source out, or use another copy of it")
            }
            _ => failure,
        }
    }
}
