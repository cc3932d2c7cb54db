//! Simulated machines for tests. Each has its own address, host name, processes and files. The
//! machines are kernel namespaces, which a test can create without privileges.

use crate::harness::{Place, TIME_LIMIT, pause};
use crate::needs;
use std::cell::Cell;
use std::fs::File;
use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Instant;

/// A script that creates the network shared by all machines. The script prints its process id, and
/// ends when its standard input is closed.
const NETWORK: &str = "
ip link add name switch type bridge
ip link set switch up
read -r pid rest < /proc/self/stat
echo \"$pid\"
exec cat > /dev/null";

/// A script that starts a machine and prints its own process id. The machine can run the host's
/// programs. When the script's standard input is closed, the machine stops as in a power failure.
/// The arguments are:
/// - $1: the machine's name;
/// - $2: the mount point of its root directory;
/// - $3: its home directory;
/// - $4: the executable to install on the machine as `/usr/local/bin/quorate`.
const MACHINE: &str = r#"
name=$1 root=$2 home=$3 program=$4
hostname "$name"
mount -t tmpfs machine "$root"
for entry in /*; do
  if [ -L "$entry" ]; then
    ln -s "$(readlink "$entry")" "$root$entry"
  elif [ -d "$entry" ]; then
    mkdir "$root$entry"
    case $entry in
      /proc | /root | /backups) ;;
      *) mount --rbind "$entry" "$root$entry" ;;
    esac
  fi
done
mkdir -p "$root/backups"
mount --bind "$home" "$root/root"
mount -t tmpfs state "$root/var/lib"
mount -t tmpfs programs "$root/usr/local/bin"
touch "$root/usr/local/bin/quorate"
mount --bind "$program" "$root/usr/local/bin/quorate"
read -r pid rest < /proc/self/stat
mount -t proc proc "$root/proc"
echo "$pid"
exec chroot "$root" cat > /dev/null"#;

/// Shell code that keeps some exported variables from one call of `Machine::tries` to the next, as
/// an interactive shell would. The first string runs before a test's commands and restores the
/// variables. The second runs afterwards and saves them.
const SESSION: (&str, &str) = (
    "cd\n[ ! -e /session ] || . /session\n",
    "\nexport -p | grep -E 'QUORATE| ORG=| HOST=| NODE=|CLOCK_AHEAD|LD_PRELOAD' > /session || true",
);

/// A script that tries everything that a system may refuse to `NETWORK` and `MACHINE`. Some systems
/// allow user namespaces, but no devices or mounts in them.
const TRIAL: &str = "
ip link add name switch type bridge
ip link add name cable type veth peer name eth0
unshare --mount --net --uts --pid --fork --mount-proc mount -t tmpfs trial /var/lib";

/// Returns true if this system cannot run machines, and then calls `needs::skip`. The test must
/// return.
#[must_use]
pub fn lacks_machines() -> bool {
    if needs::lacks(&["unshare", "nsenter", "ip", "mount", "chroot", "hostname", "pidof", "curl"]) {
        return true;
    }
    let trial = in_new_namespaces(TRIAL).output().unwrap();
    if !trial.status.success() {
        let why = String::from_utf8_lossy(&trial.stderr);
        needs::skip(&format!(
            "this system refuses the namespaces in which the test runs its machines ({}). Allow user \
             namespaces with the sysctl user.max_user_namespaces, or in the container's options",
            why.trim()
        ));
    }
    !trial.status.success()
}

/// Prepares a command that runs `script` as root of a new user namespace, with a new network.
fn in_new_namespaces(script: &str) -> Command {
    let mut command = Command::new("unshare");
    command.args(["--user", "--map-root-user", "--mount", "--net", "--pid", "--fork", "--kill-child"]);
    command.args(["sh", "-euc", script]).env("PATH", needs::search_path());
    command
}

/// Prepares a command that runs in the user namespace of the process `pid`. To enter further
/// namespaces of that process, pass their `nsenter` options in `namespaces`. The caller adds the
/// program to run.
fn enter(pid: &str, namespaces: &[&str]) -> Command {
    let mut command = Command::new("nsenter");
    command.args(["--target", pid, "--preserve-credentials", "--user"]).args(namespaces);
    command.env("PATH", needs::search_path());
    command
}

/// Spawns `command`, which creates namespaces and runs the first process in them. Returns the
/// spawned child, and the process id that the command prints.
fn first_process(mut command: Command) -> (Child, String) {
    let piped = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = piped.spawn().unwrap_or_else(|error| panic!("cannot run unshare or nsenter: {error}"));
    let mut pid = String::new();
    BufReader::new(child.stdout.take().unwrap()).read_line(&mut pid).unwrap();
    if pid.is_empty() {
        let mut why = String::new();
        child.stderr.take().unwrap().read_to_string(&mut why).unwrap();
        panic!("the namespaces cannot be created; did the test call `lacks_machines`? {why}");
    }
    (child, pid.trim().to_owned())
}

/// A network that connects machines with each other, and with nothing else.
pub struct Network<'p> {
    place: &'p Place,
    switch: Child,
    pid: String,
    /// How many machines have been started.
    started: Cell<usize>,
}

impl<'p> Network<'p> {
    pub fn new(place: &'p Place) -> Self {
        let (switch, pid) = first_process(in_new_namespaces(NETWORK));
        Self { place, switch, pid, started: Cell::new(0) }
    }

    /// Starts a machine. Its home directory is the directory `name` inside the test's directory,
    /// and may already exist.
    pub fn machine(&self, name: &str, address: &str) -> Machine {
        let number = self.started.get();
        self.started.set(number + 1);
        let (home, root) = (self.place.path(name), self.place.path(&format!("root{number}")));
        std::fs::create_dir_all(&home).unwrap();
        std::fs::create_dir(&root).unwrap();
        let mut command = enter(&self.pid, &["--mount", "--net", "--pid"]);
        command.args(["unshare", "--mount", "--net", "--uts", "--pid", "--fork", "--kill-child"]);
        command.args(["sh", "-euc", MACHINE, "sh", name]).args([&root, &home]);
        command.arg(&self.place.program);
        let (process, pid) = first_process(command);
        let cable = format!("cable{number}");
        let plugged =
            "ip link add name $1 type veth peer name eth0 netns $2; ip link set $1 master switch up";
        succeed(enter(&self.pid, &["--net"]).args(["sh", "-euc", plugged, "sh", &cable, &pid]));
        let up = "ip address add $1/24 dev eth0; ip link set eth0 up; ip link set lo up";
        succeed(enter(&pid, &["--net"]).args(["sh", "-euc", up, "sh", address]));
        Machine { home, process, pid, cable, network: self.pid.clone(), logs: Cell::new(0) }
    }
}

impl Drop for Network<'_> {
    fn drop(&mut self) {
        end(&mut self.switch);
    }
}

fn succeed(command: &mut Command) {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
}

/// Ends `process`, the first process in its namespaces. The kernel then kills all other processes
/// in those namespaces.
fn end(process: &mut Child) {
    drop(process.stdin.take());
    let _ = process.wait();
}

/// One machine. When this value is dropped, all of its processes are killed, but its home directory
/// remains.
pub struct Machine {
    pub home: PathBuf,
    process: Child,
    pid: String,
    cable: String,
    network: String,
    /// Counts the commands that have run, so that each gets its own log file.
    logs: Cell<usize>,
}

impl Machine {
    /// Runs shell commands in the home directory. Returns whether they succeeded, and their output.
    pub fn tries(&self, commands: &str) -> (bool, String) {
        // Capture the output in a file, not a pipe. If the commands start background processes,
        // those would keep a pipe open, and reading it would block.
        self.logs.set(self.logs.get() + 1);
        let log = self.home.with_extension(format!("log{}", self.logs.get()));
        let file = File::create(&log).unwrap();
        let (before, after) = SESSION;
        let status = enter(&self.pid, &["--mount", "--uts", "--net", "--pid", "--root", "--wd"])
            .args(["sh", "-euc", &format!("{before}{commands}{after}")])
            .env_clear()
            .envs([("PATH", "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"), ("HOME", "/root")])
            .stdin(Stdio::null())
            .stdout(file.try_clone().unwrap())
            .stderr(file)
            .status()
            .unwrap();
        (status.success(), std::fs::read_to_string(&log).unwrap())
    }

    /// Runs shell commands that must succeed. Returns their output.
    pub fn run(&self, commands: &str) -> String {
        let started = Instant::now();
        let (succeeded, output) = self.tries(commands);
        println!("{:>5.1} s  {}$ {commands}", started.elapsed().as_secs_f32(), self.name());
        assert!(succeeded, "{}$ {commands}\n{output}", self.name());
        output
    }

    /// Repeats `command` until it succeeds. Returns its output.
    pub fn until(&self, command: &str) -> String {
        self.until_it_prints(command, |_| true)
    }

    /// Repeats `command` until it succeeds with an output that `is_wanted`. Returns that output.
    pub fn until_it_prints(&self, command: &str, is_wanted: impl Fn(&str) -> bool) -> String {
        let started = Instant::now();
        loop {
            let (succeeded, output) = self.tries(command);
            if succeeded && is_wanted(&output) {
                println!(
                    "{:>5.1} s  {}$ {command}  # until it succeeds",
                    started.elapsed().as_secs_f32(),
                    self.name()
                );
                return output;
            }
            assert!(started.elapsed() < TIME_LIMIT, "{}$ {command}\n{output}", self.name());
            pause(started);
        }
    }

    /// Prepares a command that has this machine's network, but the host's files.
    pub fn in_network(&self, program: &str) -> Command {
        let mut command = enter(&self.pid, &["--net"]);
        command.arg(program);
        command
    }

    /// Stops the node, as an operator would, and waits for the process to exit.
    pub fn stop_node(&self) {
        self.run("kill $(pidof quorate); while pidof quorate > /dev/null; do sleep 0.05; done");
    }

    pub fn name(&self) -> std::path::Display<'_> {
        Path::new(self.home.file_name().unwrap()).display()
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        // If the network is already gone, the command fails. That is harmless, because nothing is
        // left to delete.
        let _ = enter(&self.network, &["--net"]).args(["ip", "link", "delete", &self.cable]).output();
        end(&mut self.process);
    }
}
