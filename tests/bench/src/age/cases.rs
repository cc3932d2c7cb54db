//! What `quorate-bench age` does to an old ledger. Each case begins with stopped members.

use super::MEMBERS;
use super::trial::{ABSENT, Figure, Trial};
use crate::copying::copy;
use crate::net::free_addresses;
use crate::old_ledger::{TOPIC, key};
use crate::processes::files;
use clap::ValueEnum;
use quorate_crypto::sha256;
use std::hint::black_box;
use std::time::Instant;

pub(super) const COPYING: &str = "copying and hashing the backup's files";
pub(super) const RESTORE: &str = "`backup restore`";
const AS_OPERATOR: &str = "--key keys/operator.pem";

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Case {
    /// Check the written ledger with `quorate verify --replay`
    Verify,
    /// Start a member
    Start,
    /// Start a member whose state is damaged
    State,
    /// Start a member whose index is damaged
    Index,
    /// Give a member an empty disk
    Disk,
    /// Start a member after all others have got new keys
    Epoch,
    /// Add a fifth member
    Member,
    /// Make a backup, add to it, and restore a member from it
    Backup,
    /// Reopen the ledger from two disks
    Reopen,
    /// Make the first calls of new clients
    Client,
}

/// The names of the figures of a member's way back.
#[derive(Clone, Copy)]
pub(super) struct WayBack {
    pub(super) case: Case,
    pub(super) votes: &'static str,
    pub(super) is_whole: &'static str,
}

const STATE: WayBack = WayBack {
    case: Case::State,
    votes: "damaged state: the member votes",
    is_whole: "damaged state: its history is whole",
};
const INDEX: WayBack = WayBack {
    case: Case::Index,
    votes: "damaged index: the member votes",
    is_whole: "damaged index: its history is whole",
};
const DISK: WayBack = WayBack {
    case: Case::Disk,
    votes: "new disk: the member votes",
    is_whole: "new disk: its history is whole",
};
const EPOCH: WayBack = WayBack {
    case: Case::Epoch,
    votes: "missed epochs: the member votes",
    is_whole: "missed epochs: its history is whole",
};
pub(super) const WAYS_BACK: [WayBack; 4] = [STATE, INDEX, DISK, EPOCH];

impl Case {
    pub(super) fn measure(self, trial: &mut Trial<'_>) -> Result<(), String> {
        match self {
            Self::Verify => {
                trial.measure("`verify --replay`", "--genesis genesis.toml verify node0 --replay")
            }
            Self::Start => start(trial, "start: the member votes"),
            Self::State => damage(trial, ".pages", STATE.votes),
            Self::Index => damage(trial, ".index", INDEX.votes),
            Self::Disk => new_disk(trial),
            Self::Epoch => missed_epochs(trial),
            Self::Member => new_member(trial),
            Self::Backup => backup(trial),
            Self::Reopen => reopen(trial),
            Self::Client => first_calls(trial),
        }
    }
}

fn start(trial: &mut Trial<'_>, name: &'static str) -> Result<(), String> {
    trial.start_ledger(ABSENT)?;
    trial.start(ABSENT)?;
    trial.votes(name, ABSENT)
}

/// Empties the files of the state store whose names end with `ending`. A node sees that as it starts.
fn damage(trial: &mut Trial<'_>, ending: &str, name: &'static str) -> Result<(), String> {
    for (_, file) in files(&trial.net.path(ABSENT, "data/state"), ending) {
        std::fs::write(&file, b"").map_err(|why| format!("{}: {why}", file.display()))?;
    }
    start(trial, name)?;
    match trial.net.count_logged(ABSENT, "damaged") {
        0 => Err(format!("the member has logged no damage to its files *{ending}")),
        _ => Ok(()),
    }
}

fn remove(trial: &Trial<'_>, folder: &str) -> Result<(), String> {
    std::fs::remove_dir_all(trial.path(folder)).map_err(|why| format!("{folder}: {why}"))
}

/// Starts the absent member on its new data directory, and has that admitted once it has caught up.
fn return_as_learner(trial: &mut Trial<'_>, [catches_up, votes]: [&'static str; 2]) -> Result<(), String> {
    trial.start(ABSENT)?;
    trial.catches_up(catches_up, ABSENT)?;
    trial.change_members(&format!("node recover --dir node{ABSENT} {AS_OPERATOR}"))?;
    trial.votes(votes, ABSENT)
}

fn new_disk(trial: &mut Trial<'_>) -> Result<(), String> {
    trial.start_ledger(ABSENT)?;
    remove(trial, &format!("node{ABSENT}/data"))?;
    trial.run(&format!("node recover --dir node{ABSENT}"))?;
    return_as_learner(trial, ["new disk: the member has caught up", DISK.votes])
}

/// A peer that kept its keys could hand over the few missing blocks, and no repair would be needed.
fn missed_epochs(trial: &mut Trial<'_>) -> Result<(), String> {
    trial.start_ledger(ABSENT)?;
    for member in 0..ABSENT {
        trial.change_members(&format!("member rotate --dir node{member} {AS_OPERATOR}"))?;
    }
    trial.start(ABSENT)?;
    trial.votes(EPOCH.votes, ABSENT)
}

fn new_member(trial: &mut Trial<'_>) -> Result<(), String> {
    trial.start_ledger(MEMBERS)?;
    let (net, name, address) = (trial.net, format!("node{MEMBERS}"), free_addresses(1)?[0]);
    trial.run(&format!("key new --role replica --out {name}"))?;
    let config = std::fs::read_to_string(net.path(0, "quorate.toml")).map_err(|why| why.to_string())?;
    let config = config.replace(&net.api(0)?.to_string(), &address.to_string());
    std::fs::write(net.path(MEMBERS, "quorate.toml"), config).map_err(|why| why.to_string())?;
    trial.run(&format!("node init --dir {name} --join"))?;
    trial.start_in(MEMBERS, trial.path(&name), address)?;
    trial.change_members(&format!("member add --dir {name} --peer {address} {AS_OPERATOR}"))?;
    trial.votes("new member: it votes", MEMBERS)
}

fn backup(trial: &mut Trial<'_>) -> Result<(), String> {
    const CREATE: &str = "backup create backup --dir node0";
    trial.start_ledger(ABSENT)?;
    trial.measure("`backup create`", CREATE)?;
    trial.write()?;
    trial.measure("`backup create`, a block later", CREATE)?;

    let start = Instant::now();
    for file in copy(&trial.path("backup"), &trial.path("copy"))? {
        black_box(sha256(&std::fs::read(&file).map_err(|why| format!("{}: {why}", file.display()))?));
    }
    trial.figures.push(Figure::since(COPYING, start));
    remove(trial, "copy")?;

    remove(trial, &format!("node{ABSENT}/data"))?;
    trial.measure(RESTORE, &format!("backup restore backup --dir node{ABSENT}"))?;
    return_as_learner(
        trial,
        ["after the restore: the member has caught up", "after the restore: the member votes"],
    )
}

fn reopen(trial: &mut Trial<'_>) -> Result<(), String> {
    trial.measure("`reopen all`", "reopen all node0 node1 --genesis genesis.toml --out new --yes")?;
    for member in 0..MEMBERS {
        trial.start_in(member, trial.path(&format!("new/node{member}")), trial.net.api(member)?)?;
    }
    trial.await_all()?;
    let read =
        format!("--genesis new/genesis.toml --key keys/client.pem kv get {} --consistency ordered", key(0));
    trial.run(&Trial::call(&read)).map(drop)
}

/// Each command begins with the genesis, and must learn all later epochs.
fn first_calls(trial: &mut Trial<'_>) -> Result<(), String> {
    trial.start_ledger(MEMBERS)?;
    let calls = [
        ("a client's first write", format!("kv put {} new", key(0))),
        ("a client's first read", format!("kv get {} --consistency current", key(1))),
        ("a client's first read of an early topic entry", format!("topic read {TOPIC} --consistency proven")),
    ];
    calls.into_iter().try_for_each(|(name, line)| trial.measure(name, &Trial::call(&line)))
}
