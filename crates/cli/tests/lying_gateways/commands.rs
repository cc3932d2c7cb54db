//! Runs every command that signs something with one liar among its gateways. Each must do what the
//! user asked for, and say so. The honest gateways tell the test what really happened.

use super::lies::{INVENTED, Plot, lies};
use super::{Liar, Lie, forge};
use quorate_api::v1;
use quorate_client::{Client, Transaction, public_key_from_text};
use quorate_types::rules::NEWEST;
use serde_json::{Value, json};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};
use std::sync::{Arc, Mutex};
use std::time::{SystemTime, UNIX_EPOCH};
use support::harness::{self, Place, until, words};
use tokio::runtime::Runtime;

/// The commands, and groups of commands, that sign nothing that a gateway's answer could influence.
/// `dev` and `testnet` sign, but only through the nodes that they have started. tests/compat/faults
/// lies to `proxy`.
const OTHERS: &str = "app get, app keys, app list, app watch, backup, block, client list, client show, completions, \
    console, contract build, contract new, contract query, contract test, contract watch, debug, \
    dev, etcd, explain, genesis, history, key, kv history, kv list, kv watch, lease list, lease show, man, \
    node check, node give-up, node init, node run, node set-aside, node status, node supply, \
    password, proxy, reader new, receipt, \
    reopen, role list, role show, rules show, schema, setup, sql, status, testnet, tls, topic history, topic list, \
    topic read, topic watch, tx show, verify, version, why";
const FIRST: &str = "--key net/keys/operator.pem";
const SECOND: &str = "--key net/keys/operator2.pem";
const CLIENT: &str = "--key net/keys/client.pem";

/// A testnet of four replicas and two operators, with a liar in front of replica 0.
struct Net<'p> {
    testnet: harness::Net<'p>,
    runtime: Runtime,
    honest: Vec<String>,
    /// This liar also forges receipts, so no command can succeed through it alone.
    liar: String,
    /// This liar passes receipts on.
    lone_liar: String,
    plot: Arc<Mutex<Plot>>,
    /// The command lines that have run with the liar.
    tested: RefCell<Vec<String>>,
}

fn stdout(line: &str, output: Output) -> String {
    assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_else(|| panic!("{value} is no text"))
}

impl<'p> Net<'p> {
    fn start(place: &'p Place) -> Self {
        let testnet = place.testnet_with_first_rules(&["--operators", "2", "--checkpoint-every", "16"]);
        let mut net = Self {
            honest: (0..4).map(|node| testnet.api(node)).collect(),
            testnet,
            runtime: Runtime::new().unwrap(),
            liar: String::new(),
            lone_liar: String::new(),
            plot: Arc::default(),
            tested: RefCell::default(),
        };
        let lie = lies(net.plot.clone());
        let also_receipts: Box<Lie> =
            Box::new(move |path, encoded, request| match path.ends_with("/SubmitStream") {
                true => forge(path, encoded, request),
                false => lie(path, encoded, request),
            });
        let start = |lie| net.runtime.block_on(Liar::start(&net.honest[0], lie, "nothing")).1;
        (net.liar, net.lone_liar) = (start(also_receipts), start(lies(net.plot.clone())));
        net
    }

    fn path(&self, name: &str) -> PathBuf {
        self.testnet.place.path(name)
    }

    fn command(&self, line: &str) -> Command {
        self.testnet.place.command(&words(line))
    }

    fn run(&self, line: &str) -> Output {
        self.command(line).output().unwrap()
    }

    fn local(&self, line: &str) -> String {
        stdout(line, self.run(line)).trim().to_owned()
    }

    fn through(&self, gateways: &str, line: &str) -> Output {
        self.run(&format!("--genesis net/genesis.toml --timeout 60s -e {gateways} {line}"))
    }

    fn json_through(&self, gateways: &str, line: &str) -> Value {
        serde_json::from_str(&stdout(line, self.through(gateways, &format!("-o json {line}")))).unwrap()
    }

    /// Runs a command without the liar.
    fn truth(&self, line: &str) -> Value {
        self.json_through(&self.honest.join(","), line)
    }

    fn with_liar(&self) -> String {
        format!("{},{}", self.liar, self.honest[1..].join(","))
    }

    /// Runs a command with the liar in the place of replica 0. Returns its output, which must not
    /// repeat a lie.
    fn said(&self, line: &str) -> String {
        self.tested.borrow_mut().push(line.to_owned());
        let said = stdout(line, self.through(&self.with_liar(), line));
        assert!(!said.contains(INVENTED), "{line}: {said}");
        said
    }

    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.said(&format!("{line} -o json"))).unwrap()
    }

    /// Lets one operator propose a change, and the other approve it. Returns the approver's text for
    /// the change.
    fn agree(&self, line: &str) -> String {
        let proposed = self.json(&format!("{line} {FIRST}"));
        assert_eq!((&proposed["approvals"], &proposed["approvals_needed"]), (&json!(1), &json!(2)), "{line}");
        let approved = self.json(&format!("operator approve {} {SECOND}", text(&proposed["proposal"])));
        let change = text(&proposed["change"]).split(", but the role default").next().unwrap();
        assert!(approved["change"] == change && approved["effective_from"].is_number(), "{approved}");
        text(&approved["change"]).to_owned()
    }

    fn new_key(&self, name: &str) -> String {
        self.local(&format!("key new --out {name}.pem"))
    }

    fn state_of(&self, key: &str) -> Value {
        self.truth(&format!("client show {key}"))["state"].clone()
    }

    fn ready_of(&self, node: usize) -> v1::Ready {
        self.runtime.block_on(async {
            let builder = Client::builder().endpoints([&self.honest[node]]);
            let client =
                builder.genesis_file(self.path("net/genesis.toml")).unwrap().connect().await.unwrap();
            client.readies().await.remove(0).1.unwrap()
        })
    }

    fn until_all_vote(&self, epoch: u64) {
        until("all replicas vote", || {
            let status = self.through(&self.honest.join(","), "-o json status");
            let nodes = serde_json::from_slice::<Value>(&status.stdout).unwrap_or_default()["nodes"].take();
            let votes = |node: usize| nodes[node]["state"] == "normal" && nodes[node]["epoch"] == epoch;
            let all = (0..4).all(votes);
            if !all && epoch > 0 {
                // An epoch ends only at a checkpoint.
                self.through(&self.honest.join(","), &format!("kv put filler 1 {CLIENT}"));
            }
            all
        });
    }

    /// The commands below `path` in the tree that `--help` shows, except for `OTHERS`.
    fn signing_commands(&self, path: &str) -> BTreeSet<String> {
        if OTHERS.split(", ").any(|other| other == path) {
            return BTreeSet::new();
        }
        let help = self.local(&format!("{path} --help"));
        let Some((_, listed)) = help.split_once("Commands:\n") else { return [path.to_owned()].into() };
        let lines =
            listed.lines().take_while(|line| line.starts_with("  ")).filter(|line| !line.starts_with("   "));
        let names = lines.filter_map(|line| line.split_whitespace().next()).filter(|name| *name != "help");
        names.flat_map(|name| self.signing_commands(format!("{path} {name}").trim())).collect()
    }
}

fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis().try_into().unwrap()
}

fn bytes_of(key: &str) -> Vec<u8> {
    public_key_from_text(key).unwrap().0.to_vec()
}

/// If you add a command, this test fails until it runs the command, or `OTHERS` names it.
#[test]
fn every_command_that_signs_does_right_beside_a_liar() {
    let place = Place::new();
    let net = Net::start(&place);
    rules(&net);
    writes(&net);
    sealing(&net);
    clients(&net);
    roles(&net);
    contracts(&net);
    operators(&net);
    settings(&net);
    proposals(&net);
    members(&net);
    rotation(&net);
    recovery(&net);
    private_ledger(&net);
    let tested = net.tested.borrow();
    let is_tested = |command: &String| tested.iter().any(|line| line.starts_with(&format!("{command} ")));
    let commands = net.signing_commands("");
    assert!(commands.contains("member rotate"), "{commands:?}");
    let untested: Vec<_> = commands.iter().filter(|command| !is_tested(command)).collect();
    assert!(untested.is_empty(), "{untested:?}");
}

fn sealing(net: &Net<'_>) {
    let made = net.truth("reader new --out reader.pem")["fingerprint"].take();
    assert_eq!(net.json(&format!("reader publish reader.pem {CLIENT}"))["fingerprint"], made);
    assert_eq!(net.json("reader show client")["fingerprint"], made);
    net.said(&format!("kv put sealed 40 --for client {CLIENT}"));
    assert_eq!(net.truth("kv get sealed --open reader.pem")["value"], "40");
}

fn rules(net: &Net<'_>) {
    let approved = net.json(&format!("rules approve --to 2 --valid-for 1h {FIRST}"));
    assert_eq!(approved["version"], 2);
    assert!(approved["until_ms"].as_u64().unwrap().abs_diff(now_ms() + 3_600_000) < 120_000, "{approved}");
    // A raise needs every member. The liar answers after them, with a false declaration.
    let raise = |line: String| {
        let raised = net.json_through(&format!("{},{}", net.honest.join(","), net.liar), &line);
        net.tested.borrow_mut().push(line);
        raised["version"].clone()
    };
    assert_eq!(raise(format!("rules raise {} {SECOND}", text(&approved["approval"]))), 2);
    let proposed = net.json(&format!("rules propose {FIRST}"));
    assert_eq!((&proposed["version"], &proposed["approvals"]), (&json!(NEWEST), &json!(1)), "{proposed}");
    let id = text(&proposed["proposal"]);
    let shown = net.json(&format!("proposal show {id}"));
    assert_eq!((&shown["state"], &shown["until_ms"]), (&json!("pending"), &proposed["until_ms"]), "{shown}");
    assert_eq!(raise(format!("rules raise {SECOND}")), NEWEST);
}

fn writes(net: &Net<'_>) {
    std::fs::write(net.path("put.json"), r#"{"operations": [{"put": {"key": "b", "value": "3"}}]}"#).unwrap();
    std::fs::write(net.path("keys.csv"), "key,value\nc,4\nc,5\n").unwrap();
    for line in [
        "kv put a 1",
        "kv import keys.csv --allow-repeats",
        "topic append lines --lines keys.csv",
        "kv cas a 2 --expect 1",
        "kv put gone 1",
        "kv delete gone",
        "kv put gone/1 1",
        "kv delete --prefix gone/",
        "tx submit --file put.json",
        "tx cancel 77 0",
        "topic append log entry",
        "health --deep",
    ] {
        net.said(&format!("{line} {CLIENT}"));
    }
    net.said(&format!("lock job {CLIENT} -- true"));
    net.said(&format!("elect job {CLIENT} -- true"));
    assert_eq!(net.json(&format!("kv get a --consistency ordered {CLIENT}"))["value"], "2");
    assert_eq!(net.truth(&format!("kv get b {CLIENT}"))["value"], "3");
    assert_eq!(net.truth(&format!("kv get c {CLIENT}"))["value"], "5");
    let lines = net.truth("topic read lines --consistency current")["entries"].take();
    let lines: Vec<_> = lines.as_array().unwrap().iter().map(|found| text(&found["entry"])).collect();
    assert_eq!(lines, ["key,value", "c,4", "c,5"]);
    assert_eq!(net.through(&net.honest.join(","), &format!("kv get gone {CLIENT}")).status.code(), Some(3));
    assert_eq!(net.truth("kv list gone/")["entries"], json!([]));
    let kept = net.json(&format!("tx submit --file put.json --dry-run {CLIENT}"));
    assert_eq!(
        net.json(&format!("tx status {} --wait {CLIENT}", text(&kept["txid"])))["outcome"],
        "committed"
    );
    net.said(&format!("tx bench -c 1 -d 1s --warmup 100ms {CLIENT}"));

    // Not even the only gateway can choose when a transaction is valid.
    let signed = net.json_through(&net.lone_liar, &format!("tx submit --file put.json --dry-run {CLIENT}"));
    let signed = hex::decode(text(&signed["hex"])).unwrap();
    let valid_until = Transaction::from_signed_bytes(&signed[..signed.len() - 64]).unwrap().valid_until;
    assert!(valid_until.0 < now_ms() + 3_600_000);

    net.runtime.block_on(async {
        let builder =
            Client::builder().endpoints(&net.honest).genesis_file(net.path("net/genesis.toml")).unwrap();
        let client = builder.key_file(net.path("net/keys/client.pem")).unwrap().connect().await.unwrap();
        let acquire = quorate_client::Operation::Acquire {
            name: b"stuck".to_vec(),
            holder: [1; 16],
            lasts_ms: 600_000,
            about: Vec::new(),
        };
        client.execute(&quorate_client::Operations(vec![acquire])).await.unwrap().committed().unwrap();
    });
    assert_eq!(net.agree("lease end stuck"), "the lease stuck ends");
}

fn clients(net: &Net<'_>) {
    let (shop, bank) = (net.new_key("shop"), net.new_key("bank"));
    net.plot.lock().unwrap().other_client = bytes_of(&bank);
    net.agree(&format!("client add shop {shop}"));
    // The liar says that the key of `bank` is taken.
    let more: String =
        (0..8).map(|number| format!("till{number},{}\n", net.new_key(&format!("till{number}")))).collect();
    std::fs::write(net.path("clients.csv"), format!("bank,{bank}\n{more}")).unwrap();
    assert_eq!(net.agree("client add --file clients.csv"), "9 clients are registered");
    assert_eq!(net.json("client list")["clients"], net.truth("client list")["clients"]);

    // Only the list of all clients shows that a name looks like another.
    net.plot.lock().unwrap().hides_clients = true;
    let add = format!("client add SHOP {} {FIRST}", net.new_key("twin"));
    let refused = net.through(&net.lone_liar, &add);
    let said = String::from_utf8_lossy(&refused.stderr);
    assert!(!refused.status.success() && said.contains("names of all clients are needed"), "{refused:?}");
    let id = net.json_through(&net.lone_liar, &format!("{add} --allow-same-name"))["proposal"].take();
    net.plot.lock().unwrap().hides_clients = false;
    net.truth(&format!("proposal withdraw {} {FIRST}", text(&id)));

    assert!(!net.through(&net.lone_liar, &format!("client freeze shop {FIRST}")).status.success());
    assert_eq!(net.agree("client freeze shop"), format!("client shop ({shop}) is frozen"));
    assert_eq!([net.state_of(&shop), net.state_of(&bank)], ["frozen", "active"]);
    assert_eq!(net.agree("client unfreeze shop"), format!("client shop ({shop}) is unfrozen"));
    let next = net.new_key("next");
    net.said("client rotate --to next.pem --key shop.pem");
    net.agree("client remove shop");
    assert_eq!([net.state_of(&next), net.state_of(&bank)], ["removed", "active"]);
}

/// The liar hides a grant of each role, and renames the applications.
fn roles(net: &Net<'_>) {
    net.agree("role allow till write a*");
    assert_eq!(net.agree("role allow till read b*"), "role till may read b* in kv");
    assert_eq!(net.agree("role budget till 1MiB"), "role till has a budget of 1MiB per day");
    let bank = net.local("key show bank.pem");
    assert_eq!(net.agree("role give till bank"), format!("bank ({bank}) gets the role till"));
    for (line, field) in [
        ("role list", "roles"),
        ("role show till", "grants"),
        ("role show till", "holders"),
        ("client show bank", "roles"),
        ("app list", "applications"),
    ] {
        assert_eq!(net.json(line)[field], net.truth(line)[field], "{line}");
    }
    // With the liar's word alone, the command would leave a grant behind.
    assert!(!net.through(&net.lone_liar, &format!("role revoke till all {FIRST}")).status.success());
    net.agree("role revoke till all");
    assert_eq!(net.truth("role show till")["grants"], json!([]));
    net.agree("role take till bank");
    let line = format!("app add kv {FIRST}");
    let refused = String::from_utf8(net.through(&net.with_liar(), &line).stderr).unwrap();
    assert!(refused.contains("already has the application kv"), "{refused}");
    net.tested.borrow_mut().push(line);
    assert!(net.agree("app add coord").ends_with("the application coord gets its newest limits, for good"));
    assert_eq!(net.json(&format!("app upgrade coord {FIRST}"))["change"], "coord is upgraded already");
}

fn contracts(net: &Net<'_>) {
    let wasm = wat::parse_str(include_str!("../../../simulator/src/counter.wat")).unwrap();
    std::fs::write(net.path("count.wasm"), &wasm).unwrap();
    let hash = quorate_crypto::sha256(&wasm).to_string();
    assert!(net.agree("contract deploy count --wasm count.wasm").contains(&hash));
    for group in ["contract", "app"] {
        assert_eq!(net.agree(&format!("{group} pause count")), "contract count pauses");
        assert!(net.agree(&format!("{group} resume count")).ends_with(&hash));
    }
    assert_eq!(net.json(&format!("contract call count a {CLIENT}"))["output"], "1");
    assert_eq!(net.json("contract show count")["hash"], hash);
    assert_eq!(net.json("contract list")["contracts"][0]["hash"], hash);
    assert_eq!(net.json(&format!("contract prune {FIRST}"))["parts"], 0);
}

fn operators(net: &Net<'_>) {
    let (ann, spare) = (net.new_key("ann"), net.new_key("spare"));
    net.plot.lock().unwrap().other_operator = bytes_of(&net.local("key show net/keys/operator2.pem"));
    let id = net.json(&format!("operator add ann {ann} {FIRST}"))["proposal"].take();
    let told = format!("proposed {}: operator ann ({ann}) joins", text(&id));
    assert!(net.said("operator list -q").contains(&told));
    let heard = net.through(&net.lone_liar, "operator list");
    assert!(!heard.status.success() && heard.stdout.is_empty(), "{heard:?}");
    assert!(net.said(&format!("operator approve {} {SECOND}", text(&id))).contains("operator ann"));
    let added = net.agree(&format!("operator add token {spare} --spare-of ann"));
    assert_eq!(
        added,
        format!(
            "operator ann ({ann}) gets the spare key token ({spare}); 2 operators must approve each change"
        )
    );

    // The liar hides the spare key.
    let removed = net.agree("operator remove ann");
    assert!(
        removed.contains(&ann) && removed.contains(&format!("with the key token ({spare}); ")),
        "{removed}"
    );
    assert!(net.said("operator list -q").contains(&format!("{spare}  spare key of ann")));
    net.agree(&format!("operator add paper {} --spare-of token", net.new_key("paper")));
    let removed = net.agree("operator remove ann --all-keys");
    assert!(removed.matches("leaves").count() == 2 && !removed.contains("stays"), "{removed}");
    assert_eq!(net.truth("operator list")["operators"].as_array().unwrap().len(), 2);

    let id = net.json(&format!("operator approvals 1 {FIRST}"))["proposal"].take();
    net.said(&format!("operator withdraw {} {FIRST}", text(&id)));
    assert_eq!(net.truth("operator list")["proposals"], json!([]));
}

fn settings(net: &Net<'_>) {
    net.agree("operator set --view-timeout 3s --view-timeout-max 50s");
    assert!(net.agree("operator set --view-timeout-max 40s").contains("after 3000 ms"));
    // The only gateway still has a valid proof of earlier timeouts.
    let proposed = net.json_through(&net.lone_liar, &format!("operator set --view-timeout-max 30s {FIRST}"));
    assert!(text(&proposed["change"]).contains("after 3000 ms"), "{proposed}");
    net.said(&format!("operator withdraw {} {FIRST}", text(&proposed["proposal"])));
}

/// The liar rewords every proposal, hides spare keys, and says that one approval is enough.
fn proposals(net: &Net<'_>) {
    let (mallory, spare) = (net.new_key("mallory"), net.new_key("second-spare"));
    net.agree(&format!("operator add second-spare {spare} --spare-of operator2"));
    let id = net.json(&format!("operator add mallory {mallory} --key second-spare.pem"))["proposal"].take();
    let (id, show) = (text(&id), format!("proposal show {} {FIRST}", &text(&id)[..8]));
    let list = format!("proposal list {FIRST}");
    assert_eq!(net.json(&list)["proposals"], net.truth(&list)["proposals"]);
    let truth = net.truth(&show);
    assert_eq!((&truth["changes"][0]["key"], &truth["approvals"]), (&json!(mallory), &json!(1)), "{truth}");
    // The liar's lists are refused, so only proofs remain.
    let alone = net.json_through(&net.lone_liar, &format!("proposal show {id} {FIRST}"));
    assert_eq!((&alone["unproven"], &truth["unproven"]), (&json!(["completeness"]), &Value::Null));
    for shown in [net.json(&show), alone] {
        for field in ["state", "changes", "proposer", "approvers", "approvals_needed", "until"] {
            assert_eq!(shown[field], truth[field], "{field}");
        }
    }
    net.said(&format!("proposal withdraw {} --key second-spare.pem", &id[..8]));
    assert_eq!(net.json(&format!("proposal show {id}"))["state"], "withdrawn");
    assert!(!net.through(&net.with_liar(), &format!("proposal show {id} --wait")).status.success());

    // A gateway that leaves a proposal out of its lists cannot deny it.
    let id = net.json(&format!("operator remove second-spare {FIRST}"))["proposal"].take();
    net.plot.lock().unwrap().hides_proposals = true;
    assert_eq!(net.json(&list)["proposals"][0]["id"], id);
    assert_eq!(net.json_through(&net.lone_liar, &format!("proposal show {}", text(&id)))["state"], "pending");
    let approved = net.said(&format!("proposal approve {} --wait {SECOND}", &text(&id)[..32]));
    assert!(approved.contains(&format!("operator second-spare ({spare}) leaves")), "{approved}");
    net.plot.lock().unwrap().hides_proposals = false;
}

fn members(net: &Net<'_>) {
    // With f = 0, as the liar has it, the ledger would give another reason.
    let line = format!("member remove node3 {FIRST}");
    let refused = String::from_utf8(net.through(&net.with_liar(), &line).stderr).unwrap();
    assert!(refused.contains("cannot tolerate"), "{refused}");
    net.tested.borrow_mut().push(line);
    // The proven members decide whether there is a standby to promote.
    let line = format!("member promote --dir net/node1 {FIRST}");
    let refused = String::from_utf8(net.through(&net.with_liar(), &line).stderr).unwrap();
    assert!(refused.contains("are no pair"), "{refused}");
    net.tested.borrow_mut().push(line);
    net.agree(&format!("member address node1 --api http://{}", net.honest[1]));

    net.local("key new --role replica --name eve --out eve");
    let host = net.testnet.place.host(2);
    let gateways = net.with_liar().replace(',', "\", \"");
    let config = format!(
        "[node]\ngenesis = \"../net/genesis.toml\"\n[api]\nlisten = \"{host}:0\"\n[peer]\ngateways = [\"{gateways}\"]\n"
    );
    std::fs::write(net.path("eve/quorate.toml"), config).unwrap();
    net.local("node init --dir eve --join");
    let parent = std::process::id();
    let mut eve = net
        .command(&format!("node run --dir eve --with-parent {parent}"))
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    until("all replicas have the same blocks", || {
        let nodes = net.truth("status")["nodes"].take();
        (1..4).all(|node| nodes[node]["executed"] == nodes[0]["executed"])
    });
    let height = net.truth("member list")["height"].as_u64();
    let ready = net.json("member ready --dir eve")["height"].as_u64();
    assert!(height <= ready && ready <= net.truth("member list")["height"].as_u64());
    let added = net.json(&format!("member add --dir eve --peer {host}:7238 {FIRST}"));
    assert_eq!(added["arithmetic"], "5 members -> tolerates f=1 faulty; commits need 4 signatures");
    let (listed, vote) = (net.said("member list -q"), net.local("key show eve/vote.pem"));
    assert!(
        ["eve joins", &vote, &format!("{host}:7238")].iter().all(|part| listed.contains(part)),
        "{listed}"
    );
    let show = format!("proposal show {}", text(&added["proposal"]));
    assert_eq!(net.json(&show)["changes"], net.truth(&show)["changes"]);
    net.said(&format!("member withdraw {} {FIRST}", text(&added["proposal"])));
    eve.kill().unwrap();
    eve.wait().unwrap();
}

fn rotation(net: &Net<'_>) {
    // G3: a healthy member signs nothing that a stranger could send in a RECOVER.
    assert_eq!(net.ready_of(3).of, []);
    let request = net.json("member request --dir net/node3 --rotate");
    std::fs::write(net.path("request.toml"), text(&request["request"])).unwrap();
    let proposed = net.json(&format!("member rotate request.toml {FIRST}"));
    let (next, ready) = (net.local("key show net/node3/vote.next.pem"), net.ready_of(3));
    assert_eq!(Vec::from_iter(ready.of.iter().map(|of| of.vote.clone())), [bytes_of(&next)]);
    net.plot.lock().unwrap().ready = ready;
    let listed = net.json("member list");
    let joiner = &listed["proposals"][0]["joiner"];
    assert!(
        listed["evidence"] == "proof" && joiner["vote"] == next && *joiner == proposed["joiner"],
        "{listed}"
    );
    let approved = net.said(&format!("member approve {} {SECOND}", text(&proposed["proposal"])));
    assert!(approved.contains("node3 gets other keys from block") && approved.contains(&next), "{approved}");
    net.until_all_vote(1);

    // The node finds the keys of a second rotation without a restart.
    let again = net.json(&format!("member rotate --dir net/node3 {FIRST}"));
    assert!(net.ready_of(3).of.iter().any(|of| of.vote == bytes_of(text(&again["joiner"]["vote"]))));
}

fn recovery(net: &Net<'_>) {
    net.plot.lock().unwrap().ready = net.ready_of(2);
    net.local("testnet kill 2 --dir net");
    std::fs::remove_dir_all(net.path("net/node2/data")).unwrap();
    let store = net.local("-o json node recover --dir net/node2");
    let store = serde_json::from_str::<Value>(&store).unwrap()["store"].take();
    // The liar answers for the new directory, whose node does not run yet.
    net.plot.lock().unwrap().ready.store = hex::decode(text(&store)).unwrap();
    let (line, gateways) = (format!("node recover --dir net/node2 {CLIENT}"), net.with_liar());
    let early = net.run(&format!("--genesis net/genesis.toml --timeout 1s -e {gateways} {line}"));
    assert!(String::from_utf8_lossy(&early.stderr).contains("does not answer"), "{early:?}");
    net.local("testnet start 2 --dir net");
    assert_eq!(net.json(&line)["store"], store);
    net.until_all_vote(2);
}

/// A private ledger proves nothing to a stranger, but its members are public.
fn private_ledger(net: &Net<'_>) {
    net.agree("operator set --registry private");
    let truth = net.truth(&format!("member list {CLIENT}"));
    let listed = net.json("member list");
    assert_eq!((&listed["evidence"], &listed["members"]), (&json!("agreement"), &truth["members"]));
    let heard = net.through(&net.honest[1], "member list --consistency local");
    assert!(
        heard.stdout.is_empty() && String::from_utf8_lossy(&heard.stderr).contains("cannot be confirmed")
    );
    assert_eq!((heard.status.code(), &truth["unproven"]), (Some(7), &Value::Null));
    let frozen = net.json_through(&net.honest[1], &format!("client freeze bank {FIRST}"));
    assert!(text(&frozen["change"]).starts_with("client bank"), "{frozen}");
}
