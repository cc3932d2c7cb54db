//! Runs the commands in the operator documentation exactly as written, on simulated machines.

use crate::operate::organisations::{self, PAGE as SET_UP, Page, machine, proposal, send};
use std::path::Path;
use std::sync::Mutex;
use support::harness::{Place, copy};
use support::machines::{Machine, Network, lacks_machines};
use support::pages;

pub(crate) const NAMES: [&str; 4] = ["alice", "bob", "carol", "dave"];
const ACCESS: &str = include_str!("../../../docs/operate/access.md");
const BACKUP: &str = include_str!("../../../docs/operate/backup.md");
pub(crate) const DISASTER: &str = include_str!("../../../docs/operate/disaster.md");
const MEMBERS: &str = include_str!("../../../docs/operate/members.md");
const MONITORING: &str = include_str!("../../../docs/operate/monitoring.md");
const TLS: &str = include_str!("../../../docs/operate/tls-and-keys.md");
pub(crate) const TROUBLESHOOTING: &str = include_str!("../../../docs/operate/troubleshooting.md");
const UPGRADING: &str = include_str!("../../../docs/operate/upgrading.md");
/// All pages for operators, except the guide to production, which `organisations` runs.
const PAGES: [&str; 10] = [
    ACCESS,
    BACKUP,
    DISASTER,
    MEMBERS,
    MONITORING,
    TLS,
    TROUBLESHOOTING,
    UPGRADING,
    include_str!("../../../docs/operate/checklist.md"),
    include_str!("../../../docs/operate/deploy.md"),
];

/// The shell blocks from the operator documentation that no test has run yet, each with its page.
pub(crate) struct Blocks(Mutex<Vec<(&'static str, &'static str)>>);

impl Blocks {
    pub(crate) fn all() -> Self {
        let of_page = |page| pages::blocks(page).into_iter().map(move |block| (page, block));
        Self(Mutex::new(PAGES.into_iter().flat_map(of_page).collect()))
    }

    /// Returns the only shell block of `page` that starts with `begin`, and counts it as run.
    pub(crate) fn take(&self, page: &'static str, begin: &str) -> &'static str {
        let mut found = pages::blocks(page);
        found.retain(|block| block.starts_with(begin));
        let [block] = found[..] else { panic!("{} blocks begin with {begin:?}", found.len()) };
        self.0.lock().unwrap().retain(|left| *left != (page, block));
        block
    }
}

pub(crate) fn address(number: usize) -> String {
    format!("10.0.0.{}", number + 1)
}

fn four_machines(network: &Network) -> [Machine; 4] {
    [0, 1, 2, 3].map(|number| machine(network, number))
}

/// Rewrites commands that a page shows for Alice, for the member with this `number`.
fn for_member(number: usize, commands: &str) -> String {
    commands.replace("alice", NAMES[number]).replace("10.0.0.1", &address(number))
}

/// Puts the addresses of [`set_up`] in place of the members' names.
fn by_address(commands: &str) -> String {
    let replaced =
        |text: String, (number, name)| text.replace(&format!("{name}.example.com"), &address(number));
    NAMES.iter().enumerate().fold(commands.to_owned(), replaced)
}

/// Edits `genesis` so that membership changes take effect within seconds on an idle ledger.
pub(crate) fn with_short_epochs(genesis: &Path) {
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

const ROTATE: &str = "quorate member rotate --dir $NODE --key operator.pem";

/// Sets up four members with TLS, each on its own machine, as a single organisation would, but with IP addresses, and open to readers. Before
/// starting each node, calls `prepare` with the member's machine and name.
pub(crate) fn set_up(network: &Network, blocks: &Blocks, prepare: impl Fn(&Machine, &str)) -> [Machine; 4] {
    let machines = four_machines(network);
    make_files(&machines[0], blocks);
    start(&machines, blocks, prepare);
    machines
}

fn make_files(desk: &Machine, blocks: &Blocks) {
    let block = blocks.take(SET_UP, "# acme, at its desk\nfor name");
    desk.run(&format!(
        "number=0\n{}",
        block
            .replace("$name.example.com", "10.0.0.$((number += 1))")
            .replace("cards/*\nquorate setup", "--registry closed cards/*\nquorate setup")
    ));
    with_short_epochs(&desk.home.join("genesis.toml"));
}

/// Moves each member's directory from Alice's home directory to its own, and starts the nodes.
fn start(machines: &[Machine; 4], blocks: &Blocks, prepare: impl Fn(&Machine, &str)) {
    let alice = &machines[0];
    for (machine, name) in machines.iter().zip(NAMES) {
        copied(&alice.home, &alice.home.join(name), &["genesis.toml", "trust.pem"]);
        std::fs::rename(alice.home.join(name), machine.home.join(name)).unwrap();
        prepare(machine, name);
        machine
            .run(&format!("export ORG={name} NODE={name}; quorate node init --dir {name}; systemctl start"));
    }
    alice.until(blocks.take(SET_UP, "# Each organisation, at its desk\nexport QUORATE_GENESIS"));
    alice.run("quorate kv put hello world");
}

/// Clients and operators come and go. One member loses its machine, and another loses its disk.
/// Then a new member joins and leaves, and an existing member gets new keys. In the end, two
/// members lose their disks at once.
fn one_organisation(blocks: &Blocks) {
    let place = Place::new();
    let network = Network::new(&place);
    let [alice, bob, carol, dave] = set_up(&network, blocks, |_, _| ());
    alice.run(blocks.take(UPGRADING, "quorate rules show"));
    alice.until(blocks.take(UPGRADING, "quorate rules raise"));
    alice.until(blocks.take(MONITORING, "quorate health"));
    assert_eq!(alice.until(&by_address(blocks.take(MONITORING, "curl --fail"))).lines().last(), Some("ok"));

    // A client gets the right to write and loses it, and a second operator joins and leaves.
    for begin in [
        "quorate key new --out shop.pem",
        "quorate key new --out next.pem",
        "quorate client remove",
        "quorate client show",
        "quorate key new --role operator --out spare.pem",
        "quorate key new --role operator --out ann.pem",
    ] {
        alice.run(blocks.take(ACCESS, begin));
    }
    let removal = alice.run(blocks.take(ACCESS, "quorate operator remove"));
    alice.run(&format!("quorate proposal approve {} --key ann.pem", proposal(&removal)));
    assert!(alice.run("quorate receipt verify proof.json").contains("removed in block"));

    // Carol's machine is lost. Her new machine gets a copy of her node's directory, but without the
    // `data` subdirectory.
    drop(carol);
    alice.run("quorate kv put hello carol");
    let why = alice.until("quorate why | grep -A 3 'carol  down'");
    assert!(why.contains("start carol"), "{why}");
    let carol = machine(&network, 2);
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
    alice.run(blocks.take(BACKUP, "quorate backup create /backups/trade"));
    alice.run("quorate kv put hello backup");
    alice.run(blocks.take(BACKUP, "systemctl stop"));
    alice.until(blocks.take(BACKUP, "quorate node recover"));
    alice.until(&admitted("alice"));
    alice.until(ALL_VOTE);
    bob.stop_node();
    copy(&bob.home.join("bob"), &alice.home.join("bob"));
    bob.run("quorate node run --dir bob &");
    alice.run(blocks.take(BACKUP, "quorate verify $NODE"));

    // Eve joins and leaves, with the operator's key on her machine.
    alice.until(ALL_VOTE);
    alice.run("quorate setup keys eve --host 10.0.0.5 --organisation acme; cp genesis.toml trust.pem eve");
    let eve = network.machine("eve", "10.0.0.5");
    std::fs::rename(alice.home.join("eve"), eve.home.join("eve")).unwrap();
    copied(&alice.home, &eve.home, &["operator.pem"]);
    eve.run(
        "quorate node init --dir eve --join
        quorate node run --dir eve &
        quorate member add --dir eve --peer 10.0.0.5:7238 --key operator.pem",
    );
    eve.until("quorate node status --dir eve | grep 'eve.*normal'");
    alice.run("quorate member remove eve --key operator.pem");
    eve.until("[ -z \"$(pidof quorate)\" ]");
    alice.until(ALL_VOTE);

    // Alice gets new keys.
    let old = std::fs::read(alice.home.join("alice/vote.pem")).unwrap();
    alice.until(ROTATE);
    alice.until("[ ! -e alice/vote.next.pem ]");
    assert_ne!(std::fs::read(alice.home.join("alice/vote.pem")).unwrap(), old);
    alice.until(ALL_VOTE);
    alice.run(&by_address(blocks.take(MEMBERS, "quorate member address")));
    alice.run("quorate kv put hello again; quorate topic append orders last-order");
    alice.until("quorate -e https://10.0.0.1:7238 topic read orders | grep last-order");

    // Two disks are lost. The ledger stops, and is reopened.
    for (machine, name) in [(&carol, "carol"), (&dave, "dave")] {
        machine.stop_node();
        std::fs::remove_dir_all(machine.home.join(name).join("data")).unwrap();
    }
    for (machine, name) in [(&carol, "carol"), (&dave, "dave")] {
        machine.run(&format!("quorate node recover --dir {name}; quorate node run --dir {name} &"));
    }
    alice.until("quorate why | grep lost-votes");
    super::reopening::page::follow(blocks, [&alice, &bob, &carol, &dave]);
}

/// Four organisations found a private ledger, and one of them encrypts its node's keys. Their
/// operators approve changes, and admit a node that they cannot reach.
fn consortium(blocks: &Blocks) {
    let place = Place::new();
    let network = Network::new(&place);
    let machines = four_machines(&network);
    let [alice, bob, carol, dave] = &machines;
    let keys_of = |machine: &Machine| match machine.home == dave.home {
        true => blocks.take(TLS, "(umask 077"),
        false => organisations::keys(),
    };
    // Dave's other keys have the same passphrase.
    dave.run("export QUORATE_PASSPHRASE_FILE=/root/words");
    let newcomer = organisations::found(&Page::new(), &machines, keys_of);
    dave.run("env -u QUORATE_PASSPHRASE_FILE quorate node status --dir $NODE");

    alice.run("quorate kv put alice/hello world");
    alice.until(&format!("{} | grep world", blocks.take(ACCESS, "curl --cacert").trim()));

    // Dave gets new keys, once two more operators have approved.
    let proposed = dave.until(ROTATE);
    let (_, again) = dave.tries(ROTATE);
    assert!(again.contains("this change is proposed already"), "{again}");
    let approve =
        |proposed: &str| blocks.take(ACCESS, "quorate operator approve").replace("ID", proposal(proposed));
    bob.run(blocks.take(ACCESS, "quorate operator list"));
    for operator in [bob, carol] {
        operator.run(&approve(&proposed));
    }
    dave.until("[ ! -e $NODE/vote.next.pem ]");
    bob.until(ALL_VOTE);

    // Nobody trusts eve's CA, so her statement that she is ready travels as a file.
    let eve = &machine(&network, 4);
    newcomer.names_itself(eve);
    eve.run(organisations::keys());
    send(alice, eve, &["genesis.toml", "trust.pem"]);
    newcomer.installs(eve);
    eve.run(
        "quorate node init --dir $NODE --join
        systemctl start
        quorate member request --dir $NODE --peer $HOST:7238 > request.toml",
    );
    eve.until(blocks.take(MEMBERS, "quorate member ready"));
    send(eve, alice, &["request.toml", "ready.txt"]);
    let add = "quorate member add request.toml --key operator.pem";
    let (_, refused) = alice.tries(&format!("{add} --timeout 3s"));
    assert!(refused.contains("--ready TEXT"), "{refused}");
    let proposed = alice.run(&format!("{add} --ready $(cat ready.txt)"));
    bob.run(&approve(&proposed));
    eve.run(blocks.take(MEMBERS, "quorate member ready"));
    send(eve, carol, &["ready.txt"]);
    carol
        .run(&blocks.take(MEMBERS, "quorate proposal approve ID --ready").replace("ID", proposal(&proposed)));
    eve.until("quorate node status --dir $NODE | grep 'eve.*normal'");
}

/// A ledger that began without TLS gets it, one node at a time.
fn tls_later(blocks: &Blocks) {
    let place = Place::new();
    let network = Network::new(&place);
    let machines = four_machines(&network);
    let alice = &machines[0];
    make_files(alice, blocks);
    alice.run("sed -i s/https:/http:/ genesis.toml");
    start(&machines, blocks, |machine, name| {
        drop(machine.run(&format!("sed -i.tls -e /pem/d -e '/^.api/a plain = true' {name}/quorate.toml")))
    });

    for (number, (machine, name)) in machines.iter().zip(NAMES).enumerate() {
        machine.run("mv $NODE/quorate.toml.tls $NODE/quorate.toml");
        machine.stop_node();
        machine.run(&format!("quorate node run --dir {name} &"));
        alice.until(&format!("quorate -e https://{}:7238 health", address(number)));
        alice.run(&for_member(number, blocks.take(TLS, "sed -i")));
        alice.until(ALL_VOTE);
    }
    alice.until("[ $(quorate status | grep -c 'normal.*https://') = 4 ]");
    alice.run("quorate kv put hello tls");
}

#[test]
fn every_command_for_operators_works_as_printed() {
    if lacks_machines() {
        return;
    }
    let blocks = Blocks::all();
    std::thread::scope(|scope| {
        scope.spawn(|| one_organisation(&blocks));
        scope.spawn(|| {
            consortium(&blocks);
            tls_later(&blocks);
        });
    });
    // These need a gap, so `faults::last_copy` runs them.
    for begin in ["quorate node supply", "quorate node give-up"] {
        blocks.take(TROUBLESHOOTING, begin);
    }
    let left: Vec<&str> = blocks.0.lock().unwrap().iter().map(|(_, block)| *block).collect();
    assert_eq!(left, [""; 0], "a test must run these commands too");
}

#[test]
fn the_page_on_monitoring_explains_every_alert() {
    let rules = include_str!("../../../deploy/prometheus/alerts.yml");
    let mut alerts: Vec<&str> =
        rules.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")).collect();
    let (_, table) = MONITORING.split_once("| alert |").unwrap();
    let rows = table.lines().skip(2).take_while(|line| line.starts_with('|'));
    let mut explained: Vec<&str> = rows.map(|row| row.split('`').nth(1).unwrap()).collect();
    alerts.sort_unstable();
    explained.sort_unstable();
    assert_eq!(explained, alerts);
}
