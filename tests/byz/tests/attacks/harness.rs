//! Runs a testnet of real processes, one of which may be `quorate-byz`. All processes are children
//! of the test and end with it.

use quorate_client::v1::{GetStatusRequest, Status, ledger_client::LedgerClient};
use quorate_client::{Ed25519Signer, Receipt};
use quorate_crypto::Signer as _;
use serde_json::Value;
use std::fs::OpenOptions;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};
use support::harness::{Place, TIME_LIMIT, has_first_block, signal, until};
use support::ledgers::{trust, verify_members};
use support::load::Load;

/// The longest permitted gap between two commits. Protocol clause V6 allows a gap of n − q + 2 view
/// timeouts, each of at most 8 s. With n = 7 members and a quorum of q = 5, that comes to 32 s. The
/// limit adds 8 s for network round trips.
const NEXT_COMMIT: Duration = Duration::from_secs(40);
/// The most resident memory that an honest process may use in a test, in KiB.
const MAX_RESIDENT_KIB: u64 = 256 * 1024;
/// The maximum virtual memory of an honest process, in KiB. This limit catches a process that
/// trusts a wrong length in a message and allocates that much memory. Virtual memory grows even if
/// the process never touches the allocation.
const MAX_VIRTUAL_KIB: u64 = 768 * 1024;

/// The number of members and the checkpoint interval of a testnet.
#[derive(Clone, Copy)]
pub(crate) struct Plan {
    pub(crate) n: usize,
    pub(crate) checkpoint_every: u64,
}

/// A running testnet.
pub(crate) struct Net {
    honest: Vec<(usize, Option<Child>)>,
    /// The Byzantine process, with its log file.
    liar: Option<(Child, PathBuf)>,
    place: Place,
}

impl Net {
    /// Starts a testnet with one Byzantine member, whose index is `liar`. `ways` lists that
    /// member's Byzantine behaviours, numbered as in docs/internals/assurance.md.
    pub(crate) fn new(plan: Plan, liar: usize, ways: &[u16]) -> Self {
        let mut net = Self::prepare(plan);
        net.honest = (0..plan.n).filter(|index| *index != liar).map(|index| (index, None)).collect();
        let node = net.node(liar);
        net.set_up_liar(&["node", "--dir", node.to_str().unwrap()], ways, &node.join("node.log"));
        net.start_all();
        net
    }

    /// Starts a testnet of honest members.
    pub(crate) fn without_liar(plan: Plan) -> Self {
        let mut net = Self::prepare(plan);
        net.honest = (0..plan.n).map(|index| (index, None)).collect();
        net.start_all();
        net
    }

    /// Starts all members of a testnet except the one with index `away`, so that an attacker can
    /// use that member's key.
    pub(crate) fn without(plan: Plan, away: usize) -> Self {
        let mut net = Self::prepare(plan);
        net.honest = (0..plan.n).filter(|index| *index != away).map(|index| (index, None)).collect();
        net.start_all();
        net
    }

    fn prepare(plan: Plan) -> Self {
        let mut place = Place::new().with_huge_pages();
        // Stop the allocators from reserving much address space in advance. The size of the
        // virtual memory then reflects what the process really allocated.
        place
            .environment
            .extend([("MIMALLOC_ARENA_RESERVE", "65536".into()), ("MALLOC_ARENA_MAX", "1".into())]);
        let (n, every) = (plan.n.to_string(), plan.checkpoint_every.to_string());
        place.new_testnet(&["-n", &n, "--checkpoint-every", &every, "--open"]);
        Self { honest: Vec::new(), liar: None, place }
    }

    pub(crate) fn dir(&self) -> PathBuf {
        self.place.path("net")
    }

    fn node(&self, index: usize) -> PathBuf {
        self.dir().join(format!("node{index}"))
    }

    fn spawn(&self, program: &Path, arguments: &[&str], log: &Path) -> Child {
        let log = OpenOptions::new().create(true).append(true).open(log).unwrap();
        self.place
            .command_of(program, arguments)
            .args(["--with-parent", &std::process::id().to_string()])
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()
            .unwrap()
    }

    fn set_up_liar(&mut self, arguments: &[&str], ways: &[u16], log: &Path) {
        let ways = ways.iter().map(u16::to_string).collect::<Vec<_>>().join(",");
        let report = self.report();
        let seed = std::env::var("QUORATE_BYZ_SEED").unwrap_or_else(|_| "7".to_owned());
        let more = ["--behaviour", &ways, "--seed", &seed, "--report", report.to_str().unwrap()];
        let program = Path::new(env!("CARGO_BIN_EXE_quorate-byz"));
        self.liar = Some((self.spawn(program, &[arguments, &more].concat(), log), log.to_owned()));
    }

    fn report(&self) -> PathBuf {
        self.place.path("lies.json")
    }

    fn start_all(&mut self) {
        for index in self.honest.iter().map(|(index, _)| *index).collect::<Vec<_>>() {
            self.start(index);
        }
    }

    /// Starts the process of an honest member. The member must not be running.
    pub(crate) fn start(&mut self, index: usize) {
        let node = self.node(index);
        let arguments = ["node", "run", "--dir", node.to_str().unwrap()];
        let child = self.spawn(&self.place.program, &arguments, &node.join("node.log"));
        let place = self.honest.iter_mut().find(|(other, _)| *other == index).unwrap();
        assert!(place.1.replace(child).is_none(), "node{index} ran already");
    }

    fn child(&mut self, index: usize) -> &mut Child {
        let (_, child) = self.honest.iter_mut().find(|(other, _)| *other == index).unwrap();
        child.as_mut().unwrap()
    }

    /// Kills an honest member with SIGKILL.
    pub(crate) fn kill(&mut self, index: usize) {
        self.child(index).kill().unwrap();
        self.child(index).wait().unwrap();
        self.honest.iter_mut().find(|(other, _)| *other == index).unwrap().1 = None;
    }

    /// Runs a Byzantine client that attacks one gateway, signing with a new key. One gateway is
    /// enough, because every member verifies all transactions anyway. Attacking all gateways would
    /// only overload the machine.
    pub(crate) fn attack_as_new_client(&mut self, ways: &[u16]) {
        let key = self.place.path("deaf.pem");
        Ed25519Signer::generate().write_file(&key, None).unwrap();
        self.attack_as_client(&key, ways);
    }

    /// Runs a Byzantine client with an existing key.
    pub(crate) fn attack_as_client(&mut self, key: &Path, ways: &[u16]) {
        let genesis = self.dir().join("genesis.toml");
        let endpoint = &self.endpoints()[0];
        let (genesis, key) = (genesis.to_str().unwrap(), key.to_str().unwrap());
        let arguments = ["client", "--endpoint", endpoint, "--genesis", genesis, "--key", key];
        let log = self.place.path("client.log");
        self.set_up_liar(&arguments, ways, &log);
    }

    /// The addresses of the honest gateways.
    fn endpoints(&self) -> Vec<String> {
        let trust = trust(&self.dir());
        let members = &trust.genesis().members;
        self.honest.iter().map(|(index, _)| members[*index].api.replace("http://", "")).collect()
    }

    /// Waits until the honest gateways are listening, then starts `count` clients that use them.
    pub(crate) fn load(&self, count: usize) -> Load {
        let endpoints = self.endpoints();
        until("the gateways listen", || {
            endpoints.iter().all(|one| std::net::TcpStream::connect(one).is_ok())
        });
        let keys = (0..count).map(|index| key_in_half(index % 2 == 0));
        Load::with_keys(self.dir(), keys.collect(), endpoints).with_longest_gap(NEXT_COMMIT)
    }

    /// Runs a `quorate` command, which must succeed.
    pub(crate) fn succeed(&self, arguments: &[&str]) {
        let output = self.place.command(arguments).current_dir(self.dir()).output().unwrap();
        assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    }

    /// Waits until all honest members have reached `epoch`.
    pub(crate) fn until_epoch(&self, epoch: u64) {
        let endpoints = self.endpoints();
        until(&format!("epoch {epoch}"), || {
            endpoints.iter().all(|one| position(one).is_some_and(|status| status.epoch >= epoch))
        });
    }

    /// The latest epoch of any honest member.
    pub(crate) fn epoch(&self) -> u64 {
        let epochs = self.endpoints().iter().filter_map(|one| Some(position(one)?.epoch)).max();
        epochs.expect("a replica answers")
    }

    /// Whether the Byzantine process has performed every behaviour whose number is in `ways`.
    pub(crate) fn lied(&self, ways: &[u16]) -> bool {
        let Ok(text) = std::fs::read_to_string(self.report()) else { return false };
        let report: Value = serde_json::from_str(&text).unwrap();
        ways.iter().all(|way| report["lies"][way.to_string()].as_u64().is_some_and(|count| count > 0))
    }

    /// Waits until the Byzantine process has performed every behaviour whose number is in `ways`.
    pub(crate) fn until_lied(&self, ways: &[u16]) {
        let start = Instant::now();
        while !self.lied(ways) {
            let lies = std::fs::read_to_string(self.report()).unwrap_or_default();
            assert!(
                start.elapsed() < TIME_LIMIT,
                "behaviours {ways:?} did not all occur within {TIME_LIMIT:?}: {lies}"
            );
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Pauses the primary until an honest member has reached a higher view. That may be the Byzantine member, which
    /// could otherwise lead for ever, and never lie in another view change.
    pub(crate) fn force_view_change(&mut self, liar: usize) {
        // Longer than the longest view timeout.
        const PAUSE_LIMIT: Duration = Duration::from_secs(10);
        let view = || self.endpoints().iter().filter_map(|one| position(one)).map(|status| status.view).max();
        let before = view().unwrap_or(0);
        let primary = usize::try_from(before % (self.honest.len() as u64 + 1)).unwrap();
        let others: Vec<String> = self
            .honest
            .iter()
            .map(|(index, _)| *index)
            .zip(self.endpoints())
            .filter(|(index, _)| *index != primary)
            .map(|(_, endpoint)| endpoint)
            .collect();
        let victim = if primary == liar { &mut self.liar.as_mut().unwrap().0 } else { self.child(primary) };
        signal(victim, "-STOP");
        let start = Instant::now();
        let rose = |one: &String| position(one).is_some_and(|status| status.view > before);
        while start.elapsed() < PAUSE_LIMIT && !others.iter().any(rose) {
            std::thread::sleep(Duration::from_millis(20));
        }
        signal(victim, "-CONT");
    }

    /// Stops the Byzantine process, which must still be running.
    pub(crate) fn end_of_liar(&mut self) {
        let Some((mut liar, log)) = self.liar.take() else { return };
        assert!(
            liar.try_wait().unwrap().is_none(),
            "the Byzantine process ended before the test did: {}",
            end_of(&log)
        );
        signal(&liar, "-TERM");
        let status = liar.wait().unwrap();
        assert!(
            status.success(),
            "the Byzantine process exits successfully on SIGTERM: {status}: {}",
            end_of(&log)
        );
        let report = std::fs::read_to_string(self.report()).unwrap();
        eprintln!("{report}");
    }

    /// Ends the test. With the Byzantine process still running, waits until all honest members have
    /// executed the same blocks. Then stops the members and checks their ledgers against
    /// `receipts`.
    pub(crate) fn verify_ledgers(mut self, receipts: Vec<Receipt>) {
        let honest = self.end();
        let blocks = verify_members(&self.dir(), &honest, &receipts).unwrap();
        eprintln!("{blocks} blocks, {} receipts", receipts.len());
    }

    /// Like [`Net::verify_ledgers`], for a ledger whose members have changed. Checks the blocks
    /// with `quorate verify`, which can follow the epoch changes from the genesis onwards.
    pub(crate) fn judge_epochs(mut self, receipts: Vec<Receipt>) {
        let honest: Vec<String> = self.end().iter().map(|index| format!("node{index}")).collect();
        for node in &honest {
            self.succeed(&["verify", node, "--replay"]);
        }
        for other in &honest[1..] {
            self.succeed(&["verify", "compare", &honest[0], other]);
        }
        let trust = trust(&self.dir());
        for receipt in &receipts {
            receipt.verify(&trust).expect("the receipt must verify against the genesis");
        }
        eprintln!("{} receipts", receipts.len());
    }

    /// Stops all processes, which must exit successfully. Returns the honest members.
    fn end(&mut self) -> Vec<usize> {
        let endpoints = self.endpoints();
        until("all honest members have executed the same blocks", || {
            let heights: Vec<_> = endpoints.iter().map(|one| executed(one)).collect();
            heights.windows(2).all(|pair| pair[0].is_some() && pair[0] == pair[1])
        });
        let honest: Vec<usize> = self.honest.iter().map(|(index, _)| *index).collect();
        until("all honest members have their old blocks", || {
            honest.iter().all(|index| has_first_block(&self.dir().join(format!("node{index}"))))
        });
        for index in &honest {
            let id = self.child(*index).id();
            assert!(
                self.child(*index).try_wait().unwrap().is_none(),
                "node{index} died: {}",
                self.log(*index)
            );
            let (held, asked) = (peak_kib(id, "VmHWM:"), peak_kib(id, "VmPeak:"));
            eprintln!("node{index}: at most {held} KiB resident, {asked} KiB virtual");
            assert!(
                held < MAX_RESIDENT_KIB && asked < MAX_VIRTUAL_KIB,
                "node{index}: {held} KiB, {asked} KiB"
            );
        }
        self.end_of_liar();
        for index in &honest {
            signal(self.child(*index), "-TERM");
        }
        for index in &honest {
            let status = self.child(*index).wait().unwrap();
            assert!(status.success(), "node{index}: {status}: {}", self.log(*index));
        }
        honest
    }

    /// The end of a member's log.
    fn log(&self, index: usize) -> String {
        end_of(&self.node(index).join("node.log"))
    }
}

/// Generates a key pair. The first byte of the public key is below 128 if `lower` is true, and at
/// least 128 otherwise. A Byzantine member that censors clients picks its victims by this byte.
fn key_in_half(lower: bool) -> Ed25519Signer {
    let mut keys = std::iter::repeat_with(Ed25519Signer::generate);
    keys.find(|key| (key.public_key().0[0] < 128) == lower).unwrap()
}

fn end_of(log: &Path) -> String {
    let text = std::fs::read_to_string(log).unwrap_or_default();
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(30)..].join("\n")
}

impl Drop for Net {
    fn drop(&mut self) {
        let honest = self.honest.iter_mut().filter_map(|(_, child)| child.as_mut());
        for child in honest.chain(self.liar.as_mut().map(|(liar, _)| liar)) {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// The executed height of a replica, if it answers.
fn executed(endpoint: &str) -> Option<u64> {
    Some(position(endpoint)?.executed)
}

/// The status of a replica, if it answers.
fn position(endpoint: &str) -> Option<Status> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let mut api = LedgerClient::connect(format!("http://{endpoint}")).await.ok()?;
        let status = tokio::time::timeout(Duration::from_secs(5), api.get_status(GetStatusRequest {})).await;
        Some(status.ok()?.ok()?.into_inner())
    })
}

/// A peak memory value of a process, in KiB. `which` is the name of its line in `/proc`, such as
/// `VmPeak:`.
fn peak_kib(id: u32, which: &str) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{id}/status")).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix(which)).unwrap();
    line.trim().trim_end_matches(" kB").parse().unwrap()
}
