//! Runs docs/operate/production.md as printed, from its first command to its last. Each organisation
//! has a machine of its own, and files get from one to another only through [`send`]. Its desk is the home directory,
//! and its server the folder `server` in it. `.ci/full deploy` runs the page with separate servers and the real systemd.

use crate::operate::operating::{ALL_VOTE, NAMES, address, with_short_epochs};
use quorate_types::rules::NEWEST;
use std::cell::RefCell;
use support::harness::Place;
use support::machines::{Machine, Network, lacks_machines};
use support::{pages, shown};

pub(crate) const PAGE: &str = include_str!("../../../docs/operate/production.md");
const DESKS: &str = "Each organisation, at its desk";
const SERVERS: &str = "Each organisation, on its server";
const DESKS_AND_EVES: &str = "Each organisation, and eve, at its desk";

/// The programs that stand in for those of a server, and the members' names. Eve has only IPv6, if there is any.
const SERVER: &str = r#"
mkdir -p server; cd /usr/local/bin
echo 'mkdir /var/lib/quorate' > useradd
echo 'cp $(echo "$@" | sed "s|root@[^:]*:/|/|; s|root@[^:]*:|/root/server/|")' > scp
echo 'if [ $1 = stop ]; then for pid in $(pidof quorate); do kill $pid; done; while pidof quorate > /dev/null; do sleep 0.05; done
else quorate node run --dir $NODE 2>> /root/node.log & fi' > systemctl
chmod +x useradd scp systemctl
number=0; echo 127.0.0.1 localhost > hosts
for name in alice bob carol dave eve; do
  number=$((number + 1))
  [ $name = eve -a -e /proc/net/if_inet6 ] || echo 10.0.0.$number $name.example.com >> hosts
  [ -e /proc/net/if_inet6 ] || continue
  echo fd00::$number $name.example.com >> hosts
  [ $name != $(hostname) ] || ip address add fd00::$number/64 dev eth0 nodad
done
[ $(hostname) != eve -o ! -e /proc/net/if_inet6 ] || ip -4 address flush dev eth0
mount --bind hosts /etc/hosts"#;

/// Starts the machine of the organisation with this `number`.
pub(crate) fn machine(network: &Network, number: usize) -> Machine {
    let machine = network.machine(NAMES.get(number).unwrap_or(&"eve"), &address(number));
    machine.run(SERVER);
    machine
}

/// Runs `block` in the place that its first line names.
fn run(machine: &Machine, block: &str) -> String {
    match block.lines().next().unwrap().ends_with("server") {
        true => {
            machine.run(&format!("(cd server; unset QUORATE_GENESIS QUORATE_KEY QUORATE_TLS_TRUST\n{block})"))
        }
        false => machine.run(block),
    }
}

/// The shell blocks of the page that have not run yet.
pub(crate) struct Page(RefCell<std::vec::IntoIter<&'static str>>);

impl Page {
    pub(crate) fn new() -> Self {
        let mut blocks = pages::blocks(PAGE);
        // `operating` runs those for one organisation.
        blocks.retain(|block| !block.starts_with("# acme"));
        Self(RefCell::new(blocks.into_iter()))
    }

    /// The next block. Its first line must say that `who` runs it.
    fn next(&self, who: &str) -> &'static str {
        let block = self.0.borrow_mut().next().expect("the page has another block");
        assert!(block.starts_with(&format!("# {who}")), "{who}: {block}");
        block
    }

    /// Runs the next block on the machine of the one organisation that it names.
    fn run(&self, machine: &Machine) -> String {
        let block = self.next(&machine.name().to_string());
        compared(block, run(machine, block))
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

/// The blocks of steps 1 and 4 that a newcomer runs too.
#[derive(Clone, Copy)]
pub(crate) struct Newcomer {
    own: &'static str,
    /// Creates the service's user, and copies the files to the server.
    install: [&'static str; 2],
    /// Sets the variables of commands, and ends with `quorate status`.
    status: &'static str,
}

impl Newcomer {
    pub(crate) fn names_itself(self, machine: &Machine) {
        machine.run(&self.own.replace("alice", &machine.name().to_string()));
    }

    pub(crate) fn installs(self, machine: &Machine) {
        self.install.iter().for_each(|block| drop(run(machine, block)));
        machine.run(self.status.trim_end().strip_suffix("quorate status").unwrap());
    }
}

/// The block of step 1.
pub(crate) fn keys() -> &'static str {
    pages::blocks(PAGE)[1]
}

/// Sends each machine's card to all others.
pub(crate) fn exchange_cards(machines: &[&Machine]) {
    for (from, to) in machines.iter().flat_map(|from| machines.iter().map(move |to| (from, to))) {
        send(from, to, &[&format!("cards/{}.toml", from.name())]);
    }
}

/// Steps 1 to 4. `keys_of` gives a machine's commands for step 1.
pub(crate) fn found(
    page: &Page,
    machines: &[Machine; 4],
    keys_of: impl Fn(&Machine) -> &'static str,
) -> Newcomer {
    let [own, _keys, genesis, check, user, copy, start, status] =
        ["Each organisation, in both places", DESKS, "alice", DESKS, SERVERS, DESKS, SERVERS, DESKS]
            .map(|who| page.next(who));
    let (alice, newcomer) = (&machines[0], Newcomer { own, install: [user, copy], status });
    for machine in machines {
        newcomer.names_itself(machine);
        machine.run(keys_of(machine));
    }
    exchange_cards(&machines.each_ref());
    alice.run(genesis);
    with_short_epochs(&alice.home.join("genesis.toml"));
    let checked = compared(check, alice.run(check));
    for machine in machines {
        send(alice, machine, &["genesis.toml"]);
        assert_eq!(machine.run(check), checked);
        newcomer.installs(machine);
        run(machine, start);
    }
    all_see(machines.iter(), status, 4);
    newcomer
}

/// Runs `block`, which includes `quorate status`, on each machine until `members` members vote.
fn all_see<'m>(machines: impl Iterator<Item = &'m Machine>, block: &str, members: usize) {
    let all = format!("{members} of {members} replicas vote");
    for machine in machines {
        let is_settled =
            |printed: &str| printed.contains(&all) && printed.matches("\tnormal\t").count() == members;
        let printed = machine.until_it_prints(block, is_settled);
        if block.starts_with('#') {
            compared(block, printed);
        }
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

/// Checks the ledger that the founding steps leave, after alice's first write.
fn is_safe(alice: &Machine, bob: &Machine) {
    let (founding, _) = PAGE.split_once("\n## Decide on a proposal").unwrap();
    assert!(!founding.contains("--key operator.pem"), "no operator has signed anything");
    bob.run("quorate -o json proposal list | tr -d ' \\n' | grep -F '\"proposals\":[]'");
    bob.run(&format!("quorate rules show | grep 'follows version {NEWEST}'"));
    bob.run("quorate kv get alice/hello | grep world; quorate key new --out stranger.pem");
    for (command, refusal) in [
        ("quorate kv get alice/hello --key stranger.pem", "error[Q0"),
        ("env -u QUORATE_KEY quorate kv list", "Q0304"),
        ("curl -sSf --cacert trust.pem https://$HOST:7238/v1/kv/alice/hello", "401"),
        ("curl -sSf http://$HOST:7238/v1/status", "curl: ("),
        ("quorate kv put alice/hello mine", "Q0417"),
        ("quorate kv delete alice/hello", "Q0417"),
        ("quorate topic append alice/orders mine", "Q0417"),
    ] {
        let (succeeded, said) = bob.tries(command);
        assert!(!succeeded && said.contains(refusal), "{command}: {said}");
    }
    alice.run("quorate kv get alice/hello | grep world");
}

#[test]
fn organisations_found_and_change_a_ledger_without_sharing_a_key() {
    if lacks_machines() {
        return;
    }
    let place = Place::new();
    let network = Network::new(&place);
    let machines = [0, 1, 2, 3].map(|number| machine(&network, number));
    let ([alice, bob, carol, dave], page) = (&machines, Page::new());
    let newcomer = found(&page, &machines, |_| keys());

    page.run(alice);
    is_safe(alice, bob);
    let operators = "Two more operators";
    let decide =
        Decide { read: page.next(operators), approve: page.next(operators), wait: page.next("The proposer") };

    // Eve joins.
    let eve = &machine(&network, 4);
    newcomer.names_itself(eve);
    eve.run(keys());
    let all = [alice, bob, carol, dave, eve];
    exchange_cards(&all);
    send(alice, eve, &["genesis.toml"]);
    let (trust, hand_over) = (page.next(DESKS_AND_EVES), page.next(DESKS));
    let checksums = all.map(|machine| machine.run(trust));
    assert!(checksums.iter().all(|checksum| *checksum == checksums[0]), "{checksums:?}");
    machines.iter().for_each(|machine| drop(machine.run(hand_over)));
    newcomer.installs(eve);
    let requested = page.run(eve);
    eve.run("mv server/eve-request.toml .");
    send(eve, alice, &["eve-request.toml"]);
    let read = decide.on((alice, &page.run(alice)), [bob, carol]);
    let read = compared(decide.read, read);
    assert!(
        [vote_key(&requested), "eve.example.com:7238", "alice", "dave"]
            .iter()
            .all(|part| read.contains(part)),
        "{read}"
    );
    for _proposal in 0..4 {
        decide.on((alice, &page.run(alice)), [dave, bob]);
    }
    all_see(all.into_iter(), page.next(DESKS_AND_EVES), 5);
    eve.run("quorate kv put eve/here yes");

    // Bob renews his certificate, at first with a file that is cut short.
    let serial = "curl -sv --cacert trust.pem https://$HOST:7238/livez 2>&1 | grep 'expire date'";
    let before = bob.run(serial);
    bob.run("head -c 99 bob/tls.pem > $NODE/tls.pem");
    alice.until("quorate why | grep 'bob: it cannot use /var/lib/quorate/bob/tls.pem'");
    page.run(bob);
    bob.until_it_prints(serial, |printed| printed != before);

    // Bob gets new keys. Eve's operator has a say.
    let requested = page.run(bob);
    let read = decide.on((bob, &page.run(bob)), [alice, eve]);
    assert!(read.contains(vote_key(&requested)), "{read}");
    bob.until(&format!("[ $(quorate key show $NODE/vote.pem) = {} ]", vote_key(&requested)));
    bob.until(ALL_VOTE);

    // Carol's disk fails after her last backup, and she mounts a new one.
    page.run(carol);
    alice.run("quorate kv put alice/after backup");
    carol.stop_node();
    carol.run("cd $NODE; rm -r data/*; mount -t tmpfs disk data; mkdir -m 700 data/lost+found");
    page.run(carol);
    page.run(carol);
    carol.until(ALL_VOTE);
    carol.run("quorate -e https://$HOST:7238 kv get alice/after --consistency local | grep backup");

    // Dave leaves.
    for _seat_client_and_operator in 0..3 {
        decide.on((alice, &page.run(alice)), [carol, eve]);
    }
    dave.until("[ -z \"$(pidof quorate)\" ]");
    let distrust = page.next("Each organisation that stays");
    [alice, bob, carol, eve].iter().for_each(|machine| drop(machine.run(distrust)));
    all_see([alice, bob, carol, eve].into_iter(), "quorate status", 4);
    for key in ["client.pem", "operator.pem"] {
        let (succeeded, said) = dave.tries(&format!("quorate kv list --key {key}"));
        assert!(!succeeded && said.contains("Q0304"), "{said}");
    }
    assert_eq!(page.0.borrow_mut().next(), None, "the test must run these commands too");

    // Without alice, a commit needs the new member, the new keys and the new disk.
    alice.stop_node();
    eve.run("quorate --timeout 60s kv put eve/last word");
}
