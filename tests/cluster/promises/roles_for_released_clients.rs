//! Checks that released clients use new ledgers that have roles, budgets and proposals which they do not
//! know. The released command line stands for the released Rust client, on which it is built.
//! `.ci/full upgrades` builds these programs and runs the tests.

use crate::operate::by_hand::set_up;
use crate::promises::upgrades::{OLD, old_is_0_2_or_later, program};
use quorate_client::{Client, Outcome, Session};
use quorate_crypto::{Ed25519Signer, Signer};
use quorate_types::roles::{Budget, DEFAULT, Grant, KeyRange, LedgerChange, Permission, Verb};
use quorate_types::{AccessChange, FailReason, NamedKey, RegistryMode, TransactionResult, governance};
use serde_json::Value;
use std::fs::File;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;
use support::harness::{Place, TIME_LIMIT, appears, signal, until};
use support::process::Process;
use tokio::task::JoinSet;

/// The released programs, in the directory of `place`, which has the ledger's genesis.
struct Released<'p>(&'p Place);

impl Released<'_> {
    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(program(OLD));
        command.args(line.split(' ')).current_dir(self.0.dir.path()).env_clear().stdin(Stdio::null());
        command.env("HOME", self.0.path("old-home")).env("QUORATE_GENESIS", "genesis.toml");
        command.env("PATH", std::env::var_os("PATH").unwrap_or_default()).env("QUORATE_KEY", "acme.pem");
        command
    }

    /// Checks that the command ends with the code `exit`. Returns all that it prints.
    fn run(&self, line: &str, exit: i32) -> String {
        let output = self.command(line).output().unwrap();
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert_eq!(output.status.code(), Some(exit), "{line}: {text}");
        text
    }

    fn python(&self, script: &str) -> Command {
        let mut command =
            Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../target/python/bin/python"));
        command.args(["-c", &format!("{PRELUDE}{script}")]).current_dir(self.0.dir.path());
        command.env("PYTHONPATH", program("QUORATE_OLD_PYTHON"));
        command
    }

    /// Starts streams from the first block on. Each writes to the file of its name.
    fn follow(&self) -> [(&'static str, Process); 3] {
        let streams = [
            ("changes", self.command("-o jsonl kv watch --prefix acme/ --from 1")),
            ("blocks", self.command("-o jsonl block watch --from 1")),
            ("python", self.python(FOLLOW)),
        ];
        streams.map(|(name, mut command)| {
            let file = File::create(self.0.path(name)).unwrap();
            (name, Process(command.stdout(file.try_clone().unwrap()).stderr(file).spawn().unwrap()))
        })
    }
}

fn key(seed: u8) -> Ed25519Signer {
    Ed25519Signer::from_seed(&[seed; 32])
}

/// Writes the key for `seed` to `NAME.pem`, and returns the changes that register it with the role `acme`.
fn register(place: &Place, name: &str, seed: u8) -> [LedgerChange; 2] {
    let (file, client) = (place.path(&format!("{name}.pem")), key(seed).public_key());
    std::fs::write(&file, key(seed).to_pem().as_bytes()).unwrap();
    std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o600)).unwrap();
    let added = AccessChange::AddClient(NamedKey { name: name.into(), key: client });
    [added.into(), LedgerChange::GiveRole { role: "acme".into(), client }]
}

async fn propose(operator: &Client, changes: &[LedgerChange]) {
    let outcome = operator.execute_payload(governance::APP, &LedgerChange::to_payload(changes)).await;
    outcome.unwrap().committed().unwrap();
}

/// Takes all rights from `default`. `acme.pem` has no limit, and `poor.pem` 1,000 bytes a day.
async fn give_roles(place: &Place, operator: &Client) {
    let mut changes = vec![
        AccessChange::SetRegistry(RegistryMode::Closed).into(),
        LedgerChange::RemoveGrant { role: DEFAULT.into(), grant: Grant::EVERYTHING },
        LedgerChange::SetBudget { role: DEFAULT.into(), budget: Budget(1_000) },
        LedgerChange::SetBudget { role: "rich".into(), budget: Budget::UNLIMITED },
    ];
    for verb in [Verb::Read, Verb::Write, Verb::Lock] {
        let permission = Permission { app: Some("kv".into()), verb, range: Some(KeyRange::prefix(b"acme/")) };
        let grants = permission.grants().unwrap().into_iter();
        changes.extend(grants.map(|grant| LedgerChange::AddGrant { role: "acme".into(), grant }));
    }
    changes.extend([register(place, "acme", 1), register(place, "poor", 2)].concat());
    changes.push(LedgerChange::GiveRole { role: "rich".into(), client: key(1).public_key() });
    propose(operator, &changes).await;
}

/// The id of a transaction that failed in its block for the budget. Gateways admit such a transaction
/// only before they have executed the one that exhausts the budget, so this may take several clients.
async fn failed_for_the_budget(place: &Place, operator: &Client) -> String {
    for seed in 10..40 {
        propose(operator, &register(place, &format!("hasty{seed}"), seed)).await;
        let client = operator.signing_as(key(seed), Session::random()).with_timeout(Duration::from_secs(5));
        let mut puts = JoinSet::new();
        for client in vec![client; 4] {
            puts.spawn(async move { client.kv().put("acme/hasty", [0; 100]).await });
        }
        for outcome in puts.join_all().await {
            if let Ok(Outcome::Failed(failed)) = outcome {
                let (reason, output) = (FailReason::LimitExceeded, vec![0; 4]);
                assert_eq!(
                    failed.verified.result,
                    TransactionResult::Failed { reason, operation: 0, output }
                );
                return failed.verified.id.to_string();
            }
        }
    }
    panic!("no transaction failed for the budget");
}

/// Has the ledger refuse a change of roles. Then leaves two proposals pending: one of a new kind, and
/// one that released clients know.
async fn leave_proposals(operator: &Client) {
    let take = [LedgerChange::TakeRole { role: "none".into(), client: key(1).public_key() }];
    let refused = operator.execute_payload(governance::APP, &LedgerChange::to_payload(&take)).await;
    assert!(matches!(refused, Ok(Outcome::Failed(_))), "{refused:?}");
    let second = NamedKey { name: "second".into(), key: key(3).public_key() };
    let added = AccessChange::AddOperator { operator: second, spare_of: None };
    propose(operator, &[added.into(), AccessChange::SetApprovals(2).into()]).await;
    propose(operator, &[LedgerChange::SetBudget { role: "acme".into(), budget: Budget(5) }]).await;
    propose(operator, &[AccessChange::FreezeClient(key(2).public_key()).into()]).await;
}

/// The ledger's genesis must be `genesis.toml` in `place`.
fn released_clients_use_the_ledger(place: &Place, operator_key: &Path) {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let builder = Client::builder().genesis_file(place.path("genesis.toml")).unwrap().timeout(TIME_LIMIT);
    let operator = runtime.block_on(builder.key_file(operator_key).unwrap().connect()).unwrap();
    runtime.block_on(give_roles(place, &operator));
    let released = Released(place);
    let mut streams = released.follow();
    let over_budget = runtime.block_on(failed_for_the_budget(place, &operator));
    runtime.block_on(leave_proposals(&operator));

    released.run("--timeout 60s kv put acme/a 1 --receipt committed.json", 0);
    released.run("receipt verify committed.json", 0);
    assert!(released.run("--timeout 60s kv put beta/a 1 --receipt failed.json", 5).contains("Q0417"));
    assert!(released.run("receipt verify failed.json", 0).contains("failed"));
    assert!(released.run(&format!("tx status {over_budget}"), 0).contains("failed"));
    assert_eq!(released.run("-q --timeout 60s kv get acme/a", 0).trim(), "1");
    released.run("--timeout 60s lock acme/job -- true", 0);
    assert!(released.run("--timeout 60s lock beta/job -- true", 125).contains("Q0417"));
    released.run(&format!("--timeout 60s -k poor.pem kv put acme/long {}", "x".repeat(5_000)), 0);
    until("every gateway knows that the budget is exhausted", || {
        let status: Value =
            serde_json::from_slice(&released.command("-o json status").output().unwrap().stdout).unwrap();
        let nodes = status["nodes"].as_array().unwrap();
        nodes.iter().all(|node| node["executed"].is_u64() && node["executed"] == nodes[0]["executed"])
    });
    // A client that knows no budgets takes the gateways for busy, until its timeout.
    let code = if old_is_0_2_or_later() { "Q0502" } else { "Q0504" };
    let refused = released.run("--timeout 5s -k poor.pem kv put acme/more 1", 75);
    assert!(refused.contains(code), "{refused}");
    if released.command("operator --help").output().unwrap().status.success() {
        let listed: Value = serde_json::from_str(&released.run("-q -o json operator list", 0)).unwrap();
        let known = if old_is_0_2_or_later() { 2 } else { 1 };
        assert_eq!(listed["proposals"].as_array().unwrap().len(), known, "{listed}");
    }
    let output = released.python(USE).arg(over_budget).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

    let end: Value = serde_json::from_str(&released.run("-q -o json kv put acme/end 1", 0)).unwrap();
    for (name, process) in &mut streams {
        let sign =
            if *name == "blocks" { format!("\"height\":{}", end["height"]) } else { "acme/end".into() };
        until(&format!("the released client sees the end in its {name}"), || {
            let seen = std::fs::read_to_string(place.path(name)).unwrap();
            assert!(process.0.try_wait().unwrap().is_none(), "{name}: {seen}");
            seen.contains(&sign)
        });
    }
}

/// A running `quorate dev`, which stops its replicas when it is asked to end.
struct Dev(std::process::Child);

impl Drop for Dev {
    fn drop(&mut self) {
        signal(&self.0, "-TERM");
        let _ = self.0.wait();
    }
}

#[test]
#[ignore = "needs the program and the Python client of an older version: see the top of upgrades.rs"]
fn on_a_ledger_from_dev() {
    let place = Place::new();
    let arguments =
        ["dev", "--no-console", "--port", "0", "--address", &place.address, "--ready-file", "ready"];
    let mut dev = Dev(place.command(&arguments).stderr(Stdio::null()).spawn().unwrap());
    appears(&place.path("ready"), &mut dev.0);
    let ready = || std::fs::read_to_string(place.path("ready")).unwrap();
    until("the file names the directory", || ready().ends_with('\n'));
    let dir = place.path(ready().trim());
    std::fs::copy(dir.join("genesis.toml"), place.path("genesis.toml")).unwrap();
    released_clients_use_the_ledger(&place, &dir.join("keys/operator.pem"));
}

#[test]
#[ignore = "needs the program and the Python client of an older version: see the top of upgrades.rs"]
fn on_a_ledger_from_testnet_new() {
    let place = Place::new();
    let net = place.testnet(&[]);
    std::fs::copy(net.dir().join("genesis.toml"), place.path("genesis.toml")).unwrap();
    released_clients_use_the_ledger(&place, &net.dir().join("keys/operator.pem"));
}

#[test]
#[ignore = "needs the program and the Python client of an older version: see the top of upgrades.rs"]
fn on_a_ledger_from_genesis_new() {
    let place = Place::new();
    let operator = place.succeed(&["key", "new", "--role", "operator", "--out", "operator.pem"]);
    let _nodes = set_up(&place, &["--operator", operator.trim()], |_| String::new());
    until("all four vote", || place.run(&["--genesis", "genesis.toml", "status"]).status.success());
    place.succeed(&["--genesis", "genesis.toml", "-k", "operator.pem", "--timeout", "60s", "rules", "raise"]);
    released_clients_use_the_ledger(&place, &place.path("operator.pem"));
}

const PRELUDE: &str = r#"
import os
import sys
import quorate_client
from quorate_client import Client, Committed, Failed, Get, Put, Unknown

assert quorate_client.__file__.startswith(os.environ["PYTHONPATH"]), quorate_client.__file__
ledger = Client("genesis.toml", key="acme.pem", timeout=60)
"#;

/// Prints the keys that each block changes.
const FOLLOW: &str = r#"
for block in ledger.blocks(start=1):
    print([change.key.decode() for change in block.changes()], flush=True)
"#;

/// The argument is the id of a transaction that failed for the budget.
const USE: &str = r#"
assert isinstance(ledger.put("acme/python", "1"), Committed)
assert ledger.get_current("acme/python").value == b"1"
denied = ledger.execute([Put(b"acme/b", b"1"), Get(b"beta/a")])
assert isinstance(denied, Failed) and denied.outputs == [] and denied.verified.result.operation == 1, denied
over = ledger.outcome(bytes.fromhex(sys.argv[1]))
assert isinstance(over, Failed) and over.outputs == [] and over.verified.result.reason == 4, over
with ledger.lock("acme/python"):
    pass
with Client("genesis.toml", key="poor.pem") as poor:
    busy = poor.execute([Put(b"acme/more", b"1")], timeout=2)
    assert busy.over_budget if hasattr(quorate_client, "OverBudgetError") else isinstance(busy, Unknown), busy
if hasattr(ledger, "proposals"):
    known = [kind for kind in ("FreezeClient", "SetBudget") if hasattr(quorate_client, kind)]
    assert sorted(type(proposal.changes[0]).__name__ for proposal in ledger.proposals()) == known
ledger.close()
"#;
