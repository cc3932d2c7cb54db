//! Tests upgrades, on testnets whose replicas run different versions of the program. `QUORATE_OLD`
//! is the path of the previous release's binary, and `QUORATE_OLD_PYTHON` and `QUORATE_OLD_JS` are the folders
//! of its clients.
//! `QUORATE_NEXT` is the path of a binary that supports one more rules version than this build.
//! `.ci/full upgrades` builds these binaries, and runs the tests.

mod directories;
mod lists;
mod terms;
mod under_load;
mod users;

use super::released_clients::{old_python, old_testnet};
use quorate_client::Outcome;
use quorate_types::{
    Approval, Declaration, FailReason, LedgerTime, PublicKey, Raise, RaiseTarget, Signature, StoreId,
    TransactionResult, governance, raise,
};
use std::fs::File;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use support::harness::{Net, Place, all_equal, has_first_block, same_in_all, until};

/// The path in the environment variable `variable`, or this build's binary if `variable` is `THIS`.
pub(crate) fn program(variable: &str) -> PathBuf {
    match variable {
        THIS => PathBuf::from(env!("CARGO_BIN_EXE_quorate")),
        _ => std::env::var_os(variable).unwrap_or_else(|| panic!("{variable} is not set")).into(),
    }
}

const THIS: &str = "this";
pub(crate) const OLD: &str = "QUORATE_OLD";
const NEXT: &str = "QUORATE_NEXT";

/// A testnet without a supervisor, in which each replica can run a different version of the
/// program.
struct Mixed<'p> {
    net: Net<'p>,
    replicas: Vec<Option<Child>>,
}

impl<'p> Mixed<'p> {
    fn start(place: &'p Place, programs: [&str; 4]) -> Self {
        Self::of(old_testnet(place), programs)
    }

    fn of(net: Net<'p>, programs: [&str; 4]) -> Self {
        let mut mixed = Self { net, replicas: vec![None, None, None, None] };
        for (node, program) in programs.into_iter().enumerate() {
            mixed.run(node, program);
        }
        until("all vote", || mixed.net.status().0);
        mixed
    }

    fn command(&self, which: &str, arguments: &[&str]) -> Command {
        let mut command = self.net.place.command_of(&program(which), arguments);
        command.current_dir(self.net.dir());
        command
    }

    fn run(&mut self, node: usize, which: &str) {
        let log = self.net.dir().join(format!("node{node}/node.log"));
        let log = File::options().create(true).append(true).open(log).unwrap();
        let mut command = self.command(which, &["node", "run", "--dir", &format!("node{node}")]);
        self.replicas[node] =
            Some(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log).spawn().unwrap());
    }

    fn stop(&mut self, node: usize) {
        let mut replica = self.replicas[node].take().unwrap();
        support::harness::signal(&replica, "-TERM");
        replica.wait().unwrap();
    }

    /// Starts a replica that is expected to exit by itself. Waits for the exit, and returns the
    /// exit status.
    fn ends(&mut self, node: usize, which: &str) -> ExitStatus {
        self.run(node, which);
        let replica = self.replicas[node].as_mut().unwrap();
        until("the replica exits", || replica.try_wait().unwrap().is_some());
        self.replicas[node].take().unwrap().wait().unwrap()
    }

    /// Replaces the program of a replica, as docs/operate/upgrading.md describes.
    fn upgrade(&mut self, node: usize, which: &str) {
        self.stop(node);
        self.run(node, which);
        until("all replicas vote after the upgrade", || self.net.status().0);
    }

    /// The view of all replicas. Under load one may be catching up, so this waits until all vote.
    fn views(&self) -> Option<u64> {
        let mut view = None;
        until("all replicas vote in one view", || {
            view = same_in_all(&self.net, "view");
            view.is_some()
        });
        view
    }

    /// Checks that all replicas have the same blocks, and that executing these blocks again
    /// produces the same headers.
    fn verify_ledger(mut self) {
        let is_whole = |node| has_first_block(&self.net.dir().join(format!("node{node}")));
        until("all replicas have the same blocks", || all_equal(&self.net) && (0..4).all(is_whole));
        (0..4).for_each(|node| self.stop(node));
        for node in ["node0", "node1", "node2", "node3"] {
            self.net.succeed(&["verify", node, "--replay"]);
            self.net.succeed(&["verify", "compare", "node0", node]);
        }
    }
}

impl Drop for Mixed<'_> {
    fn drop(&mut self) {
        for replica in self.replicas.iter_mut().flatten() {
            let _ = replica.kill();
            let _ = replica.wait();
        }
    }
}

/// Starts clients that send transactions while the test upgrades replicas.
fn load(mixed: &Mixed<'_>) -> Child {
    let mut command = mixed.command(THIS, &["-q", "tx", "bench", "-c", "4", "-d", "300s"]);
    command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap()
}

fn end(mut load: Child) {
    let _ = load.kill();
    let _ = load.wait();
}

/// A transaction tries to raise the rules version, but the required signatures are missing or
/// invalid. Checks that the old and the new program both treat the transaction as malformed, so
/// that their replicas do not diverge.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the program of an older version: see the top of this file"]
async fn an_early_raise_does_not_fork_the_ledger() {
    let place = Place::new();
    for upgraded in 0..4 {
        let programs = [0, 1, 2, 3].map(|node| if node < upgraded { THIS } else { OLD });
        let mut mixed = Mixed::start(&place, programs);
        let load = load(&mixed);
        let view = mixed.views();
        let client = mixed.net.builder().connect().await.unwrap();
        for declared in [0, 4] {
            let garbage = Signature([7; 64]);
            let until = LedgerTime(u64::MAX);
            let asked = Raise {
                target: RaiseTarget { application: raise::LEDGER.to_owned(), version: 2, until },
                approvals: vec![Approval { key: PublicKey([1; 32]), signature: garbage }],
                declarations: client
                    .trust()
                    .members()
                    .iter()
                    .take(declared)
                    .map(|(_, member)| Declaration {
                        vote: member.vote,
                        store: StoreId([0; 16]),
                        signature: garbage,
                    })
                    .collect(),
            };
            let signed = client.sign_payload(governance::APP, asked.to_payload()).unwrap();
            let Outcome::Failed(done) = client.submit(signed).await.unwrap() else {
                panic!("the invalid raise did not fail")
            };
            let malformed =
                TransactionResult::Failed { reason: FailReason::Malformed, operation: 0, output: vec![] };
            assert_eq!(done.verified.result, malformed);
        }
        until("all replicas have the same blocks", || all_equal(&mixed.net));
        assert_eq!(mixed.views(), view, "with {upgraded} upgraded");
        for node in upgraded..4 {
            mixed.upgrade(node, THIS);
        }
        mixed.net.succeed(&["rules", "raise"]);
        end(load);
        mixed.verify_ledger();
        std::fs::remove_dir_all(place.path("net")).unwrap();
    }
}

/// Before, during and after the upgrade, a client sends two transactions that only the next version
/// of the ledger's rules allows: one uses a new operation, and the other a longer key. These
/// transactions get into blocks while some replicas still run the older program. (A real ledger
/// must cope with that, because a Byzantine primary can propose any transaction.) Both programs
/// must compute the same result: the transactions fail until the rules version is raised.
#[test]
#[ignore = "needs the program of a newer version: see the top of this file"]
fn operations_of_the_next_rules_fail_until_the_raise() {
    let place = Place::new();
    let mut mixed = Mixed::of(place.new_testnet(&["--checkpoint-every", "16"]), [THIS; 4]);
    let load = load(&mixed);
    let long = "k".repeat(1_500);
    let put = |mixed: &Mixed<'_>, key: &str| {
        let command = &mut mixed.command(NEXT, &["-q", "--timeout", "30s", "kv", "put", key, "x"]);
        command.output().unwrap().status.success()
    };
    for node in 0..4 {
        assert!(!put(&mixed, "trial:early") && !put(&mixed, &long));
        mixed.upgrade(node, NEXT);
    }
    assert!(!put(&mixed, "trial:early") && !put(&mixed, &long));
    assert!(mixed.command(NEXT, &["-q", "rules", "raise"]).status().unwrap().success());
    assert!(put(&mixed, "trial:now") && put(&mixed, &long));
    // This build does not support the new rules. So it must refuse to start, and leave the store
    // unchanged.
    mixed.stop(0);
    let meta = mixed.net.dir().join("node0/data/META.toml");
    let before = std::fs::read_to_string(&meta).unwrap();
    assert_eq!(mixed.ends(0, THIS).code(), Some(9));
    assert_eq!(std::fs::read_to_string(&meta).unwrap(), before);
    mixed.run(0, NEXT);
    until("all vote", || mixed.net.status().0);
    end(load);
    until("all replicas have the same blocks", || all_equal(&mixed.net));
    (0..4).for_each(|node| mixed.stop(node));
    for node in ["node0", "node1", "node2", "node3"] {
        assert!(mixed.command(NEXT, &["-q", "verify", node, "--replay"]).status().unwrap().success());
    }
    assert_eq!(mixed.net.fail(&["verify", "node0", "--replay"], 9)["code"], "Q0808");
}

/// A raise stops at the newest rules that every member knows, so all can still go back.
#[test]
#[ignore = "needs the program of an older version: see the top of this file"]
fn members_go_back_after_a_raise_to_rules_that_the_old_program_knows() {
    let place = Place::new();
    let mut mixed = Mixed::start(&place, [THIS, THIS, THIS, OLD]);
    let load = load(&mixed);
    mixed.net.succeed(&["rules", "raise"]);
    until("the ledger follows the newest rules of the old program", || {
        let rules = &mixed.net.status().1["nodes"][3]["rules"][0];
        rules["active"].is_u64() && rules["active"] == rules["known"]
    });
    (0..3).for_each(|node| mixed.upgrade(node, OLD));
    end(load);
    mixed.verify_ledger();
}

/// Old clients can still verify a ledger's answers after its rules version has been raised.
#[test]
#[ignore = "needs the program of an older version: see the top of this file"]
fn old_clients_verify_answers_of_a_raised_ledger() {
    let place = Place::new();
    let mixed = Mixed::start(&place, [THIS; 4]);
    mixed.net.succeed(&["rules", "raise"]);
    let old = |arguments: &[&str]| mixed.command(OLD, &[&["-q"], arguments].concat()).output().unwrap();
    for (arguments, exit) in [
        (&["kv", "put", "a", "1", "--receipt", "committed.json"][..], 0),
        (&["kv", "cas", "a", "2", "--expect", "9", "--receipt", "failed.json"], 4),
        (&["kv", "get", "a", "--consistency", "proven", "--receipt", "state.json"], 0),
    ] {
        let output = old(arguments);
        assert_eq!(
            output.status.code(),
            Some(exit),
            "{arguments:?}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        let verified = old(&["receipt", "verify", arguments.last().unwrap()]);
        assert!(verified.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&verified.stderr));
    }
    mixed.verify_ledger();
}

/// Runs the Python client of the old version, from the directory that QUORATE_OLD_PYTHON names.
#[test]
#[ignore = "needs the Python client of an older version: see the top of this file"]
fn the_old_python_client_verifies_answers_of_a_raised_ledger() {
    let place = Place::new();
    let mixed = Mixed::start(&place, [THIS; 4]);
    mixed.net.succeed(&["rules", "raise"]);
    let output = old_python(&mixed.net, OLD_PYTHON).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    mixed.verify_ledger();
}

const OLD_PYTHON: &str = r#"
import os
import quorate_client
from quorate_client import Client, Committed, Failed, Genesis, Put, Receipt, Trust

assert quorate_client.__file__.startswith(os.environ["PYTHONPATH"]), quorate_client.__file__
trust = Trust.of(Genesis.read("genesis.toml"))
with Client("genesis.toml", key="keys/client.pem") as ledger:
    committed = ledger.put("hello", "world")
    assert isinstance(committed, Committed), committed
    failed = ledger.cas("hello", expected="nobody", value="there")
    assert isinstance(failed, Failed), failed
    for outcome in (committed, failed):
        receipt = Receipt.from_json(outcome.receipt.to_json())
        assert receipt.verify(trust).height == outcome.height
    assert ledger.get_proven("hello").value == b"world"
    with ledger.lock("job") as held:
        assert isinstance(ledger.execute([held.guard, Put(b"report", b"done")]), Committed)
    for block in ledger.blocks(start=1):
        if any(change.key == b"report" for change in block.changes()):
            break
"#;
