//! Measures the throughput during an attack by one member or one client, and compares it with a run
//! without an attack.

use crate::Runs;
use crate::net::{Load, Net, Sample};
use crate::processes::{Spinner, cpu_seconds};
use crate::table::spread;
use quorate_crypto::Ed25519Signer;
use quorate_proof::genesis_file;
use std::fmt;
use std::fmt::Write as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// The attacker. The numbers identify the Byzantine behaviours listed in docs/internals/assurance.md.
#[derive(Clone, Copy, Debug)]
enum Attacker {
    None,
    /// A control case: a thread that keeps one CPU core busy and attacks nothing. Every attacker
    /// runs on the replicas' machine and takes CPU time from them. This case shows how much that
    /// loss of CPU time alone slows the replicas.
    Spinner,
    /// The attacker is member 0, the primary of view 0.
    Member(&'static [u16]),
    /// A client that connects to member 0.
    Client(&'static [u16]),
    /// A client that connects to all members.
    ClientEverywhere(&'static [u16]),
}

/// An attack.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Attack {
    pub(crate) name: &'static str,
    attacker: Attacker,
}

/// All attacks. The first entry is the run without an attack.
pub(crate) const ATTACKS: &[Attack] = &[
    Attack { name: "no attack", attacker: Attacker::None },
    Attack { name: "no attack, one core busy", attacker: Attacker::Spinner },
    Attack { name: "primary delays all to 0.9 of the timeout", attacker: Attacker::Member(&[17]) },
    Attack { name: "primary equivocates", attacker: Attacker::Member(&[1, 3, 5]) },
    Attack { name: "member floods with junk", attacker: Attacker::Member(&[54]) },
    Attack { name: "member lies in STATUS for repairs", attacker: Attacker::Member(&[32]) },
    Attack { name: "client floods one gateway with junk", attacker: Attacker::Client(&[50]) },
    Attack { name: "client floods all gateways with junk", attacker: Attacker::ClientEverywhere(&[50]) },
    Attack {
        name: "client floods with valid transactions, 1,024 sessions",
        attacker: Attacker::ClientEverywhere(&[51]),
    },
    Attack {
        name: "client floods with unusable transaction numbers",
        attacker: Attacker::ClientEverywhere(&[56]),
    },
    Attack {
        name: "client floods, half of the transactions valid",
        attacker: Attacker::ClientEverywhere(&[52]),
    },
    Attack { name: "client floods with large transactions", attacker: Attacker::Client(&[53]) },
    Attack { name: "client connects and disconnects", attacker: Attacker::Client(&[46]) },
];

const LOAD: Load = Load { clients: 64, size: 128, keys: 16, appends: None, reads: None };

/// The result of one run under attack.
#[derive(Clone, Debug)]
pub(crate) struct Attacked {
    pub(crate) sample: Sample,
    /// How many CPU cores the attacker kept busy, on average.
    attacker: f64,
}

impl fmt::Display for Attacked {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, attacker {:.2} cores", self.sample, self.attacker)
    }
}

/// The attacking process. It ends when this program ends.
struct AttackerProcess {
    child: Child,
    since: Instant,
}

impl AttackerProcess {
    fn spawn(program: &Path, net: &Net<'_>, attacker: Attacker) -> Result<Option<Self>, String> {
        let place = net.place.path();
        let arguments: Vec<String> = match attacker {
            Attacker::None | Attacker::Spinner => return Ok(None),
            Attacker::Member(_) => vec!["node".into(), "--dir".into(), "node0".into()],
            Attacker::Client(_) | Attacker::ClientEverywhere(_) => {
                let key = place.join("attacker.pem");
                Ed25519Signer::generate().write_file(&key, None).map_err(|why| why.to_string())?;
                let most = if matches!(attacker, Attacker::Client(_)) { 1 } else { usize::MAX };
                let genesis = std::fs::read_to_string(place.join("genesis.toml"));
                let genesis = genesis_file::parse(&genesis.map_err(|why| why.to_string())?);
                let members = genesis.map_err(|why| why.to_string())?.members;
                let gateways: Vec<_> =
                    members.iter().take(most).map(|member| member.api.replace("http://", "")).collect();
                ["client", "--genesis", "genesis.toml", "--key", "attacker.pem", "--endpoint"]
                    .map(str::to_owned)
                    .into_iter()
                    .chain([gateways.join(",")])
                    .collect()
            }
        };
        let (Attacker::Member(ways) | Attacker::Client(ways) | Attacker::ClientEverywhere(ways)) = attacker
        else {
            return Ok(None);
        };
        let ways = ways.iter().map(u16::to_string).collect::<Vec<_>>().join(",");
        let log = std::fs::File::create(place.join("attacker.log")).map_err(|why| why.to_string())?;
        let child = Command::new(program)
            .current_dir(place)
            .args(arguments)
            .args(["--behaviour", &ways, "--report", "lies.json"])
            .args(["--with-parent", &std::process::id().to_string()])
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()
            .map_err(|why| format!("{}: {why}", program.display()))?;
        Ok(Some(Self { child, since: Instant::now() }))
    }

    /// Stops the attacker and returns how many CPU cores it kept busy. Fails if the attacker ended
    /// early or never attacked.
    fn end(mut self, place: &Path) -> Result<f64, String> {
        let failed = |why: &str| {
            let log = std::fs::read_to_string(place.join("attacker.log")).unwrap_or_default();
            format!("the attacker {why}: {}", log.trim())
        };
        if self.child.try_wait().map_err(|why| why.to_string())?.is_some() {
            return Err(failed("ended by itself"));
        }
        let taken = cpu_seconds(self.child.id())? / self.since.elapsed().as_secs_f64();
        let lies = std::fs::read_to_string(place.join("lies.json")).unwrap_or_default();
        self.child.kill().and_then(|()| self.child.wait()).map_err(|why| why.to_string())?;
        if !lies.contains(':') || lies.contains("{}") {
            return Err(failed("never attacked"));
        }
        Ok(taken)
    }
}

/// Measures each attack in turn, after a run without an attack.
pub(crate) fn run(program: &Path, runs: &Runs) -> Result<String, String> {
    let wanted = |attack: &Attack| attack.name == ATTACKS[0].name || runs.wants(attack.name);
    let attacks: Vec<_> = ATTACKS.iter().copied().filter(wanted).collect();
    let mut rounds = Vec::new();
    for run in 1..=runs.runs {
        let mut round = Vec::new();
        for attack in &attacks {
            let attacked = measure(program, program, attack, runs.duration());
            let attacked = attacked.map_err(|why| format!("{}: {why}", attack.name))?;
            eprintln!("{run}/{} {:<48} {attacked}", runs.runs, attack.name);
            round.push(attacked);
        }
        rounds.push(round);
    }
    Ok(text(&attacks, &rounds))
}

/// Measures one attack on `program` once. The attacker is the `quorate-byz` in the directory of `beside`.
///
/// # Errors
/// If a command fails, the attacker did nothing, a receipt does not verify, or the ledgers of
/// correct members differ.
pub(crate) fn measure(
    program: &Path,
    beside: &Path,
    attack: &Attack,
    duration: Duration,
) -> Result<Attacked, String> {
    let net = Net::new(program, 4)?;
    let byz = beside.with_file_name("quorate-byz");
    let lying_member = matches!(attack.attacker, Attacker::Member(_));
    if lying_member {
        net.run(&["testnet", "up", ".", "--only", "1,2,3", "--detach"])?;
    } else {
        net.run(&["testnet", "up", ".", "--detach"])?;
    }
    let process = AttackerProcess::spawn(&byz, &net, attack.attacker)?;
    // The members may not be voting yet, because `testnet up --only` does not wait for them. So
    // retry the first write.
    let start = Instant::now();
    while let Err(why) = net.run(&["--timeout", "30s", "kv", "put", "first", "one"]) {
        if start.elapsed() > Duration::from_secs(30) {
            return Err(why);
        }
    }
    let spinner = matches!(attack.attacker, Attacker::Spinner).then(Spinner::start);
    let sample = net.measure(&LOAD, duration)?;
    drop(spinner);
    let taken = process.map(|process| process.end(net.place.path())).transpose()?;
    let honest: Vec<usize> = (usize::from(lying_member)..4).collect();
    net.verify_ledgers(&honest)?;
    Ok(Attacked { sample, attacker: taken.unwrap_or_default() })
}

/// Formats a table with one row per attack. Each round also measures the throughput without an
/// attack. The table shows the throughput under attack as a percentage of that baseline.
fn text(attacks: &[Attack], rounds: &[Vec<Attacked>]) -> String {
    let mut text =
        String::from("| attack | tx/s, % of the first row | worst run | p99, ms |\n|---|---|---|---|\n");
    for (place, attack) in attacks.iter().enumerate() {
        let share = |round: &Vec<Attacked>| round[place].sample.throughput / round[0].sample.throughput;
        let (share, worst, _) = spread(rounds.iter().map(|round| 100.0 * share(round)).collect());
        let (p99, ..) = spread(rounds.iter().map(|round| round[place].sample.p99).collect());
        let _ = writeln!(text, "| {} | {share:.0} | {worst:.0} | {p99:.1} |", attack.name);
    }
    text
}
