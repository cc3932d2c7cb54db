//! Runs `quorate` commands and testnets of real processes.

use crate::subnet::Subnet;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

/// The longest time that a test waits for any condition.
pub const TIME_LIMIT: Duration = Duration::from_secs(60);

/// Tests turn huge pages off, since clearing them takes much of a short command's time.
const HUGE_PAGES: &str = "MIMALLOC_ALLOW_THP";

/// A temporary directory in which a test runs its commands. It also contains the home directory
/// that the commands use.
pub struct Place {
    subnet: Subnet,
    pub dir: tempfile::TempDir,
    /// The loopback address of the test's replicas.
    pub address: String,
    /// The `quorate` that the test's commands run.
    pub program: PathBuf,
    /// Extra environment variables for every process that the test starts.
    pub environment: Vec<(&'static str, PathBuf)>,
}

/// The path of a program that cargo has built together with the running test.
pub fn built(name: &str) -> PathBuf {
    std::env::current_exe().unwrap().parent().unwrap().with_file_name(name)
}

/// Splits a command line at its spaces.
pub fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

/// Runs a command that must succeed.
fn stdout_of(mut command: Command) -> Vec<u8> {
    let output = command.output().unwrap();
    let arguments = Vec::from_iter(command.get_args());
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    output.stdout
}

impl Place {
    /// A place whose commands run `quorate`.
    #[expect(clippy::new_without_default, reason = "no two places are alike")]
    pub fn new() -> Self {
        Self::of(built("quorate"))
    }

    /// A place whose commands run `program`, such as a `quorate` with further applications.
    pub fn of(program: impl Into<PathBuf>) -> Self {
        let (subnet, dir) = (Subnet::claim(), tempfile::tempdir().unwrap());
        let address = subnet.host(1).to_string();
        Self { subnet, dir, address, program: program.into(), environment: Vec::new() }
    }

    /// For a test that measures memory: its programs use huge pages, as those of users do.
    pub fn with_huge_pages(mut self) -> Self {
        self.environment.push((HUGE_PAGES, "1".into()));
        self
    }

    /// One of the test's loopback addresses. Number 1 is [`Place::address`].
    pub fn host(&self, number: u8) -> String {
        self.subnet.host(number).to_string()
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Builds a command that runs `quorate` with `arguments` in the test's directory.
    pub fn command(&self, arguments: &[&str]) -> Command {
        self.command_of(&self.program, arguments)
    }

    /// Like [`Place::command`], for another program.
    pub fn command_of(&self, program: &Path, arguments: &[&str]) -> Command {
        let mut command = Command::new(program);
        command
            .args(arguments)
            .current_dir(self.dir.path())
            .env_clear()
            .env("PATH", std::env::var_os("PATH").unwrap_or_default())
            .env("HOME", self.path("home"))
            .env(HUGE_PAGES, "0")
            .envs(self.environment.iter().map(|(name, value)| (name, value)))
            .stdin(Stdio::null());
        command
    }

    pub fn run(&self, arguments: &[&str]) -> Output {
        self.command(arguments).output().unwrap()
    }

    /// Runs a command that must succeed. Returns its stdout.
    pub fn succeed(&self, arguments: &[&str]) -> String {
        String::from_utf8(stdout_of(self.command(arguments))).unwrap()
    }

    /// Runs a command that must fail with the exit code `exit`. Returns the JSON document that it
    /// prints on stderr.
    pub fn fail(&self, arguments: &[&str], exit: i32) -> Value {
        let output = self.run(&[&["-o", "json", "-q"], arguments].concat());
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(exit), "{arguments:?}: {stderr}");
        serde_json::from_str(&stderr).unwrap_or_else(|error| panic!("{arguments:?}: {error}: {stderr}"))
    }

    /// Creates and starts a testnet in the directory `net`.
    pub fn testnet(&self, options: &[&str]) -> Net<'_> {
        let net = self.new_testnet(options);
        net.up();
        net
    }

    /// Creates and starts a testnet with a genesis of format 1. It models a ledger of an earlier release
    /// whose operators have upgraded the program, but never raised the rules.
    pub fn testnet_with_first_rules(&self, options: &[&str]) -> Net<'_> {
        let net = self.new_testnet(&[&["--first-rules"], options].concat());
        // With `--only`, the command leaves an application's rules alone, and does not wait for the replicas.
        self.succeed(&["testnet", "up", "net", "--detach", "--only", "0,1,2,3"]);
        until("all replicas vote", || net.status().0);
        net
    }

    /// Creates and starts a testnet with simulated links.
    pub fn testnet_with_links(&self) -> Net<'_> {
        let net = self.new_testnet(&[]);
        net.up_with(&["--links"]);
        net
    }

    /// Unpacks a testnet from an archive in `tests/ledgers`. Its replicas will listen on the addresses
    /// that they had when the archive was made.
    pub fn unpacked(&self, format: &str, name: &str) -> Net<'_> {
        let archive = format!("{}/../ledgers/{format}/{name}.tar.gz", env!("CARGO_MANIFEST_DIR"));
        let unpacked = Command::new("tar").args(["-xzf", &archive, "-C"]).arg(self.dir.path()).status();
        assert!(unpacked.unwrap().success(), "{archive} is unpacked");
        std::fs::rename(self.path(name), self.path("net")).unwrap();
        Net { place: self }
    }

    /// Creates a testnet without starting it.
    pub fn new_testnet(&self, options: &[&str]) -> Net<'_> {
        self.succeed(
            &[&["testnet", "new", "net", "--base-port", "0", "--address", &self.address], options].concat(),
        );
        Net { place: self }
    }
}

/// A testnet in the directory `net` of `place`. Its processes stop when this value is dropped.
pub struct Net<'p> {
    pub place: &'p Place,
}

impl Net<'_> {
    pub fn dir(&self) -> PathBuf {
        self.place.path("net")
    }

    /// The address (`host:port`) of a replica's client API.
    pub fn api(&self, node: usize) -> String {
        let testnet = std::fs::read_to_string(self.dir().join("testnet.toml")).unwrap();
        let testnet: toml::Table = testnet.parse().unwrap();
        testnet["node"][node]["api"].as_str().unwrap().to_owned()
    }

    pub fn up(&self) {
        self.up_with(&[]);
    }

    pub fn up_with(&self, options: &[&str]) {
        self.place.succeed(&[&["testnet", "up", "net", "--detach"], options].concat());
        // The testnet's supervisor sends a transaction, and logs "ready" once that transaction has
        // committed. So "ready" means that the ledger works.
        let log = self.dir().join("supervisor.log");
        until("the testnet is ready", || {
            std::fs::read_to_string(&log).is_ok_and(|text| text.contains("ready in"))
        });
    }

    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = self.place.command(arguments);
        command.current_dir(self.dir());
        command
    }

    pub fn run(&self, arguments: &[&str]) -> Output {
        self.command(arguments).output().unwrap()
    }

    /// Runs a command that must succeed.
    pub fn succeed(&self, arguments: &[&str]) {
        stdout_of(self.command(arguments));
    }

    /// Runs a command line that must succeed. Returns its stdout.
    pub fn text(&self, line: &str) -> String {
        String::from_utf8(stdout_of(self.command(&words(&format!("--timeout 60s {line}"))))).unwrap()
    }

    /// A client's settings, with the testnet's client key and the SDK's defaults.
    #[cfg(feature = "ledgers")]
    pub fn builder(&self) -> quorate_client::Builder {
        let builder = quorate_client::Client::builder().genesis_file(self.dir().join("genesis.toml"));
        builder.unwrap().key_file(self.dir().join("keys/client.pem")).unwrap()
    }

    /// Connects a client whose calls may take [`TIME_LIMIT`].
    #[cfg(feature = "ledgers")]
    pub async fn client(&self) -> quorate_client::Client {
        self.builder().timeout(TIME_LIMIT).connect().await.unwrap()
    }

    /// Runs a command that must fail with the exit code `exit`. Returns the JSON document that it
    /// prints on stderr.
    pub fn fail(&self, arguments: &[&str], exit: i32) -> Value {
        let output = self.run(&[&["-o", "json", "-q"], arguments].concat());
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(exit), "{arguments:?}: {stderr}");
        serde_json::from_str(&stderr).unwrap_or_else(|error| panic!("{arguments:?}: {error}: {stderr}"))
    }

    /// Runs a command that must succeed. Returns its JSON document.
    pub fn json(&self, arguments: &[&str]) -> Value {
        let command = self.command(&[&["-o", "json", "--timeout", "60s"], arguments].concat());
        serde_json::from_slice(&stdout_of(command)).unwrap()
    }

    /// Verifies the stored ledger of `node`. If the node has all blocks, also replays them. Returns
    /// whether the node has all blocks. A node may lack blocks if it lagged during a membership
    /// change and caught up by state transfer (T1).
    pub fn verify(&self, node: &str) -> bool {
        let has_all = has_first_block(&self.dir().join(node));
        let replay: &[&str] = if has_all { &["--replay"] } else { &[] };
        let verified = self.json(&[&["verify", node], replay].concat());
        assert_eq!(verified["valid"], true, "{verified}");
        has_all
    }

    /// Runs `status`, which succeeds only if every replica votes. Returns whether the command
    /// succeeded, and its JSON document.
    pub fn status(&self) -> (bool, Value) {
        let output = self.run(&["-o", "json", "status"]);
        (output.status.success(), serde_json::from_slice(&output.stdout).unwrap_or_default())
    }

    /// Prints the last lines of each replica's log, which may explain why a test failed.
    fn print_ends_of_logs(&self) {
        const LINES: usize = 6;
        for node in 0.. {
            let path = self.dir().join(format!("node{node}/node.log"));
            let Ok(log) = std::fs::read_to_string(path) else { return };
            for line in log.lines().skip(log.lines().count().saturating_sub(LINES)) {
                eprintln!("node{node}: {line}");
            }
        }
    }

    /// The current primary, according to the reachable replicas.
    pub fn primary(&self) -> usize {
        let (_, status) = self.status();
        let nodes = status["nodes"].as_array().unwrap();
        let newest =
            nodes.iter().filter(|node| node["view"].is_u64()).max_by_key(|node| node["view"].as_u64());
        usize::try_from(newest.unwrap()["primary"].as_u64().unwrap()).unwrap()
    }
}

impl Drop for Net<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.print_ends_of_logs();
        }
        let _ = self.place.run(&["testnet", "down", "net"]);
    }
}

/// Waits until `condition` holds, for at most [`TIME_LIMIT`]. `what` describes the condition.
pub fn until(what: &str, mut condition: impl FnMut() -> bool) {
    let start = Instant::now();
    while !condition() {
        assert!(start.elapsed() < TIME_LIMIT, "{what}: not within {TIME_LIMIT:?}");
        pause(start);
    }
}

/// Sleeps between two polls of a wait that began at `start`. Most polls start a process, so the pause
/// grows with the wait, and a long wait leaves the cores to others.
pub fn pause(start: Instant) {
    std::thread::sleep((start.elapsed() / 4).clamp(Duration::from_millis(20), Duration::from_millis(500)));
}

/// Whether the store of the node in `folder` begins with block 1. A replica that has fetched a state
/// gets its older blocks only after it has caught up.
pub fn has_first_block(folder: &Path) -> bool {
    !folder.join("data/blocks/base").exists()
}

/// Whether all replicas vote and have executed the same number of blocks.
pub fn all_equal(net: &Net<'_>) -> bool {
    same_in_all(net, "executed").is_some()
}

/// The value that all replicas report for the status field `name`. Returns `None` if the values
/// differ or a replica is not voting.
pub fn same_in_all(net: &Net<'_>, name: &str) -> Option<u64> {
    let (all_vote, status) = net.status();
    let nodes = status["nodes"].as_array()?;
    let first = nodes.first()?[name].as_u64()?;
    (all_vote && nodes.iter().all(|node| node[name] == first)).then_some(first)
}

/// Whether process `pid` exists and is not a zombie.
pub fn is_alive(pid: u64) -> bool {
    if !cfg!(target_os = "linux") {
        return kill(Pid::from_raw(pid.try_into().unwrap()), None).is_ok();
    }
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    stat.rsplit_once(')').is_some_and(|(_, rest)| !rest.trim_start().starts_with('Z'))
}

/// Sends a signal to a process. `name` is an option of the command `kill`, such as `-TERM`.
pub fn signal(process: &Child, name: &str) {
    let signal: Signal = name.replacen('-', "SIG", 1).parse().unwrap();
    kill(Pid::from_raw(process.id().try_into().unwrap()), signal).unwrap();
}

/// Sends SIGTERM to a process, and waits until it ends.
pub fn end(mut process: Child) {
    signal(&process, "-TERM");
    process.wait().unwrap();
}

/// Waits until `path` exists. Panics if `child` exits first.
pub fn appears(path: &Path, child: &mut Child) {
    let start = Instant::now();
    while !path.exists() {
        assert!(start.elapsed() < TIME_LIMIT, "{} does not appear", path.display());
        assert!(child.try_wait().unwrap().is_none(), "the process ended before {} appeared", path.display());
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Copies the directory `from` to `to`, replacing `to` if it exists.
pub fn copy(from: &Path, to: &Path) {
    let _ = std::fs::remove_dir_all(to);
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let (entry, target) = (entry.unwrap().path(), to.to_owned());
        let target = target.join(entry.file_name().unwrap());
        if entry.is_dir() {
            copy(&entry, &target);
        } else {
            std::fs::copy(&entry, &target).unwrap();
        }
    }
}
