//! Tests `quorate proposal` and `--wait` as several operators use them.

use crate::faults::clocks::SharedClock;
use crate::tools::commands::check;
use serde_json::{Value, json};
use std::fs::File;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use support::harness::{Net, Place, signal, until};

const DAY: i64 = 24 * 3_600;

/// The words of `line`, signed by the operator with this `number`.
fn as_operator(number: usize, line: &str) -> Vec<&str> {
    let key = ["keys/operator.pem", "keys/operator2.pem", "keys/operator3.pem"][number - 1];
    line.split(' ').chain(["--key", key]).collect()
}

/// Runs a command that must succeed. Returns its stdout, followed by its stderr.
pub(crate) fn text(net: &Net<'_>, operator: usize, line: &str) -> String {
    let output = net.run(&[&["--timeout", "60s"], &as_operator(operator, line)[..]].concat());
    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(output.status.success(), "{line}: {said}");
    said
}

/// Runs a command that must succeed. Returns its document, which must match its schema.
pub(crate) fn json(net: &Net<'_>, operator: usize, line: &str) -> Value {
    let document = net.json(&as_operator(operator, line));
    check(net.place, &document);
    document
}

pub(crate) fn refusal(net: &Net<'_>, operator: usize, line: &str, exit: i32) -> String {
    net.fail(&[&["--timeout", "60s"], &as_operator(operator, line)[..]].concat(), exit).to_string()
}

pub(crate) fn propose(net: &Net<'_>, operator: usize, line: &str) -> String {
    json(net, operator, line)["proposal"].as_str().unwrap().to_owned()
}

pub(crate) fn approve(net: &Net<'_>, operator: usize, id: &str) -> Value {
    json(net, operator, &format!("proposal approve {id}"))
}

pub(crate) fn show(net: &Net<'_>, id: &str) -> Value {
    json(net, 1, &format!("proposal show {id}"))
}

pub(crate) fn new_key(net: &Net<'_>, name: &str) -> String {
    text(net, 1, &format!("-q key new --out {name}.pem")).trim().to_owned()
}

#[track_caller]
pub(crate) fn has(said: &str, parts: &[&str]) {
    for part in parts {
        assert!(said.contains(part), "{part:?} is missing from:\n{said}");
    }
}

/// A command with `--wait` that runs in the background.
struct Waiting {
    process: Child,
    log: PathBuf,
}

impl Waiting {
    /// Starts the command, and returns once it waits.
    fn start(net: &Net<'_>, operator: usize, line: &str) -> Self {
        let log = net.dir().join("waiting.log");
        let file = File::create(&log).unwrap();
        let mut command = net.command(&as_operator(operator, line));
        let process = command.arg("--wait").stdout(file.try_clone().unwrap()).stderr(file).spawn().unwrap();
        let mut waiting = Self { process, log };
        waiting.until_it_says("waiting: ");
        waiting
    }

    fn said(&self) -> String {
        String::from_utf8_lossy(&std::fs::read(&self.log).unwrap()).into_owned()
    }

    fn until_it_says(&mut self, part: &str) {
        until(part, || {
            let has_ended = self.process.try_wait().unwrap().is_some();
            let said = self.said();
            assert!(said.contains(part) || !has_ended, "{said}");
            said.contains(part)
        });
    }

    /// The id that the command asks the other operators to approve.
    fn id(&self) -> String {
        self.said().split_once("quorate proposal approve ").unwrap().1[..64].to_owned()
    }

    fn ends_with(mut self, exit: i32) -> String {
        until("the wait ends", || self.process.try_wait().unwrap().is_some());
        assert_eq!(self.process.wait().unwrap().code(), Some(exit), "{}", self.said());
        self.said()
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[test]
fn operators_read_approve_withdraw_and_wait_for_changes_of_access() {
    let mut place = Place::new();
    let clock = SharedClock::preload(&mut place);
    clock.set(-2 * DAY);
    let net = place.testnet(&["-n", "1", "--allow-crash-only", "--operators", "3"]);
    assert_eq!(json(&net, 1, "proposal list")["proposals"], json!([]));
    a_batch_shows_every_client(&net);
    a_wait_ends_with_its_proposal(&net);
    a_script_gets_one_document(&net);
    a_proposal_with_enough_approvals_has_a_way_out(&net);
    an_impossible_proposal_has_a_way_out(&net);

    // No block tells an idle ledger that the deadline has passed.
    let waiting = Waiting::start(&net, 1, "operator set --registry open");
    let id = waiting.id();
    clock.set(0);
    has(&waiting.ends_with(4), &["did not take effect", "it expired on"]);
    assert_eq!(show(&net, &id)["state"], "expired");
    assert_eq!(json(&net, 1, "proposal list")["proposals"], json!([]));
    assert_ne!(propose(&net, 1, "operator set --registry open"), id);

    // An operator who completes their own removal cannot read the result on a private ledger.
    approve(&net, 2, &propose(&net, 1, "operator set --registry private"));
    approve(&net, 2, &propose(&net, 1, &format!("operator add ann {}", new_key(&net, "ann"))));
    assert!(approve(&net, 2, &propose(&net, 1, "operator remove operator2"))["effective_from"].is_number());
}

fn a_batch_shows_every_client(net: &Net<'_>) {
    let keys: Vec<String> = (0..5).map(|number| new_key(net, &format!("till{number}"))).collect();
    let lines: String =
        keys.iter().enumerate().map(|(number, key)| format!("till{number},{key}\n")).collect();
    std::fs::write(net.dir().join("clients.csv"), lines).unwrap();
    let waiting = Waiting::start(net, 1, "client add --file clients.csv");
    let id = waiting.id();
    has(&waiting.said(), &["1 of the 2 approvals needed"]);

    let row = |operator| text(net, operator, "proposal list").lines().nth(1).unwrap().to_owned();
    has(&row(1), &[&id, "you approved", "5 clients are registered"]);
    has(&row(2), &["needs your approval"]);
    has(&text(net, 1, "member list"), &["quorate proposal list", &net.api(0)]);
    let operators = [1, 2].map(|number| text(net, 1, &format!("-q key show {}", as_operator(number, "")[2])));
    let shown = text(net, 2, &format!("proposal show {}", &id[..6]));
    has(&shown, &keys.iter().map(String::as_str).collect::<Vec<_>>());
    has(&shown, &[&format!("proposed by   operator ({})", operators[0].trim()), "expires on"]);
    has(&shown, &[&format!("not yet by    operator2 ({})", operators[1].trim())]);
    assert_eq!(show(net, &id)["changes"][4]["key"], keys[4]);

    has(&refusal(net, 2, &format!("proposal approve {}", &id[..31]), 1), &["at least 32 digits"]);
    has(&refusal(net, 1, &format!("proposal approve {id}"), 4), &["one of operator2, operator3 runs"]);
    has(&text(net, 2, &format!("proposal approve {}", &id[..32])), &[&keys[4], "(from block"]);
    has(&waiting.ends_with(0), &["5 clients are registered (from block"]);
    net.json(&["kv", "put", "a", "1", "--key", "till4.pem"]);
    let ended = show(net, &id);
    assert_eq!((&ended["state"], &ended["in_force"]), (&json!("carried-out"), &json!(true)), "{ended}");
    has(&refusal(net, 3, &format!("proposal approve {id}"), 4), &["was carried out in block"]);
    has(&refusal(net, 1, &format!("proposal show {}", "0".repeat(64)), 3), &["there is no proposal"]);
}

fn a_wait_ends_with_its_proposal(net: &Net<'_>) {
    let waiting = Waiting::start(net, 1, "operator set --registry private --view-timeout 700ms");
    let id = waiting.id();
    signal(&waiting.process, "-INT");
    has(&waiting.ends_with(130), &["the proposal stays", &format!("quorate proposal show {id} --wait")]);
    let registry = &show(net, &id)["changes"][0];
    assert_eq!((&registry["before"], &registry["after"]), (&json!("closed"), &json!("private")));
    let late = net.fail(&["--timeout", "2s", "proposal", "show", &id, "--wait"], 75);
    assert_eq!(late["txid"], id);

    let waiting = Waiting::start(net, 2, &format!("proposal show {id}"));
    has(&refusal(net, 2, &format!("proposal withdraw {id}"), 4), &["only operator (qpk1"]);
    assert_eq!(json(net, 1, &format!("proposal withdraw {}", &id[..4]))["proposal"], id);
    has(&waiting.ends_with(4), &["now: closed", "was withdrawn by its proposer in block"]);
    assert_eq!(show(net, &id)["state"], "withdrawn");
}

fn a_script_gets_one_document(net: &Net<'_>) {
    let mut command = net.command(&as_operator(1, "-o json client remove till2 --wait"));
    let waiting = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut id = Value::Null;
    until("the proposal is made", || {
        id = net.json(&["proposal", "list"])["proposals"][0]["id"].clone();
        id.is_string()
    });
    json(net, 2, &format!("operator approve {}", id.as_str().unwrap()));
    let output = waiting.wait_with_output().unwrap();
    assert_eq!(String::from_utf8_lossy(&output.stderr), "");
    let document: Value = serde_json::from_slice(&output.stdout).unwrap();
    check(net.place, &document);
    assert!(document["proposal"] == id && document["effective_from"].is_number(), "{document}");
}

fn a_proposal_with_enough_approvals_has_a_way_out(net: &Net<'_>) {
    approve(net, 2, &propose(net, 1, "operator approvals 3"));
    let id = propose(net, 1, "client freeze till0");
    assert_eq!(approve(net, 2, &id)["approvals"], 2);
    let rotation = propose(net, 3, "member rotate --dir node0");
    approve(net, 2, &rotation);
    has(&refusal(net, 2, "member rotate --dir node0", 4), &["proposed already"]);
    // The ledger itself would take the second of three approvals.
    let (doomed, removal) = (propose(net, 1, "client freeze till3"), propose(net, 1, "client remove till3"));
    for operator in [2, 3] {
        approve(net, operator, &removal);
    }
    let withdraw = format!("proposal withdraw {doomed}");
    let refused = refusal(net, 2, &format!("proposal approve {doomed}"), 4);
    has(&refused, &["cannot be carried out", "client till3", &withdraw]);
    assert_eq!(show(net, &doomed)["approvals"], 1);
    json(net, 1, &withdraw);
    let lower = propose(net, 1, "operator approvals 2");
    approve(net, 2, &lower);
    assert!(json(net, 3, &format!("proposal approve {lower} --wait"))["effective_from"].is_number());

    let ways = [format!("operator3 runs: quorate proposal approve {id}"), format!("proposal withdraw {id}")];
    let ways = ways.each_ref().map(String::as_str);
    has(&refusal(net, 2, &format!("proposal approve {id}"), 4), &ways);
    has(&text(net, 2, "operator list"), &ways);
    assert_eq!(show(net, &id)["stuck"], true);
    // The two approvers need nobody else.
    assert!(approve(net, 1, &propose(net, 2, "client freeze till0"))["effective_from"].is_number());
    json(net, 1, &format!("proposal withdraw {id}"));

    has(
        &text(net, 2, "member list"),
        &[&format!("operator3 first runs: quorate proposal withdraw {rotation}")],
    );
    let again = propose(net, 2, "member rotate --dir node0");
    json(net, 2, &format!("member withdraw {again}"));
    json(net, 3, &format!("proposal withdraw {rotation}"));
}

fn an_impossible_proposal_has_a_way_out(net: &Net<'_>) {
    let id = propose(net, 3, "client freeze till1");
    approve(net, 2, &propose(net, 1, "client remove till1"));
    let waiting = Waiting::start(net, 3, &format!("proposal show {id}"));
    until("the wait repeats the warning", || waiting.said().matches("cannot be carried out").count() == 2);
    let way_out = ["only operator3 (qpk1", &format!("quorate proposal withdraw {id}")];
    let shown = text(net, 1, &format!("proposal show {id}"));
    has(&shown, &way_out);
    has(&shown, &["cannot be carried out as the ledger stands: client till1"]);
    has(&refusal(net, 1, &format!("proposal approve {id}"), 4), &way_out);

    let removal = propose(net, 1, "operator remove operator3");
    has(&text(net, 2, &format!("proposal approve {removal}")), &["a change needs 2 of the 2 operators"]);
    has(&waiting.ends_with(4), &["was cancelled, because block"]);
}

#[test]
fn a_terminal_gets_a_bar() {
    if support::needs::lacks(&["script"]) {
        return;
    }
    let place = Place::new();
    let net = place.testnet(&["-n", "1", "--allow-crash-only", "--operators", "2"]);
    let id = propose(&net, 1, "operator approvals 1");
    let (line, log) = (format!("\"$Q\" proposal show {id} --wait"), net.dir().join("terminal.log"));
    let mut script = Command::new("script");
    script.args(["-qefc", &line, "/dev/null"]).current_dir(net.dir()).env_clear();
    script.env("Q", env!("CARGO_BIN_EXE_quorate")).env("TERM", "xterm").env("HOME", place.path("home"));
    script.env("PATH", std::env::var_os("PATH").unwrap_or_default());
    let process = script.stdin(Stdio::piped()).stdout(File::create(&log).unwrap()).spawn().unwrap();
    let mut waiting = Waiting { process, log };
    waiting.until_it_says("█░");
    approve(&net, 2, &id);
    has(&waiting.ends_with(0), &["one operator must approve each change (from block"]);
}

#[test]
fn a_wait_for_new_keys_outlasts_a_gateway_and_the_epoch() {
    let place = Place::new();
    let net = place.testnet(&["--operators", "2", "--checkpoint-every", "16"]);
    let proposed = text(&net, 1, "member rotate --dir node3");
    let id = &proposed.split_once("quorate proposal approve ").unwrap().1[..64];
    let [old, new] = ["vote", "vote.next"].map(|key| text(&net, 1, &format!("-q key show node3/{key}.pem")));
    has(&text(&net, 2, "operator list"), &[id, new.trim(), "by operator;", "expires on"]);

    let mut waiting = Waiting::start(&net, 1, &format!("proposal show {id}"));
    let changed = format!("vote key        {new}      in place of   {old}");
    has(&waiting.said(), &[&changed, &net.api(3), "afterwards      4 members -> tolerates f=1"]);
    net.succeed(&["testnet", "kill", "1"]);
    let approved = text(&net, 2, &format!("proposal approve {id}"));
    has(&approved, &[new.trim(), "the next epoch begins in", &format!("quorate proposal show {id} --wait")]);
    waiting.until_it_says("waiting: the next epoch begins in");
    has(&waiting.ends_with(0), &["node3 gets other keys (from block 17 on)"]);
    let members = json(&net, 1, "member list");
    assert_eq!((&members["epoch"], &members["members"][3]["vote"]), (&json!(1), &json!(new.trim())));
    assert_eq!(members["members"][0]["api"], format!("http://{}", net.api(0)));
    let ended = show(&net, id);
    assert_eq!((&ended["effective_from"], &ended["in_force"]), (&json!(17), &json!(true)), "{ended}");
}

#[test]
fn a_member_that_leaves_can_wait_at_its_own_gateway() {
    let place = Place::new();
    let net = place.testnet(&["-n", "5", "--checkpoint-every", "32"]);
    let line = format!("--genesis genesis.toml -e {} member remove node4 --wait", net.api(4));
    has(
        &text(&net, 1, &line),
        &["node4 leaves: the next epoch has begun with block 33", "members that stay"],
    );
}
