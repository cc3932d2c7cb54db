//! Causes each fault listed in docs/operate/troubleshooting.md, and checks that all operator tools report
//! it consistently. The tools are `quorate why`, `quorate status`, `quorate health`, `/readyz` and
//! the alerts of a real Prometheus.

use crate::faults::clocks::compile_shim;
use crate::operate::operating::{ALL_VOTE, Blocks, NAMES, set_up};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::{Duration, Instant};
use support::harness::{Place, pause};
use support::machines::{Machine, Network, lacks_machines};
use support::prometheus::{Prometheus, lacks_prometheus};

/// Alerts that can fire without an injected fault, because the test host is busy or low on disk
/// space.
const OF_THIS_MACHINE: [&str; 4] = ["DiskFillsUp", "DiskFull", "SyncSlow", "ViewChangesFrequent"];

/// How long the test waits for all tools to report a fault correctly. This must exceed 10 s,
/// because a connection to a silent machine takes that long to time out.
const ROW_LIMIT: Duration = Duration::from_secs(60);

/// The alerts that indicate that the ledger has stopped committing.
const OUTAGES: [&str; 5] = ["NoMetrics", "NoQuorum", "NoCommits", "NoCertificates", "TwoResults"];

/// What docs/operate/troubleshooting.md says about one fault.
struct Row {
    /// The value of `phase` in the finding that `quorate why` must report for this fault.
    phase: Option<String>,
    /// The possible exit codes of `why`, `status` and `health`.
    exits: Vec<Vec<i32>>,
    alerts: Vec<String>,
}

/// The rows of the table in docs/operate/troubleshooting.md, by fault.
fn table() -> BTreeMap<&'static str, Row> {
    let page = include_str!("../../../docs/operate/troubleshooting.md");
    let (_, rest) = page.split_once("| fault |").unwrap();
    let rows = rest.lines().skip(2).take_while(|line| line.starts_with('|'));
    rows.map(|row| {
        let cells: Vec<&str> = row.trim_matches('|').split('|').map(str::trim).collect();
        let [fault, phase, why, status, health, alerts] = cells[..] else { panic!("{row}") };
        let names = |cell: &str| cell.split('`').skip(1).step_by(2).map(str::to_owned).collect::<Vec<_>>();
        let row = Row {
            phase: names(phase).pop(),
            exits: [why, status, health]
                .into_iter()
                .map(|exits| exits.split(" or ").map(|exit| exit.trim().parse().unwrap()).collect())
                .collect(),
            alerts: names(alerts),
        };
        // Each fault is a link to its remedy.
        let (fault, _) = fault.strip_prefix('[').and_then(|link| link.split_once("](")).unwrap();
        (fault, row)
    })
    .collect()
}

/// What all tools say at one moment.
#[derive(Debug, Default)]
struct Said {
    /// The findings of `quorate why`. Each pair holds a finding's `replica` and `phase` fields.
    found: BTreeSet<(String, String)>,
    /// The exit codes of `why`, `status` and `health`.
    exits: Vec<i32>,
    /// The members that `quorate health` reports as ready. The next field holds the members that
    /// `/readyz` reports as ready.
    healthy: BTreeSet<String>,
    ready: BTreeSet<String>,
    alerts: BTreeSet<String>,
}

/// A shell script that queries all the operator tools concurrently. The test runs it on the machine
/// of the member Alice.
const ASK: &str = r#"
for tool in why status health; do
  (quorate -o json -q $tool > $tool.json 2> /dev/null && echo 0 > $tool.exit || echo $? > $tool.exit) &
done
for number in 1 2 3 4; do
  node=https://10.0.0.$number:7238
  curl -sm 3 --cacert trust.pem -o /dev/null -w '%{http_code}' $node/readyz > ready$number &
done
wait"#;

struct Operator<'m> {
    machine: &'m Machine,
    prometheus: Prometheus<'m>,
    table: BTreeMap<&'static str, Row>,
    /// The discrepancies between the tools' output and docs/operate/troubleshooting.md.
    wrong: Vec<String>,
}

impl<'m> Operator<'m> {
    /// Creates an operator who expects to see each fault for which `is_caused` returns true.
    fn new(machine: &'m Machine, is_caused: impl Fn(&str) -> bool) -> Self {
        let table = table().into_iter().filter(|(fault, _)| is_caused(fault)).collect();
        Self { machine, prometheus: Prometheus::on(machine), table, wrong: Vec::new() }
    }

    /// Fails if a tool contradicted the page, or if the test did not cause an expected fault.
    fn finish(self) {
        assert!(self.wrong.is_empty(), "{}", self.wrong.join("\n"));
        assert!(self.table.is_empty(), "no test causes {:?}", self.table.keys());
    }

    fn ask(&self) -> Said {
        let (asked, output) = self.machine.tries(ASK);
        assert!(asked, "{output}");
        let read = |name: &str| std::fs::read_to_string(self.machine.home.join(name)).ok();
        let json = |tool: &str| -> Value {
            serde_json::from_str(&read(&format!("{tool}.json")).unwrap()).unwrap_or_default()
        };
        let all = |document: &Value, field: &str| document[field].as_array().cloned().unwrap_or_default();
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let exits = ["why", "status", "health"].map(|tool| read(&format!("{tool}.exit")).unwrap());
        let mut ready = BTreeSet::new();
        for (number, name) in NAMES.iter().enumerate() {
            if read(&format!("ready{}", number + 1)).unwrap() == "200" {
                ready.insert((*name).to_owned());
            }
        }
        let found = all(&json("why"), "findings");
        let healthy = all(&json("health"), "nodes").into_iter().filter(|node| node["ready"] == true);
        Said {
            found: found.iter().map(|one| (text(&one["replica"]), text(&one["phase"]))).collect(),
            exits: exits.map(|exit| exit.trim().parse().unwrap()).to_vec(),
            healthy: healthy.map(|node| text(&node["node"])).collect(),
            ready,
            alerts: self.prometheus.alerts(),
        }
    }

    /// Waits until every tool reports `faults` as docs/operate/troubleshooting.md describes. No tool may
    /// contradict that page. Each entry of `faults` names a fault and the affected member. For a
    /// fault of the whole ledger, the name of the member is empty.
    fn expect(&mut self, faults: &[(&'static str, &str)]) {
        self.expect_while(faults, || ());
    }

    /// Like [`Operator::expect`], but calls `work` before each run of the tools.
    fn expect_while(&mut self, faults: &[(&'static str, &str)], work: impl Fn()) {
        self.prometheus.catch_up();
        let started = Instant::now();
        let rows: Vec<(Row, &str)> = faults
            .iter()
            .map(|(fault, member)| {
                (self.table.remove(fault).unwrap_or_else(|| panic!("no row {fault:?}")), *member)
            })
            .collect();
        // If several faults are present at once, a tool must return the exit code of the most
        // severe one. From least to most severe, the codes are 0, 10 and 7.
        let worst = |tool: usize| {
            rows.iter()
                .map(|(row, _)| row.exits[tool].clone())
                .max_by_key(|exits| [0, 10, 7].iter().position(|one| *one == exits[0]))
        };
        let exits: Vec<Vec<i32>> = (0..3).map(|tool| worst(tool).unwrap_or(vec![0])).collect();
        let found = rows.iter().filter_map(|(row, member)| Some(((*member).to_owned(), row.phase.clone()?)));
        let found: BTreeSet<(String, String)> = found.collect();
        let alerts: BTreeSet<String> = rows.iter().flat_map(|(row, _)| row.alerts.clone()).collect();
        loop {
            work();
            let said = self.ask();
            let outage = OUTAGES.iter().any(|alert| said.alerts.contains(*alert));
            // If there is no fault, no tool may report one.
            let fits = if faults.is_empty() {
                said.found.is_empty()
                    && said.alerts.iter().all(|alert| OF_THIS_MACHINE.contains(&alert.as_str()))
            } else {
                said.found.is_superset(&found) && said.alerts.is_superset(&alerts)
            };
            if fits
                && exits.iter().zip(&said.exits).all(|(exits, exit)| exits.contains(exit))
                && said.healthy == said.ready
                && outage == (said.exits[1] == 7)
            {
                println!("{:>5.1} s  {faults:?}: {said:?}", started.elapsed().as_secs_f32());
                return;
            }
            if started.elapsed() > ROW_LIMIT {
                let expected = format!("{found:?}, exit codes {exits:?} and {alerts:?}");
                self.wrong.push(format!("{faults:?}: the page says {expected}, the tools say {said:?}"));
                return;
            }
            pause(started);
        }
    }
}

/// Restarts the node of member `name`, with `lines` added to its original configuration.
fn restart(machine: &Machine, name: &str, lines: &str) {
    let file = machine.home.join(name).join("quorate.toml");
    let original = machine.home.join("original.toml");
    if !original.exists() {
        std::fs::copy(&file, &original).unwrap();
    }
    machine.run("[ -z \"$(pidof quorate)\" ] || { kill -CONT $(pidof quorate); kill $(pidof quorate); while pidof quorate > /dev/null; do sleep 0.05; done; }");
    configure(&original, &file, lines);
    machine.run(&format!("quorate node run --dir {name} &"));
}

/// Writes the configuration in `original` to `file`, with `lines` added.
fn configure(original: &Path, file: &Path, lines: &str) {
    let mut whole: toml::Table = std::fs::read_to_string(original).unwrap().parse().unwrap();
    for (section, keys) in lines.parse::<toml::Table>().unwrap() {
        let into = whole.entry(section).or_insert_with(|| toml::Table::new().into());
        into.as_table_mut().unwrap().extend(keys.as_table().unwrap().clone());
    }
    std::fs::write(file, toml::to_string(&whole).unwrap()).unwrap();
}

/// The fault strikes after the first block that the node executes while the key exists. A restarted node may have blocks
/// left to execute, so a test writes the key only once all members vote.
const CORRUPT: &str = "[testnet]\nfault-injection = true\ncorrupt-key = \"flag\"";

/// The faults that the second test causes. The first test must cause all others in the table. The
/// faults are divided between two tests so that both halves can run at the same time.
const IDENTITY_AND_QUORUM_FAULTS: [&str; 6] = [
    "a certificate has expired",
    "a certificate expires soon",
    "two nodes have the same keys",
    "no result has a quorum",
    "more nodes are down than may fail",
    "all nodes are down",
];

/// The shell command that puts the clock of later commands `seconds` ahead.
fn clock_ahead(shim: &Path, seconds: i64) -> String {
    format!("export LD_PRELOAD={} CLOCK_AHEAD={seconds}", shim.display())
}

#[test]
fn all_tools_say_the_same_about_faults_of_machines_and_links() {
    if lacks_machines() || lacks_prometheus() {
        return;
    }
    let place = Place::new();
    let network = Network::new(&place);
    let shim = compile_shim(&place);
    let prepare = |machine: &Machine, name: &str| match name {
        "bob" => {
            let lines =
                "[storage]\nmax-disk-mib = 1\n[testnet]\nfault-injection = true\nslow-log-sync-ms = 150";
            let file = machine.home.join("bob/quorate.toml");
            std::fs::copy(&file, machine.home.join("original.toml")).unwrap();
            configure(&file, &file, lines);
        }
        "carol" => drop(machine.run(&clock_ahead(&shim, 60))),
        _ => {}
    };
    let [alice, bob, carol, dave] = set_up(&network, &Blocks::all(), prepare);
    let mut operator = Operator::new(&alice, |fault| !IDENTITY_AND_QUORUM_FAULTS.contains(&fault));
    alice.run("for value in 1 2 3 4 5 6 7 8; do quorate kv put a $value; done");
    // Keep writing, so that the alert for a slow disk can fire. The alert looks only at the syncs
    // between two scrapes, and an idle replica does not sync.
    operator.expect_while(
        &[("a disk is nearly full", "bob"), ("a disk is slow", "bob"), ("a clock is wrong", "carol")],
        || drop(alice.run("quorate kv put a 9")),
    );
    carol.run("unset LD_PRELOAD CLOCK_AHEAD");
    restart(&bob, "bob", "");
    restart(&carol, "carol", "");
    alice.until(ALL_VOTE);
    operator.expect(&[]);

    restart(&dave, "dave", CORRUPT);
    alice.until(ALL_VOTE);
    alice.run("quorate kv put flag up; for value in 1 2; do quorate kv put a $value; done");
    operator.expect(&[("a replica has another result", "dave")]);

    restart(&dave, "dave", "");
    alice.until(ALL_VOTE);
    // Drop Dave's UDP packets, which cuts him off from his peers. His client API uses TCP, so it
    // still answers.
    dave.run("ip rule add pref 10 ipproto udp blackhole");
    operator.expect(&[("a node is cut off", "dave")]);
    dave.run("ip rule delete pref 10");
    alice.until(ALL_VOTE);
    carol.run("ip rule add pref 10 ipproto udp to 10.0.0.4 blackhole");
    operator.expect(&[("a link is lost", "carol")]);
    carol.run("ip rule delete pref 10");

    // Configure Carol's node with a wrong address for Dave. No machine has this address.
    restart(&carol, "carol", "[peer]\naddresses = { dave = \"10.0.0.5:7238\" }");
    // Dave would open the link himself, so his address for Carol must be wrong too.
    restart(&dave, "dave", "[peer]\naddresses = { carol = \"10.0.0.5:7238\" }");
    operator.expect(&[("a node is misconfigured (wrong `peer.addresses`)", "carol")]);
    for tool in ["why", "status"] {
        let reason = "carol:? cannot connect to dave: 10.0.0.5:7238: no answer over UDP";
        alice.until(&format!("quorate {tool} 2>&1 | grep -E '{reason}'"));
    }
    restart(&dave, "dave", "");
    alice.until("quorate why");
    restart(&carol, "carol", "");
    alice.until(ALL_VOTE);

    dave.run("kill -STOP $(pidof quorate)");
    operator.expect(&[("a machine hangs", "dave")]);
    dave.run("kill -CONT $(pidof quorate)");
    dave.stop_node();
    operator.expect(&[("a node is down", "dave")]);

    // Dave gets a new disk.
    std::fs::remove_dir_all(dave.home.join("dave/data")).unwrap();
    dave.run("quorate node recover --dir dave; quorate node run --dir dave &");
    operator.expect(&[("a node has a new disk", "dave")]);
    std::fs::copy(alice.home.join("client.pem"), dave.home.join("client.pem")).unwrap();
    dave.run("quorate node recover --dir dave --key client.pem");
    alice.until(ALL_VOTE);
    operator.finish();
}

#[test]
fn all_tools_say_the_same_about_faults_of_identity_and_quorum() {
    if lacks_machines() || lacks_prometheus() {
        return;
    }
    let place = Place::new();
    let network = Network::new(&place);
    let shim = compile_shim(&place);
    let [alice, bob, carol, dave] = set_up(&network, &Blocks::all(), |_, _| {});
    let mut operator = Operator::new(&alice, |fault| IDENTITY_AND_QUORUM_FAULTS.contains(&fault));

    // To get an expired certificate, issue it with the clock set back by 100 days.
    for (fault, ahead) in [("a certificate has expired", -100 * 86_400), ("a certificate expires soon", 0)] {
        let clock = clock_ahead(&shim, ahead);
        alice.run(&format!("({clock}; quorate tls add --host 10.0.0.4 --days 20 --out renewed)"));
        for file in ["tls.pem", "tls-key.pem"] {
            std::fs::copy(alice.home.join("renewed").join(file), dave.home.join("dave").join(file)).unwrap();
        }
        restart(&dave, "dave", "");
        operator.expect(&[(fault, "dave")]);
    }

    // Start a second node with Bob's keys, on another machine. This twin has a new data directory,
    // which the members have not admitted, so the twin never votes. It therefore cannot contradict
    // the votes of Bob's real node, which can carry on once the twin is gone.
    let twin = network.machine("twin", "10.0.0.6");
    std::fs::create_dir(twin.home.join("bob")).unwrap();
    for file in std::fs::read_dir(bob.home.join("bob")).unwrap() {
        let file = file.unwrap();
        if file.path().is_file() {
            std::fs::copy(file.path(), twin.home.join("bob").join(file.file_name())).unwrap();
        }
    }
    twin.run("quorate node recover --dir bob; quorate node run --dir bob &");
    operator.expect(&[("two nodes have the same keys", "bob")]);
    drop(twin);

    for (machine, name) in [(&carol, "carol"), (&dave, "dave")] {
        restart(machine, name, CORRUPT);
    }
    alice.until(ALL_VOTE);
    alice.run("quorate kv put flag up; quorate --timeout 1s kv put b 2 || true");
    operator.expect(&[("no result has a quorum", "")]);

    carol.stop_node();
    dave.stop_node();
    operator.expect(&[("more nodes are down than may fail", "carol")]);
    bob.stop_node();
    alice.stop_node();
    operator.expect(&[("all nodes are down", "")]);
    operator.finish();
}
