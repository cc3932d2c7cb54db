//! Tests `quorate reopen` and `quorate testnet reopen`. This file has what the tests share.

mod backups;
mod interrupted;
mod lost_quorum;
pub(crate) mod page;
pub(crate) mod past;
mod safeguards;
mod step_by_step;
mod testnets;

use serde_json::Value;
use std::collections::BTreeMap;
use std::fs::File;
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use support::harness::{Net, until, words};

/// The options of a testnet with one replica, which reaches checkpoints soon.
const ALONE: [&str; 5] = ["-n", "1", "--allow-crash-only", "--checkpoint-every", "4"];

/// Runs a command that must succeed, and returns its JSON document.
pub(crate) fn json(net: &Net<'_>, line: &str) -> Value {
    net.json(&words(line))
}

/// Runs a command, and returns its exit code and all that it prints.
fn printed(net: &Net<'_>, line: &str) -> (Option<i32>, String) {
    let output = net.run(&words(line));
    (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

/// Runs a command that must fail with the error `code`, whose texts must contain `says`.
#[track_caller]
fn refused(net: &Net<'_>, line: &str, code: &str, says: &str) {
    let (exit, text) = printed(net, &format!("-q -o json {line}"));
    assert!(
        exit != Some(0) && text.contains(&format!("\"{code}\"")) && text.contains(says),
        "{line}: {text}"
    );
}

/// The options with which a client of the testnet uses the ledger that was reopened into `out`.
pub(crate) fn client_of(out: &str) -> String {
    format!("--genesis {out}/genesis.toml --key keys/client.pem")
}

/// The fencing token of a new grant of a lock.
fn token(net: &Net<'_>, client: &str) -> u64 {
    let line = format!("{client} --timeout 60s lock job -- printenv QUORATE_FENCE");
    let output = net.run(&words(&line));
    let fence = String::from_utf8_lossy(&output.stdout).into_owned();
    fence.trim().rsplit(':').next().unwrap().parse().unwrap_or_else(|_| panic!("{output:?}"))
}

/// The entries of `topic`. The command checks them against the state.
fn entries(net: &Net<'_>, client: &str, topic: &str) -> Vec<String> {
    let read = json(net, &format!("{client} topic read {topic} --consistency current"));
    read["entries"]
        .as_array()
        .unwrap()
        .iter()
        .map(|entry| entry["entry"].as_str().unwrap().to_owned())
        .collect()
}

/// An address of the test's own whose port is free for TCP and UDP.
pub(crate) fn free_address(net: &Net<'_>) -> SocketAddr {
    let ip = net.api(0).parse::<SocketAddr>().unwrap().ip();
    let free = || {
        Some(TcpListener::bind((ip, 0)).unwrap().local_addr().unwrap())
            .filter(|at| UdpSocket::bind(at).is_ok())
    };
    std::iter::repeat_with(free).flatten().next().unwrap()
}

/// Nodes without a supervisor. They are killed when this value is dropped.
#[derive(Default)]
pub(crate) struct Nodes(Vec<(Child, PathBuf)>);

impl Nodes {
    /// Starts a node in each of `dirs`.
    pub(crate) fn start(net: &Net<'_>, dirs: &str) -> Self {
        let mut nodes = Self::default();
        for dir in words(dirs) {
            nodes.add(net, net.command(&["node", "run", "--dir", dir]));
        }
        nodes
    }

    pub(crate) fn add(&mut self, net: &Net<'_>, mut command: Command) {
        let log = tempfile::Builder::new().tempfile_in(net.place.dir.path()).unwrap().keep().unwrap().1;
        self.0.push((command.stderr(File::create(&log).unwrap()).spawn().unwrap(), log));
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        for (child, log) in &mut self.0 {
            let _ = child.kill().and_then(|()| child.wait());
            if std::thread::panicking() {
                eprintln!("{}", std::fs::read_to_string(log).unwrap_or_default());
            }
        }
    }
}

/// Waits until the ledger that `client` names commits.
pub(crate) fn until_it_commits(net: &Net<'_>, client: &str) {
    until("the ledger commits", || printed(net, &format!("{client} kv put alive yes")).0 == Some(0));
}

/// Every name and every byte below some directories.
#[derive(PartialEq)]
struct Image(BTreeMap<PathBuf, Option<Vec<u8>>>);

impl Image {
    fn of(net: &Net<'_>, dirs: &str) -> Self {
        let (mut files, mut waiting) =
            (BTreeMap::new(), words(dirs).into_iter().map(PathBuf::from).collect::<Vec<_>>());
        while let Some(name) = waiting.pop() {
            let path = net.dir().join(&name);
            if path.is_dir() {
                waiting.extend(
                    std::fs::read_dir(&path).unwrap().map(|entry| name.join(entry.unwrap().file_name())),
                );
            }
            files.insert(name, path.is_file().then(|| std::fs::read(&path).unwrap()));
        }
        Self(files)
    }

    /// Checks that exactly the files with the names in `expected` differ in `later`.
    #[track_caller]
    fn assert_changed(&self, later: &Self, expected: &str) {
        let differs = |name: &&PathBuf| self.0.get(*name) != later.0.get(*name);
        let changed = self.0.keys().chain(later.0.keys()).filter(differs);
        let mut changed: Vec<&str> = changed.map(|name| name.to_str().unwrap()).collect();
        changed.sort_unstable();
        changed.dedup();
        assert_eq!(changed, words(expected));
    }
}

/// Flips a bit in the first block of `file`.
fn damage(file: &Path) {
    let mut bytes = std::fs::read(file).unwrap();
    bytes[100] ^= 1;
    std::fs::write(file, bytes).unwrap();
}

/// Deletes the data directories of the nodes in `dirs`.
pub(crate) fn lose_disks(net: &Net<'_>, dirs: &str) {
    for dir in words(dirs) {
        std::fs::remove_dir_all(net.dir().join(dir).join("data")).unwrap();
    }
}

/// Starts the sealed node0 and node1 beside two old nodes with intact disks, each at its old address,
/// with the commands from `program`. Nothing may commit, but `txid` must still have its receipt.
pub(crate) fn old_ledger_stays_still(
    net: &Net<'_>,
    intact: [&str; 2],
    txid: &str,
    program: impl Fn(&[&str]) -> Command,
) {
    let mut nodes = Nodes::default();
    for (index, dir) in ["node0", "node1"].into_iter().chain(intact).enumerate() {
        let address = net.api(index);
        nodes.add(
            net,
            program(&["node", "run", "--dir", dir, "--listen", &address, "--peer-listen", &address]),
        );
    }
    let states = || -> Vec<Value> {
        let (_, status) = net.status();
        let nodes = status["nodes"].as_array().into_iter().flatten();
        let is_linked = |node: &&Value| {
            node["peers"].as_array().is_some_and(|peers| peers.iter().all(|peer| peer["connected"] == true))
        };
        nodes.filter(is_linked).map(|node| node["state"].clone()).collect()
    };
    until("all four are connected", || states().len() == 4 && states()[..2] == ["learner", "learner"]);
    let late = net.run(&words("--timeout 3s kv put late write"));
    assert!(matches!(late.status.code(), Some(7 | 75)), "{late:?}");
    assert_eq!(printed(net, "kv get late --consistency local").0, Some(3));
    assert_eq!(
        json(net, &format!("-e {} tx status {txid} --receipt old.json", net.api(0)))["outcome"],
        "committed"
    );
    net.succeed(&words("receipt verify old.json"));
}
