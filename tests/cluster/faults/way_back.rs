//! A member takes a state or drops its index, votes, and repairs its history in the background (D4, D9).

use super::old_blocks::{Written, block_file, count_logged, index_files, ledger_with_entries, serves};
use crate::ledger::http::{Answer, send};
use std::fs::File;
use std::net::TcpStream;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use support::disk_shim::DiskShim;
use support::harness::{Net, Place, all_equal, copy, has_first_block, until, words};
use support::process::Process;

const SIGKILL: i32 = 9;

/// What happens to node3 while it is stopped.
#[derive(Clone, Copy, Debug)]
enum Harm {
    MissedEpoch,
    State,
    Index,
}

const HARMS: [Harm; 3] = [Harm::MissedEpoch, Harm::State, Harm::Index];

impl Harm {
    fn strike(self, net: &Net<'_>) {
        net.succeed(&words("testnet kill 3"));
        match self {
            Self::MissedEpoch => {
                end_epoch(net);
                // A replica that knows of a later epoch cannot fetch the last blocks of its own.
                copy(&net.dir().join("node0/data/handovers"), &net.dir().join("node3/data/handovers"));
            }
            Self::State => damage_state(net, 3),
            Self::Index => damage_index(net, 3),
        }
    }
}

fn damage_state(net: &Net<'_>, node: usize) {
    std::fs::write(net.dir().join(format!("node{node}/data/state/checkpoint")), "lost").unwrap();
}

fn damage_index(net: &Net<'_>, node: usize) {
    let files = index_files(net, node);
    assert!(!files.is_empty());
    files.iter().for_each(|file| std::fs::write(file, "").unwrap());
}

fn put(net: &Net<'_>) -> u64 {
    net.json(&words("kv put small 1"))["height"].as_u64().unwrap()
}

fn end_epoch(net: &Net<'_>) {
    let epoch = || net.status().1["nodes"][0]["epoch"].as_u64();
    let (before, rotate) =
        (epoch(), words("--timeout 60s member rotate --dir node0 --key keys/operator.pem"));
    until("keys change", || net.run(&rotate).status.success());
    until("the next epoch", || put(net) > 0 && epoch() > before);
}

/// Whether all members vote, and `node` has and has indexed all blocks.
fn is_repaired(net: &Net<'_>, node: usize) -> bool {
    all_equal(net) && has_first_block(&net.dir().join(format!("node{node}"))) && {
        let (all_vote, status) = net.status();
        all_vote && !status["nodes"][node]["alarms"].to_string().contains("gap")
    }
}

/// Waits for the end of the repair of `node`, and checks what it has left.
fn ends_whole(net: &Net<'_>, node: usize, written: &[Written]) {
    let name = format!("node{node}");
    until("the history is whole", || is_repaired(net, node));
    let has_kept_files = || {
        let mut files = std::fs::read_dir(net.dir().join(&name).join("data/blocks")).unwrap();
        files.any(|file| file.unwrap().file_name().to_string_lossy().contains(".kept-"))
    };
    // The newest of these files is spare only from the next checkpoint on.
    until("the files that were set aside are gone", || !has_kept_files() || put(net) == 0);
    serves(net, node, written);
    assert!(net.verify(&name));
}

/// Starts `node` without the supervisor, and with its usual log.
fn run_by_hand(net: &Net<'_>, node: usize) -> Command {
    let name = format!("node{node}");
    let log = File::options().append(true).open(net.dir().join(&name).join("node.log")).unwrap();
    let mut command = net.command(&["node", "run", "--dir", &name]);
    command.stdout(Stdio::null()).stderr(log);
    command
}

#[test]
fn d9_a_member_takes_a_state_and_its_block_files_come_back_unchanged() {
    let place = Place::new();
    let (net, written) = ledger_with_entries(&place);
    // While the file is open, no new file can get its inode.
    let sealed = File::open(block_file(&net, 3, 1)).unwrap();
    for harm in [Harm::MissedEpoch, Harm::State] {
        harm.strike(&net);
        let installed = count_logged(&net, 3, "state_installed");
        net.succeed(&words("testnet start 3"));
        ends_whole(&net, 3, &written);
        assert!(count_logged(&net, 3, "state_installed") > installed, "{harm:?}");
        let inode = block_file(&net, 3, 1).metadata().unwrap().ino();
        assert_eq!(inode, sealed.metadata().unwrap().ino(), "{harm:?}");
    }
    assert_eq!(count_logged(&net, 3, "executes all blocks"), 0);
}

#[test]
fn d9_members_that_all_lose_their_state_execute_their_own_blocks() {
    let place = Place::new();
    let (net, written) = ledger_with_entries(&place);
    end_epoch(&net);
    let last = (0..10).map(|_| put(&net)).max().unwrap();
    (0..4).for_each(|node| until("the history is whole", || is_repaired(&net, node)));
    net.succeed(&words("testnet down"));
    (0..4).for_each(|node| damage_state(&net, node));
    place.succeed(&words("testnet up net --detach --only 0,1,2,3"));
    until("all members vote", || {
        let why = String::from_utf8(net.run(&words("-o json why")).stdout).unwrap();
        assert!(!why.contains("waiting does not help"), "{why}");
        all_equal(&net)
    });
    assert!(put(&net) > last);
    for node in 0..4 {
        ends_whole(&net, node, &written);
        assert_eq!(count_logged(&net, node, "sets state and blocks aside"), 1);
    }
}

#[test]
fn d4_no_answer_denies_what_the_index_has_yet_to_get() {
    let place = Place::new();
    let net = place.testnet(&words("-n 1 --allow-crash-only --checkpoint-every 4"));
    let operations = r#"{"operations":[{"append":{"topic":"log","entry":"the oldest entry"}}]}"#;
    std::fs::write(net.dir().join("tx.json"), operations).unwrap();
    let signed = net.json(&words("tx submit --dry-run --file tx.json"));
    net.json(&["tx", "submit", "--hex", signed["hex"].as_str().unwrap()]);
    // At the node's pace, these blocks take a quarter of a second. It indexes the older one after them.
    let rows = String::from_iter((0..40).map(|row| format!("key{row},{}\n", "x".repeat(200_000))));
    std::fs::write(net.dir().join("rows.csv"), format!("key,value\n{rows}")).unwrap();
    net.json(&words("kv import rows.csv"));
    let last = put(&net);
    until("the node has stored a later state", || {
        put(&net);
        let state = net.json(&words("verify node0"))["state"].as_str().unwrap().to_owned();
        state.rsplit(' ').next().unwrap().parse::<u64>().is_ok_and(|height| height >= last)
    });
    net.succeed(&words("testnet down"));

    let (address, txid) = (net.api(0), signed["txid"].as_str().unwrap());
    let ask = |request: &str, body: &str| send(&address, request, &format!("Host: {address}\r\n"), body);
    until("the node answers while it indexes", || {
        damage_index(&net, 0);
        let rebuilt = count_logged(&net, 0, "index_rebuilt");
        let _node = Process(run_by_hand(&net, 0).spawn().unwrap());
        // The node listens before it opens its stores, so these requests are its first.
        until("the node listens", || TcpStream::connect(&address).is_ok());
        let asked = [
            ask("GET /v1/status", ""),
            ask(&format!("GET /v1/tx/{txid}?expect=any"), ""),
            ask("GET /v1/topics/log?read=local", ""),
            ask("POST /v1/tx?wait_ms=30000", &signed.to_string()),
        ];
        let [status, outcome, entries, again] = asked.map(Answer::of);
        let waits = outcome.body.contains("yet to fetch or index");
        assert!(waits || outcome.json()["receipt"].is_string(), "{}", outcome.body);
        assert!(entries.status == 503 || entries.body.contains("the oldest entry"), "{}", entries.body);
        assert!(again.status == 503 || again.json()["receipt"].is_string(), "{}", again.body);

        until("the index is whole", || count_logged(&net, 0, "index_rebuilt") > rebuilt);
        assert!(Answer::of(ask("GET /v1/topics/log?read=local", "")).body.contains("the oldest entry"));
        status.body.contains("are not indexed yet")
            && waits
            && entries.body.contains("still fetching or indexing")
    });
}

/// A disk for node3 alone, so that the others keep their power.
struct Disk {
    shim: DiskShim,
    environment: Vec<(&'static str, PathBuf)>,
}

impl Disk {
    fn new(place: &mut Place) -> Self {
        let shim = DiskShim::preload(place);
        Self { shim, environment: std::mem::take(&mut place.environment) }
    }

    /// Runs node3, and cuts its power before its `change`-th change to the disk, or else as soon as its
    /// history is whole. Returns whether the cut has interrupted the node at that change.
    fn cut_at(&self, net: &Net<'_>, change: u32) -> bool {
        let mut command = run_by_hand(net, 3);
        command.envs(self.environment.clone()).env("QUORATE_SHIM_KILL_AT", change.to_string());
        let mut node = Process(command.spawn().unwrap());
        until("the repair ends", || node.0.try_wait().unwrap().is_some() || is_repaired(net, 3));
        let ended = node.0.try_wait().unwrap();
        assert!(ended.is_none_or(|status| status.signal() == Some(SIGKILL)), "{change}: {ended:?}");
        drop(node);
        // An odd change loses all that is not synced, and an even one every other write.
        let mut count = change / 2;
        self.shim.cut_power(|| {
            count += 1;
            change.is_multiple_of(2) && count.is_multiple_of(2)
        });
        ended.is_some()
    }
}

#[test]
fn d9_a_repair_goes_on_after_each_power_cut() {
    let mut place = Place::new();
    let disk = Disk::new(&mut place);
    let (net, written) = ledger_with_entries(&place);
    for harm in HARMS {
        harm.strike(&net);
        let cuts = (5..).step_by(15).take_while(|change| disk.cut_at(&net, *change)).count();
        println!("{harm:?}: {cuts} power cuts");
        assert!(cuts > 0, "{harm:?}");
        net.succeed(&words("testnet start 3"));
        ends_whole(&net, 3, &written);
    }
}

/// Each round has a new ledger, because a repair leaves more files, and the next one would make more changes.
#[test]
#[ignore = "takes minutes; `.ci/full age` runs it"]
fn d9_a_power_cut_at_every_third_change_of_a_repair_loses_nothing() {
    for harm in HARMS {
        let is_cut_short = |change: &u32| {
            println!("{harm:?}: a power cut at change {change}");
            let mut place = Place::new();
            let disk = Disk::new(&mut place);
            let (net, written) = ledger_with_entries(&place);
            harm.strike(&net);
            let is_cut_short = disk.cut_at(&net, *change);
            net.succeed(&words("testnet start 3"));
            ends_whole(&net, 3, &written);
            is_cut_short
        };
        assert!((1..).step_by(3).take_while(is_cut_short).count() > 2, "{harm:?}");
    }
}
