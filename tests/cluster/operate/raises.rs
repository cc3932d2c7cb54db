//! Tests how several operators reach the newest rules with one approval each: by a proposal that
//! the nodes hold, and by files.

use crate::operate::by_hand::Nodes;
use crate::operate::members::{newcomer, votes};
use quorate_types::rules::NEWEST;
use serde_json::Value;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use support::harness::{Net, Place, until, words};

const UPGRADING: &str = include_str!("../../../docs/operate/upgrading.md");
const ALICE: &str = "--key keys/operator.pem";
const BOB: &str = "--key keys/operator2.pem";
const CAROL: &str = "--key keys/operator3.pem";

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_else(|| panic!("{value} is no text"))
}

/// Runs a command that must succeed. Returns its stdout and its stderr.
fn said(net: &Net<'_>, line: &str) -> (String, String) {
    let output = net.run(&words(&format!("--timeout 60s {line}")));
    let (stdout, stderr) =
        (String::from_utf8(output.stdout).unwrap(), String::from_utf8(output.stderr).unwrap());
    assert!(output.status.success(), "{line}: {stderr}");
    (stdout, stderr)
}

/// The lines of the block in the manual that begins with `beginning`, each with the key of the
/// operator whom its comment names.
fn on_the_page(beginning: &str) -> Vec<String> {
    let block = UPGRADING.split("```").find(|block| block.starts_with(&format!("text\nquorate {beginning}")));
    let line = |line: &str| {
        let (command, comment) = line.strip_prefix("quorate ").unwrap().split_once("# at ").unwrap();
        let keys = [("alice", ALICE), ("bob", BOB), ("carol", CAROL)];
        let (_, key) = keys.into_iter().find(|(name, _)| comment.starts_with(name)).unwrap();
        command.replace("--key operator.pem", key)
    };
    block.unwrap().lines().skip(1).map(line).collect()
}

fn start(net: &Net<'_>) {
    net.succeed(&["testnet", "up", "--detach", "--only", "0,1,2,3"]);
    until("all vote", || net.status().0);
}

#[test]
fn a_proposal_outlasts_restarts_damage_and_a_member_that_is_down() {
    let place = Place::new();
    // Three of the four operators must approve.
    let net = place.testnet_with_first_rules(&["--operators", "4", "--private"]);
    let command = format!("to reach version {NEWEST}: quorate rules propose");
    assert!(said(&net, "status").1.contains(&command));
    let early = net.fail(&words("client remove keys/client.pem"), 4);
    assert_eq!(early["fix"][0], "raise the rules first: quorate rules raise --key OPERATOR.pem");
    let stranger = net.fail(&words("rules propose --key keys/client.pem"), 4);
    assert!(text(&stranger["why"]).contains("not an operator's key"), "{stranger}");
    let too_far = net.fail(&words("rules raise --to 99"), 4);
    assert!(text(&too_far["what"]).contains("lacks version 99"), "{too_far}");

    // Too few approvals are a failure, but leave a proposal.
    let refused = net.fail(&words("rules raise"), 4);
    assert_eq!(text(&refused["what"]), format!("the raise to version {NEWEST} has 1 of 3 approvals"));
    let proposed = net.json(&words("rules propose"));
    let id = text(&proposed["proposal"]);
    assert!(text(&refused["fix"][0]).contains(&format!("quorate proposal approve {id}")), "{refused}");

    let withdrawn = net.json(&words(&format!("rules propose --to 2 {BOB}")));
    let withdrawn = text(&withdrawn["proposal"]);
    let not_hers = net.fail(&words(&format!("proposal withdraw {withdrawn}")), 4);
    assert_eq!(not_hers["what"], "only the proposer can withdraw a proposal");
    // One member is too few to hold an approval or a withdrawal. The same command mends that.
    let alone = format!("--timeout 60s -e {} --genesis genesis.toml --follow-members never", net.api(0));
    for line in
        [format!("proposal approve {withdrawn} {CAROL}"), format!("proposal withdraw {withdrawn} {BOB}")]
    {
        let refused = net.fail(&words(&format!("{alone} {line}")), 7);
        assert!(text(&refused["why"]).starts_with("only 1 of the members took it"), "{refused}");
        said(&net, &line);
    }

    // Only node3 keeps a sound copy, and the command is told of node0 alone.
    let file = |node: usize| net.dir().join(format!("node{node}/data/raise-proposals"));
    (0..3).for_each(|node| std::fs::write(file(node), "damaged").unwrap());
    net.succeed(&["testnet", "down"]);
    start(&net);
    let through = format!("-e {} --genesis genesis.toml", net.api(0));
    let second = net.json(&words(&format!("{through} proposal approve {id} {BOB}")));
    assert_eq!((text(&second["proposal"]), &second["approvals"]), (id, &2.into()));

    let listed = net.json(&words("proposal list"))["proposals"].take();
    assert_eq!((listed.as_array().unwrap().len(), text(&listed[0]["id"])), (1, id));
    let late = net.fail(&words(&format!("proposal approve {withdrawn} {CAROL}")), 4);
    assert!(text(&late["why"]).contains("withdrawn"), "{late}");

    // The last approval comes while a member is down. It is kept, so any key can try again.
    net.succeed(&["testnet", "kill", "3"]);
    let refused = net.fail(&words(&format!("rules raise {CAROL}")), 4);
    assert_eq!(refused["what"], "no answer from node3");
    net.succeed(&["testnet", "start", "3"]);
    until("all vote", || net.status().0);
    let raised = net.json(&words("rules raise --key keys/client.pem"));
    assert_eq!(raised["version"], NEWEST);
    assert_eq!(raised["steps"].as_array().unwrap().len(), (1..NEWEST).count());

    assert!(!said(&net, "status").1.contains(&command));
    let again = net.json(&words("rules raise"));
    assert_eq!((&again["version"], &again["steps"]), (&NEWEST.into(), &Value::Array(Vec::new())));
    let late = net.fail(&words(&format!("proposal approve {id} {CAROL}")), 4);
    assert!(text(&late["why"]).contains("its changes are in force"), "{late}");
}

#[test]
fn the_last_approval_of_a_proposal_raises_the_rules_and_ends_the_wait() {
    let place = Place::new();
    let net = place.testnet_with_first_rules(&["--operators", "4"]);
    let lines = on_the_page("rules propose");
    let proposed = said(&net, &lines[0]).0;
    let id = &proposed.split_once("quorate proposal approve ").unwrap().1[..64];
    let (shown, summary) =
        (said(&net, &format!("proposal show {}", &id[..8])).0, quorate_types::rules::newest().summary);
    for part in [summary, "from version 1 to 2", "proposed by", "approved by", "expires on"] {
        assert!(shown.contains(part), "{shown}");
    }
    let lasts = net.json(&["proposal", "show", id])["until_ms"].as_u64().unwrap();
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    assert!(Duration::from_millis(lasts) > now + Duration::from_secs(23 * 3_600));
    let waited = std::thread::scope(|scope| {
        let mut waiting = net.command(&words("rules raise --wait --timeout 2m"));
        let waiting = scope.spawn(move || waiting.output().unwrap());
        let second = said(&net, &lines[1].replace("ID", id)).0;
        assert!(second.contains(summary) && second.contains("2 of the 3 approvals"), "{second}");
        let last = said(&net, &lines[2].replace("ID", id)).0;
        assert!(last.contains(&format!("follows version {NEWEST}")), "{last}");
        waiting.join().unwrap()
    });
    assert!(waited.status.success(), "{}", String::from_utf8_lossy(&waited.stderr));
    assert!(String::from_utf8_lossy(&waited.stdout).contains(&format!("follows version {NEWEST}")));
    assert_eq!(net.json(&["proposal", "show", id])["in_force"], true);
    assert_eq!(net.json(&["proposal", "list"])["proposals"].as_array().unwrap().len(), 0);
}

#[test]
fn approvals_in_files_accumulate_and_say_what_they_sign() {
    let place = Place::new();
    let net = place.testnet_with_first_rules(&["--operators", "4"]);
    let missing = net.fail(&words("rules raise nowhere.txt"), 1);
    assert!(text(&missing["why"]).contains("does not exist"), "{missing}");
    let mut told = Vec::new();
    for line in on_the_page("rules approve") {
        let (command, file) = line.split_once('>').unwrap_or((&line, "last.txt"));
        let (stdout, stderr) = said(&net, command);
        std::fs::write(net.dir().join(file.trim()), &stdout).unwrap();
        told.push(stdout + &stderr);
    }
    let summary = quorate_types::rules::newest().summary;
    for (told, approvals) in told.iter().zip(["1 of 3", "1 of 3", "2 of 3"]) {
        assert!(told.contains(summary) && told.contains("valid until") && told.contains(approvals), "{told}");
    }
    assert!(told[3].contains(&format!("follows version {NEWEST} of its rules from block")), "{}", told[3]);
    assert_eq!(net.json(&words("rules raise bob.txt"))["version"], NEWEST);
}

#[test]
fn without_operators_every_member_approves_once() {
    let place = Place::new();
    let net = place.new_testnet(&["--first-rules"]);
    let path = net.dir().join("genesis.toml");
    let mut genesis: toml::Table = std::fs::read_to_string(&path).unwrap().parse().unwrap();
    genesis.remove("operator").unwrap();
    std::fs::write(&path, genesis.to_string()).unwrap();
    std::fs::remove_file(net.dir().join("keys/operator.pem")).unwrap();
    for node in ["node0", "node1", "node2", "node3"] {
        std::fs::remove_dir_all(net.dir().join(node).join("data")).unwrap();
        net.succeed(&["node", "init", "--dir", node]);
    }
    start(&net);
    let refused = net.fail(&words("rules propose"), 4);
    assert!(text(&refused["fix"][0]).contains("--dir DIR"), "{refused}");
    let mut approval = String::new();
    for node in 0..4 {
        let refused = net.fail(&words(&format!("rules raise {approval}")), 4);
        assert!(text(&refused["what"]).ends_with(&format!("has {node} of 4 approvals")), "{refused}");
        approval = said(&net, &format!("rules approve {approval} --dir node{node}")).0;
    }
    assert_eq!(net.json(&words(&format!("rules raise {approval}")))["version"], NEWEST);
}

#[test]
fn old_rules_offer_only_the_changes_that_cannot_wait_for_a_raise() {
    let place = Place::new();
    let net = place.testnet_with_first_rules(&["--checkpoint-every", "4"]);
    said(&net, "key new --out new.pem");
    let needs_raise = |line: &str| {
        let refused = net.fail(&words(&format!("--timeout 60s {line}")), 4);
        assert_eq!(refused["what"], "the rules of this ledger are too old for this change", "{line}");
    };
    needs_raise("client add shop new.pem");

    // A dead member blocks the raise, so its replacement must work without one.
    said(&net, "kv put a 1");
    net.succeed(&["testnet", "kill", "3"]);
    assert_eq!(net.fail(&words("rules raise"), 4)["what"], "no answer from node3");
    let mut nodes = Nodes(Vec::new());
    let eve = newcomer(&net, &mut nodes, "eve", &place.host(5));
    said(&net, &format!("member add --dir eve --peer {eve} --replace node3 --wait {ALICE}"));
    until("eve votes", || votes(&net, &eve));
    let raise =
        |to| until("the rules rise", || net.run(&words(&format!("rules raise --to {to}"))).status.success());
    raise(6);

    for line in [
        "client add shop new.pem",
        "operator add ann new.pem",
        "operator set --private",
        "role allow shop write a",
        "app add coord",
        "contract prune",
    ] {
        needs_raise(line);
    }
    said(&net, &format!("member address eve --api http://{eve}"));
    said(&net, "client freeze client");
    said(&net, "client remove client");
    raise(NEWEST);
    said(&net, "client add shop new.pem");
}
