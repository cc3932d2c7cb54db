//! Runs the commands in the operator documentation exactly as written, on simulated machines.

use crate::support::harness::{Place, copy};
use crate::support::machines::{Machine, Network, lacks_machines};
use crate::support::pages;
use std::path::Path;
use std::sync::Mutex;

pub(crate) const NAMES: [&str; 4] = ["alice", "bob", "carol", "dave"];
const SET_UP: &str = include_str!("../../../docs/operate/one-organisation.md");
const SECURE: &str = include_str!("../../../docs/operate/tls-and-keys.md");
const OTHER_PAGES: [&str; 6] = [
    include_str!("../../../docs/operate/access.md"),
    include_str!("../../../docs/operate/backup.md"),
    include_str!("../../../docs/operate/members.md"),
    include_str!("../../../docs/operate/upgrading.md"),
    include_str!("../../../docs/operate/checklist.md"),
    include_str!("../../../docs/operate/troubleshooting.md"),
];

/// The shell blocks from the operator documentation that no test has run yet.
pub(crate) struct Blocks(Mutex<Vec<&'static str>>);

impl Blocks {
    pub(crate) fn all() -> Self {
        let pages = [SET_UP, SECURE].into_iter().chain(OTHER_PAGES);
        Self(Mutex::new(pages.flat_map(pages::blocks).collect()))
    }

    /// Removes and returns the shell block whose text starts with `begin`.
    fn take(&self, begin: &str) -> &'static str {
        let mut left = self.0.lock().unwrap();
        let at = left.iter().position(|block| block.starts_with(begin));
        left.remove(at.unwrap_or_else(|| panic!("no block begins with {begin:?}")))
    }
}

/// A node's configuration, merged from the TOML blocks of docs/operate/one-organisation.md and docs/operate/tls-and-keys.md. If
/// `words` is true, the configuration also sets `key-passphrase-file`.
fn configuration(words: bool) -> String {
    let mut whole = toml::Table::new();
    for part in [pages::blocks_in(SET_UP, "toml"), pages::blocks_in(SECURE, "toml")].concat() {
        for (section, keys) in part.parse::<toml::Table>().unwrap() {
            let into = whole.entry(section).or_insert_with(|| toml::Table::new().into());
            into.as_table_mut().unwrap().extend(keys.as_table().unwrap().clone());
        }
    }
    if words {
        whole["node"].as_table_mut().unwrap().insert("key-passphrase-file".to_owned(), "words".into());
    }
    toml::to_string(&whole).unwrap()
}

/// Edits `genesis` so that membership changes take effect within seconds on an idle ledger.
fn with_short_epochs(genesis: &Path) {
    let text = std::fs::read_to_string(genesis).unwrap();
    let edited = text.replace("checkpoint-every = 128", "checkpoint-every = 4");
    assert_ne!(text, edited);
    std::fs::write(genesis, edited).unwrap();
}

fn copied(from: &Path, to: &Path, names: &[&str]) {
    for name in names {
        std::fs::copy(from.join(name), to.join(name)).unwrap();
    }
}

/// A command that succeeds only if all four members vote. The reason: `quorate status` fails unless
/// the ledger could survive one more failure, and a ledger of four members can do so only while all
/// four vote.
pub(crate) const ALL_VOTE: &str = "quorate -q status";

/// Sets up four members with TLS, each on its own machine, as a single organisation would. Before
/// starting each node, calls `prepare` with the member's machine and name.
pub(crate) fn set_up(network: &Network, blocks: &Blocks, prepare: impl Fn(&Machine, &str)) -> [Machine; 4] {
    let machines =
        [0, 1, 2, 3].map(|number| network.machine(NAMES[number], &format!("10.0.0.{}", number + 1)));
    let alice = &machines[0];
    let keys = blocks.take("quorate key new --out client.pem");
    alice.run(&keys.replace("genesis new", "genesis new --https"));
    with_short_epochs(&alice.home.join("genesis.toml"));
    alice.run("quorate genesis check genesis.toml");
    alice.run(blocks.take("quorate tls new --host 10.0.0.1 --out alice"));
    std::fs::write(alice.home.join("quorate.toml"), configuration(false)).unwrap();
    let start = blocks.take("quorate node init --dir alice");
    alice.run("cp ca.pem trust.pem");
    for (machine, name) in machines.iter().zip(NAMES) {
        alice.run(&format!("cp genesis.toml quorate.toml trust.pem {name}"));
        if name != "alice" {
            std::fs::rename(alice.home.join(name), machine.home.join(name)).unwrap();
        }
        prepare(machine, name);
        machine.run(&format!("({}) &", start.replace("alice", name)));
    }
    alice.run("export QUORATE_TLS_TRUST=trust.pem");
    alice.until(&format!("QUORATE_GENESIS=genesis.toml {ALL_VOTE}"));
    let use_it = blocks.take("export QUORATE_GENESIS=genesis.toml QUORATE_KEY=client.pem");
    alice.run(use_it);
    assert!(use_it.contains(blocks.take("quorate rules raise --key operator.pem").trim()));
    machines
}

/// One member loses its machine, and another loses its disk. Then a new member joins and leaves,
/// and an existing member gets new keys.
fn one_organisation(blocks: &Blocks) {
    let place = Place::beside_others(131);
    let network = Network::new(&place);
    let [alice, bob, carol, dave] = set_up(&network, blocks, |_, _| ());

    // A client gets the right to write and loses it, and a second operator joins.
    alice.run(
        "quorate rules raise --key operator.pem
        quorate key new --out shop.pem
        quorate key new --role operator --out ann.pem",
    );
    let rights =
        blocks.take("quorate client add shop").replacen("qpk1...", "$(quorate key show shop.pem)", 1);
    alice.run(&rights.replacen("qpk1...", "$(quorate key show ann.pem)", 1));

    // Carol's machine is lost. Her new machine gets a copy of her node's directory, but without the
    // `data` subdirectory.
    drop(carol);
    alice.run("quorate kv put hello carol");
    let why = alice.until("quorate why | grep -A 3 'carol  down'");
    assert!(why.contains("start carol"), "{why}");
    let carol = network.machine("carol", "10.0.0.3");
    std::fs::remove_dir_all(carol.home.join("carol/data")).unwrap();
    copied(&alice.home, &carol.home, &["client.pem"]);
    carol.run(
        "quorate node recover --dir carol
        quorate node run --dir carol &
        quorate node recover --dir carol --key client.pem",
    );
    let admitted =
        |dir: &str| format!("quorate node recover --dir {dir} --key client.pem | grep 'have admitted'");
    carol.until(&admitted("carol"));
    alice.until(ALL_VOTE);

    // Alice's disk is lost.
    alice.run(blocks.take("quorate backup create /backups/trade --dir alice"));
    alice.run("quorate kv put hello backup");
    alice.stop_node();
    alice.run(blocks.take("mv alice/data alice/data.lost"));
    alice.until(&admitted("alice"));
    alice.until(ALL_VOTE);
    bob.stop_node();
    copy(&bob.home.join("bob"), &alice.home.join("bob"));
    bob.run("quorate node run --dir bob &");
    alice.run(blocks.take("quorate verify alice --genesis genesis.toml"));

    // Eve joins and leaves.
    alice.until(ALL_VOTE);
    alice.run("quorate tls add --host 10.0.0.5 --out eve");
    let eve = network.machine("eve", "10.0.0.5");
    copied(&alice.home, &eve.home, &["genesis.toml", "quorate.toml", "operator.pem"]);
    std::fs::create_dir(eve.home.join("eve")).unwrap();
    copied(&alice.home, &eve.home, &["eve/tls.pem", "eve/tls-key.pem"]);
    std::fs::copy(alice.home.join("trust.pem"), eve.home.join("eve/trust.pem")).unwrap();
    let add = blocks.take("quorate key new --role replica --name eve --out eve");
    eve.run(&add.replace("--key operator.pem", "--key operator.pem --api https://10.0.0.5:7238"));
    eve.until("quorate node status --dir eve | grep 'eve.*normal'");
    alice.run(blocks.take("quorate member remove eve --key operator.pem"));
    eve.until("[ -z \"$(pidof quorate)\" ]");
    alice.until(ALL_VOTE);

    // Alice gets new keys.
    let old = std::fs::read(alice.home.join("alice/vote.pem")).unwrap();
    alice.until(blocks.take("quorate member rotate --dir alice --key operator.pem"));
    alice.until("[ ! -e alice/vote.next.pem ]");
    assert_ne!(std::fs::read(alice.home.join("alice/vote.pem")).unwrap(), old);
    alice.until(ALL_VOTE);
    alice.run("quorate kv put hello again");
    drop(dave);
}

/// Four organisations set up a private ledger. Each organisation has its own TLS certificate
/// authority and encrypts its keys. Two of the three operators then upgrade the ledger's rules, and
/// approve new keys for a member.
fn four_organisations(blocks: &Blocks) {
    let place = Place::beside_others(132);
    let network = Network::new(&place);
    let machines: Vec<Machine> =
        (1..5).map(|number| network.machine(NAMES[number - 1], &format!("10.0.0.{number}"))).collect();
    let [alice, bob, carol, dave] = &machines[..] else { panic!("four machines") };
    let (replica, join) = (blocks.take("mkdir alice"), blocks.take("cat alice-ca.pem"));
    let mut genesis =
        "quorate genesis new --private --https --name trade --client $(quorate key show client.pem)"
            .to_owned();
    for (number, (machine, name)) in machines.iter().zip(NAMES).enumerate() {
        let address = format!("10.0.0.{}", number + 1);
        machine.run(&replica.replace("alice", name));
        machine.run(&format!("quorate tls new --host {address} --out {name}"));
        std::fs::write(machine.home.join(name).join("quorate.toml"), configuration(true)).unwrap();
        std::fs::copy(machine.home.join("ca.pem"), alice.home.join(format!("{name}-ca.pem"))).unwrap();
        std::fs::copy(machine.home.join(name).join("member.toml"), alice.home.join(format!("{name}.toml")))
            .unwrap();
        genesis += &format!(" --member {name}.toml@{address}:7238");
    }
    alice.run("quorate key new --out client.pem");
    for (machine, file) in [(alice, "first.pem"), (bob, "second.pem"), (carol, "third.pem")] {
        genesis += &format!(
            " --operator {}",
            machine.run(&format!("quorate key new --role operator --out {file}")).trim()
        );
    }
    alice.run(join);
    alice.run(&genesis);
    with_short_epochs(&alice.home.join("genesis.toml"));
    let hash = alice.run("quorate genesis hash genesis.toml");
    for (machine, name) in machines.iter().zip(NAMES) {
        if name != "alice" {
            copied(&alice.home, &machine.home, &["genesis.toml", "trust.pem"]);
        }
        assert_eq!(machine.run("quorate genesis hash genesis.toml"), hash);
        machine.run(&format!("cp genesis.toml trust.pem {name}; quorate node init --dir {name}; quorate node run --dir {name} &"));
        machine.run("export QUORATE_GENESIS=genesis.toml QUORATE_TLS_TRUST=trust.pem");
    }
    bob.until(ALL_VOTE);
    dave.run("quorate node status --dir dave");

    // Two operators, each on their own machine, upgrade the ledger to the next version of its
    // rules.
    let (approve, raise) = blocks.take("quorate rules approve --key first.pem").split_once('\n').unwrap();
    alice.run(approve);
    copied(&alice.home, &bob.home, &["first.txt"]);
    bob.run(raise);
    alice.run("export QUORATE_KEY=client.pem; quorate kv put hello world");
    let read = alice.run(blocks.take("curl --cacert trust.pem"));
    assert!(read.contains("world"), "{read}");
    assert!(!dave.tries("quorate kv get hello --consistency proven").0, "the ledger is private");

    // Dave gets new keys, once a second operator has approved.
    copied(&alice.home, &dave.home, &["first.pem"]);
    dave.until("quorate member rotate --dir dave --key first.pem");
    let (_, again) = dave.tries("quorate member rotate --dir dave --key first.pem");
    assert!(again.contains("this change is proposed already"), "{again}");
    let list = bob.run("quorate member list");
    let id = list.split("proposed ").nth(1).unwrap().split(':').next().unwrap();
    bob.run(&format!("quorate member approve {id} --key second.pem"));
    dave.until("[ ! -e dave/vote.next.pem ]");
    bob.until(ALL_VOTE);
}

#[test]
fn every_command_for_operators_works_as_printed() {
    if lacks_machines() {
        return;
    }
    let blocks = Blocks::all();
    std::thread::scope(|scope| {
        scope.spawn(|| one_organisation(&blocks));
        scope.spawn(|| four_organisations(&blocks));
    });
    assert_eq!(*blocks.0.lock().unwrap(), [""; 0], "a test must run these commands too");
}
