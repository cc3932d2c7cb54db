//! Runs docs/operate/consortium.md as printed, from its first command to its last. Each organisation
//! has a machine of its own, and files get from one to another only through [`send`].

use crate::operate::operating::{ALL_VOTE, NAMES, address, with_short_epochs};
use quorate_types::rules::NEWEST;
use std::cell::RefCell;
use support::harness::Place;
use support::machines::{Machine, Network, lacks_machines};
use support::{pages, shown};

const PAGE: &str = include_str!("../../../docs/operate/consortium.md");
const EACH: &str = "Each organisation";
const EACH_AND_EVE: &str = "Each organisation, and eve";

/// The shell blocks of the page that have not run yet.
pub(crate) struct Page(RefCell<std::vec::IntoIter<&'static str>>);

impl Page {
    pub(crate) fn new() -> Self {
        Self(RefCell::new(pages::blocks(PAGE).into_iter()))
    }

    /// The next block. Its first line must say that `who` runs it.
    fn next(&self, who: &str) -> &'static str {
        let block = self.0.borrow_mut().next().expect("the page has another block");
        assert_eq!(block.lines().next(), Some(format!("# {who}").as_str()), "{block}");
        block
    }

    /// Runs the next block on the machine of the one organisation that it names.
    fn run(&self, machine: &Machine) -> String {
        let block = self.next(&machine.name().to_string());
        compared(block, machine.run(block))
    }
}

/// Checks that `printed` has the lines that the page shows after `block`.
fn compared(block: &str, printed: String) -> String {
    compared_on(PAGE, block, printed)
}

/// Like [`compared`], for any `page`.
pub(crate) fn compared_on(page: &str, block: &str, printed: String) -> String {
    // The program separates columns with tabs, where a terminal and the page align them.
    let words = |text: &str| -> String {
        text.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ") + "\n").collect()
    };
    // On a busy machine, any member may have become the primary.
    let lines = |text: &str| words(text).replace(" primary ", " backup ");
    // A line that is only `…` stands for lines that the page leaves out.
    let expected = lines(shown::output_of(page, block)).replace("\n…\n", "\n");
    let expected = expected.trim_start_matches("…\n");
    assert_eq!(shown::first_missing(expected, &lines(&printed)), None, "{block}\n{printed}");
    printed
}

/// Sends files from one organisation to another. None of them may hold a private key.
pub(crate) fn send(from: &Machine, to: &Machine, names: &[&str]) {
    for name in names.iter().filter(|_| from.home != to.home) {
        let text = std::fs::read_to_string(from.home.join(name)).unwrap();
        assert!(!text.contains("PRIVATE KEY"), "{name}");
        std::fs::write(to.home.join(name), text).unwrap();
    }
}

/// The id in the command that `output` gives for approving a proposal.
pub(crate) fn proposal(output: &str) -> &str {
    let found = output.split_once("quorate proposal approve ");
    &found.unwrap_or_else(|| panic!("no command to approve in {output}")).1[..64]
}

/// The two blocks of step 1, which a newcomer runs too.
#[derive(Clone, Copy)]
pub(crate) struct Step1([&'static str; 2]);

impl Step1 {
    /// Creates the keys and the configuration of the organisation with this `number`.
    pub(crate) fn run(self, machine: &Machine, number: usize) {
        let [own, keys] = self.0;
        machine.run(&own.replace("alice", &machine.name().to_string()).replace("10.0.0.1", &address(number)));
        machine.run(keys);
        std::fs::write(machine.home.join("quorate.toml"), pages::blocks_in(PAGE, "toml")[0]).unwrap();
    }
}

/// Steps 1 to 4. `prepare` may change a machine's files before they travel.
pub(crate) fn found(page: &Page, machines: &[Machine; 4], prepare: impl Fn(&Machine)) -> Step1 {
    let alice = &machines[0];
    let step1 = Step1([page.next(EACH), page.next(EACH)]);
    for (number, (machine, name)) in machines.iter().zip(NAMES).enumerate() {
        step1.run(machine, number);
        prepare(machine);
        for file in ["member.toml", "operator.pub", "client.pub", "ca.pem"] {
            send(machine, alice, &[&format!("{name}-{file}")]);
        }
    }
    page.run(alice);
    with_short_epochs(&alice.home.join("genesis.toml"));
    let (check, start, status) = (page.next(EACH), page.next(EACH), page.next(EACH));
    let checked = compared(check, alice.run(check));
    for machine in machines {
        send(alice, machine, &["genesis.toml", "trust.pem"]);
        assert_eq!(machine.run(check), checked);
        machine.run(start);
    }
    all_see(machines.iter(), status, 4);
    step1
}

/// Runs `block`, which includes `quorate status`, on each machine until `members` members vote.
fn all_see<'m>(machines: impl Iterator<Item = &'m Machine>, block: &str, members: usize) {
    let all = format!("{members} of {members} replicas vote");
    for machine in machines {
        let is_settled =
            |printed: &str| printed.contains(&all) && printed.matches("\tnormal\t").count() == members;
        compared(block, machine.until_it_prints(block, is_settled));
    }
}

/// The blocks of the section "Decide on a proposal".
struct Decide {
    read: &'static str,
    approve: &'static str,
    wait: &'static str,
}

impl Decide {
    /// Lets two operators read and approve what `proposer` has `proposed`. Returns what the second one
    /// has read.
    fn on(&self, (proposer, proposed): (&Machine, &str), operators: [&Machine; 2]) -> String {
        let with_id = |block: &str| block.replace("ID", proposal(proposed));
        let mut read = operators.map(|operator| {
            let read = operator.run(&with_id(self.read));
            operator.run(&with_id(self.approve));
            read
        });
        proposer.run(&with_id(self.wait));
        std::mem::take(&mut read[1])
    }
}

/// The vote key that `member request` tells its user to pass on.
fn vote_key(printed: &str) -> &str {
    printed.split_whitespace().find(|word| word.starts_with("qpk1")).unwrap()
}

#[test]
fn organisations_found_and_change_a_ledger_without_sharing_a_key() {
    if lacks_machines() {
        return;
    }
    let place = Place::new();
    let network = Network::new(&place);
    let machines = [0, 1, 2, 3].map(|number| network.machine(NAMES[number], &address(number)));
    let ([alice, bob, carol, dave], page) = (&machines, Page::new());
    let step1 = found(&page, &machines, |_| ());

    let proposed = page.run(alice);
    let operators = "Two more operators";
    let decide =
        Decide { read: page.next(operators), approve: page.next(operators), wait: page.next("The proposer") };
    compared(decide.read, decide.on((alice, &proposed), [bob, carol]));
    dave.run(&format!("quorate rules show | grep 'follows version {NEWEST}'"));
    page.run(alice);
    let stranger = "quorate key new --out stranger.pem; quorate kv get hello --key stranger.pem";
    assert!(!dave.tries(stranger).0, "the ledger is private");

    // Eve joins.
    let eve = &network.machine("eve", &address(4));
    step1.run(eve, 4);
    send(alice, eve, &["genesis.toml", "trust.pem"]);
    let trust = page.next(EACH_AND_EVE);
    for machine in machines.iter().chain([eve]) {
        send(eve, machine, &["eve-ca.pem"]);
        machine.run(trust);
    }
    let requested = page.run(eve);
    send(eve, alice, &["eve-request.toml", "eve-operator.pub", "eve-client.pub"]);
    let read = decide.on((alice, &page.run(alice)), [dave, bob]);
    assert!(
        [vote_key(&requested), "10.0.0.5:7238", "alice", "dave"].iter().all(|part| read.contains(part)),
        "{read}"
    );
    for _client_and_operator in 0..2 {
        decide.on((alice, &page.run(alice)), [bob, carol]);
    }
    all_see(machines.iter().chain([eve]), page.next(EACH_AND_EVE), 5);
    eve.run("quorate kv put eve here");

    // Bob gets new keys. Eve's operator has a say.
    let requested = page.run(bob);
    let read = decide.on((bob, &page.run(bob)), [alice, eve]);
    assert!(read.contains(vote_key(&requested)), "{read}");
    bob.until(&format!("[ $(quorate key show bob/vote.pem) = {} ]", vote_key(&requested)));
    bob.until(ALL_VOTE);

    // Carol's disk fails after her last backup, and she mounts a new one.
    page.run(carol);
    alice.run("quorate kv put after backup");
    carol.stop_node();
    carol.run("rm -r carol/data/*; mount -t tmpfs disk carol/data; mkdir -m 700 carol/data/lost+found");
    page.run(carol);
    carol.until(ALL_VOTE);
    carol.run("quorate -e https://10.0.0.3:7238 kv get after --consistency local | grep backup");

    // Dave leaves.
    for _seat_client_and_operator in 0..3 {
        decide.on((alice, &page.run(alice)), [carol, eve]);
    }
    dave.until("[ -z \"$(pidof quorate)\" ]");
    all_see([alice, bob, carol, eve].into_iter(), page.next("Each organisation that stays"), 4);
    for key in ["client.pem", "operator.pem"] {
        let (succeeded, said) = dave.tries(&format!("quorate kv list --key {key}"));
        assert!(!succeeded && said.contains("Q0304"), "{said}");
    }
    assert_eq!(page.0.borrow_mut().next(), None, "the test must run these commands too");

    // Without alice, a commit needs the new member, the new keys and the new disk.
    alice.stop_node();
    eve.run("quorate --timeout 60s kv put last word");
}
