//! `quorate testnet`: runs replicas on this machine and injects faults. Unlike `quorate dev`, a
//! testnet keeps its files when it stops.

mod chaos;
mod documents;
mod logs;
mod net;
mod reopen;
mod up;

use crate::context::{Context, read_genesis};
use crate::failure::{Failure, Result};
use crate::founding;
use crate::names::check_new;
use crate::options::{NewLedger, duration, percent, replica};
use crate::schema::{Hash, Schema};
use clap::{Args, Subcommand};
use documents::{Created, Link, Replica, Status, TESTNET_CHAOS, TESTNET_NEW, TESTNET_STATUS};
use quorate_testnet::control::{self, NodeState, Request, ask};
use quorate_testnet::links::Rule;
use quorate_testnet::{Error, Plan, Testnet, create};
use quorate_types::time::millis;
use quorate_types::{Genesis, RegistryMode};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use up::UpTestnet;

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Command {
    /// Create the keys, the genesis and the configuration of a network
    New(NewTestnet),
    /// Run the replicas, and stop them when this command ends
    Up(UpTestnet),
    /// Stop the replicas
    Down {
        #[command(flatten)]
        dir: Directory,
    },
    /// Stop the replicas, start a new ledger from their last state, and run it in their place
    ///
    /// This is `quorate reopen all` for a testnet that has lost too many disks. The old directories
    /// move into the folder archive-1, or archive-2 and so on. The keys of clients and operators stay.
    Reopen(reopen::Reopen),
    /// Show which replicas are running, and which of their links are cut or disturbed
    Status {
        #[command(flatten)]
        dir: Directory,
    },
    /// Print the last log lines of replicas
    Logs(logs::Logs),
    /// Send a signal to a replica
    Kill {
        /// Number of the replica
        #[arg(value_parser = replica)]
        node: usize,
        /// The signal
        #[arg(long, default_value = "KILL", value_parser = ["KILL", "TERM", "INT", "STOP", "CONT"])]
        signal: String,
        #[command(flatten)]
        dir: Directory,
    },
    /// Start a replica that is down
    Start(OneNode),
    /// Stop a replica with SIGTERM, and start it again
    Restart(OneNode),
    /// Freeze a replica with SIGSTOP
    Pause(OneNode),
    /// Resume a paused replica with SIGCONT
    Resume(OneNode),
    /// Delay, drop, duplicate or slow down the packets that a replica sends
    #[command(
        after_help = "The testnet must have been started with --links. Each call replaces the earlier \
                      settings of the links that it affects."
    )]
    Net {
        /// Number of the replica that sends
        #[arg(value_parser = replica)]
        node: usize,
        /// Affect only the packets sent to this replica; by default all packets
        #[arg(long, value_name = "NODE", value_parser = replica)]
        to: Option<usize>,
        /// Delay of each packet
        #[arg(long, value_parser = duration, default_value = "0ms", value_name = "TIME")]
        delay: Duration,
        /// Maximum random delay to add to each packet, on top of --delay
        #[arg(long, value_parser = duration, default_value = "0ms", value_name = "TIME")]
        jitter: Duration,
        /// Percentage of packets to drop
        #[arg(long, value_parser = percent, default_value = "0%", value_name = "PERCENT")]
        loss: f64,
        /// Percentage of packets to send twice
        #[arg(long, value_parser = percent, default_value = "0%", value_name = "PERCENT")]
        duplicate: f64,
        /// Limit in bytes per second, or with a unit like 10Mbit. 0 means no limit
        #[arg(long, default_value_t = 0, value_parser = crate::options::link_rate)]
        rate: u64,
        /// Let the links share --rate, as they would share the replica's one uplink
        #[arg(long, requires = "rate")]
        uplink: bool,
        #[command(flatten)]
        dir: Directory,
    },
    /// Cut the links between groups of replicas
    #[command(
        after_help = "'0,1|2,3': nothing passes between the two groups. '0>1,2': nothing passes from 0 to \
                      1 and 2."
    )]
    Partition {
        /// The groups, such as '0,1|2,3'
        groups: String,
        /// Heal the links after this time; by default they stay cut until `testnet heal`
        #[arg(long = "for", visible_alias = "duration", value_parser = duration, value_name = "TIME")]
        time: Option<Duration>,
        #[command(flatten)]
        dir: Directory,
    },
    /// Let all links work normally again, after `testnet net` or `testnet partition`
    Heal {
        #[command(flatten)]
        dir: Directory,
    },
    /// Send transactions while replicas and links fail, then check all answers and ledger copies
    #[command(
        after_help = "The run ends when all replicas have recovered. It fails if an answer was wrong, \
                      the replicas' ledgers differ, an acknowledged transaction is missing, or no \
                      disturbance had an effect.\n\nThe same seed repeats the same disturbances, but not \
                      at exactly the same times."
    )]
    Chaos {
        /// How long to disturb replicas
        #[arg(long = "for", visible_alias = "duration", value_parser = duration, default_value = "60s", value_name = "TIME")]
        time: Duration,
        /// Seed for choosing the disturbances; random by default
        #[arg(long)]
        seed: Option<u64>,
        /// Largest number of replicas to disturb at a time; by default as many as the ledger
        /// tolerates
        #[arg(long)]
        faults: Option<usize>,
        /// Transactions per second
        #[arg(long, default_value_t = 200)]
        load: u32,
        /// Delay of each packet between replicas during the run, as between cities
        #[arg(long, value_parser = duration, default_value = "0ms", value_name = "TIME")]
        delay: Duration,
        /// Limit of each link during the run, in bytes per second or with a unit like 10Mbit. 0 means no limit
        #[arg(long, default_value_t = 0, value_parser = crate::options::link_rate)]
        rate: u64,
        #[command(flatten)]
        dir: Directory,
    },
}

#[derive(Clone, Debug, Args)]
pub(crate) struct NewTestnet {
    /// Directory of the testnet; must be empty or not exist
    #[arg(required_unless_present = "named_dir")]
    dir: Option<PathBuf>,
    /// The same as DIR
    #[arg(long = "dir", value_name = "DIR", conflicts_with = "dir")]
    named_dir: Option<PathBuf>,
    /// Number of replicas; with --standby, 2 by default
    #[arg(short, default_value_t = 4, default_value_if("standby", "true", "2"))]
    pub(crate) n: u16,
    /// Port of the first replica; each further replica uses the next port. 0 chooses free ports
    #[arg(long, alias = "port", default_value_t = 7238)]
    pub(crate) base_port: u16,
    /// Name of the ledger; by default the name of the directory
    #[arg(long = "name", visible_alias = "chain-name", value_name = "NAME")]
    pub(crate) chain_name: Option<String>,
    /// Loopback address of all replicas
    #[arg(long, default_value = "127.0.0.1", value_name = "IP")]
    pub(crate) address: IpAddr,
    #[command(flatten)]
    pub(crate) ledger: NewLedger,
    /// Number of operators. More than half of them must approve each membership change
    #[arg(long, value_name = "COUNT", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=100))]
    pub(crate) operators: u16,
    /// Blocks between checkpoints
    #[arg(long, hide = true, default_value_t = 128)]
    pub(crate) checkpoint_every: u64,
    /// Write a genesis as releases up to 0.4.0 did, to test ledgers that were never raised
    #[arg(long, hide = true)]
    pub(crate) first_rules: bool,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct OneNode {
    /// Number of the replica
    #[arg(value_parser = replica)]
    pub(crate) node: usize,
    #[command(flatten)]
    dir: Directory,
}

// Not a doc comment, which clap would show as help: the testnet that a command acts on.
#[derive(Clone, Debug, Args)]
pub(crate) struct Directory {
    /// Directory of the testnet; by default the current one
    dir: Option<PathBuf>,
    /// The same as DIR
    #[arg(long = "dir", value_name = "DIR", conflicts_with = "dir")]
    named_dir: Option<PathBuf>,
}

impl Directory {
    fn path(&self) -> &Path {
        self.dir.as_deref().or(self.named_dir.as_deref()).unwrap_or(Path::new("."))
    }
}

/// The maximum time that `testnet down` waits for the supervisor process to unlock the testnet's
/// directory.
const RELEASE_LIMIT: Duration = Duration::from_secs(10);

pub(crate) fn run(context: &Context, command: Command) -> Result {
    match command {
        Command::New(options) => new(context, options),
        Command::Up(options) => up::run(context, &absolute(options.dir.path())?, &options),
        Command::Down { dir } => {
            ask(dir.path(), &Request::Down)?;
            wait_until_free(dir.path());
            context.output.note("stopped");
            Ok(())
        }
        Command::Reopen(options) => reopen::run(context, &options),
        Command::Status { dir } => status(context, dir.path()),
        Command::Logs(options) => logs::run(&options),
        Command::Kill { node, signal, dir } => act(context, dir.path(), &Request::Signal { node, signal }),
        Command::Start(OneNode { node, dir }) => act(context, dir.path(), &Request::Start { node }),
        Command::Restart(OneNode { node, dir }) => act(context, dir.path(), &Request::Restart { node }),
        Command::Pause(OneNode { node, dir }) => {
            act(context, dir.path(), &Request::Signal { node, signal: "STOP".to_owned() })
        }
        Command::Resume(OneNode { node, dir }) => {
            act(context, dir.path(), &Request::Signal { node, signal: "CONT".to_owned() })
        }
        Command::Net { node, to, delay, jitter, loss, duplicate, rate, uplink, dir } => {
            let rule = Rule {
                delay_ms: millis(delay),
                jitter_ms: millis(jitter),
                loss_percent: loss,
                duplicate_percent: duplicate,
                rate,
                uplink,
                cut: false,
            };
            net::set_rule(context, &resolve(dir.path()), node, to, rule)
        }
        Command::Partition { groups, time, dir } => {
            net::partition(context, &resolve(dir.path()), &groups, time)
        }
        Command::Heal { dir } => net::heal(context, &resolve(dir.path())),
        Command::Chaos { time, seed, faults, load, delay, rate, dir } => {
            let usual = Rule { delay_ms: millis(delay), rate, ..Rule::default() };
            chaos::run(context, &resolve(dir.path()), &chaos::Plan { time, seed, faults, load, usual })
        }
    }
}

fn absolute(dir: &Path) -> Result<PathBuf> {
    std::path::absolute(dir).map_err(|error| Failure::io(dir, &error))
}

/// Finds the testnet that a command should act on. If the user gave no directory, searches the
/// working directory and its ancestors, then falls back to the running dev network.
fn resolve(dir: &Path) -> PathBuf {
    if dir == Path::new(".") && !dir.join(Testnet::FILE).exists() {
        Context::local_network().unwrap_or_else(|| dir.to_owned())
    } else {
        dir.to_owned()
    }
}

fn new(context: &Context, options: NewTestnet) -> Result {
    let dir = options.dir.or(options.named_dir).unwrap_or_default();
    let from_dir = || dir.file_name().map(|name| name.to_string_lossy().into_owned());
    let plan = Plan {
        name: options.chain_name.or_else(from_dir).unwrap_or_else(|| "testnet".to_owned()),
        app: options.ledger.app,
        n: options.n,
        base_port: options.base_port,
        address: options.address,
        registry: options.ledger.registry.or(RegistryMode::Closed),
        faults: options.ledger.faults,
        allow_crash_only: options.ledger.allow_crash_only || options.ledger.standby,
        operators: options.operators,
        checkpoint_every: options.checkpoint_every,
    };
    check_new(&plan.name)?;
    let testnet = create(&dir, &plan, |genesis| {
        let genesis = Genesis { standby: options.ledger.standby, ..genesis };
        if options.first_rules {
            genesis.with_first_rules()
        } else {
            genesis.with_changes(&founding::coord())
        }
    })?;
    let trust = read_genesis(&dir.join("genesis.toml"))?;
    let arithmetic = trust.members().quorums().explain();
    let document = TESTNET_NEW.of(&Created {
        dir: dir.display().to_string(),
        name: testnet.name.clone(),
        ledger: Hash::of(&testnet.ledger),
        arithmetic: arithmetic.clone(),
        endpoints: testnet.endpoints(),
    });
    context.output.data(&document, || {
        format!(
            "created {} (ledger {})\n{arithmetic}\nnext: quorate testnet up {}",
            dir.display(),
            testnet.ledger,
            dir.display()
        )
    });
    Ok(())
}

fn act(context: &Context, dir: &Path, request: &Request) -> Result {
    let dir = resolve(dir);
    let reply = ask(&dir, request).map_err(|error| refused(&dir, request, error))?;
    if let Request::Signal { node, .. } | Request::Start { node } | Request::Restart { node } = request
        && let Some(state) = reply.nodes.get(*node)
    {
        context.output.note(describe(state));
    }
    Ok(())
}

/// Explains why the supervisor in `dir` has refused `request`, by the state of the replica.
fn refused(dir: &Path, request: &Request, error: Error) -> Failure {
    let (Error::Refused { .. }, Request::Signal { node, .. } | Request::Start { node }) = (&error, request)
    else {
        return error.into();
    };
    let failure = Failure::from(error);
    let Some(state) = ask(dir, &Request::Status).ok().and_then(|reply| reply.nodes.get(*node).cloned())
    else {
        return failure;
    };
    let is_start = matches!(request, Request::Start { .. });
    let (what, advice, command) = match state.state.as_str() {
        "running" if is_start => ("runs already", "to stop it and start it again", "restart"),
        "paused" if is_start => ("is paused", "to let it go on", "resume"),
        "down" => ("does not run", "to start it", "start"),
        _ => return failure,
    };
    let place =
        if resolve(Path::new(".")) == dir { String::new() } else { format!(" --dir {}", dir.display()) };
    failure
        .what(format!("{} {what}", state.name))
        .why(format!("the supervisor reports: {}", describe(&state)))
        .only_fix(format!("{advice}: quorate testnet {command} {node}{place}"))
}

fn describe(node: &NodeState) -> String {
    match node.pid {
        Some(pid) => format!("{} {} (pid {pid})", node.name, node.state),
        None => format!("{} {} ({})", node.name, node.state, node.ended),
    }
}

fn status(context: &Context, dir: &Path) -> Result {
    let dir = resolve(dir);
    let reply = ask(&dir, &Request::Status)?;
    let document = TESTNET_STATUS.of(&Status {
        dir: dir.display().to_string(),
        nodes: reply.nodes.iter().map(Replica::of).collect(),
        links: reply.links.iter().map(Link::of).collect(),
    });
    let dash = || "-".to_owned();
    let rows: Vec<Vec<String>> = reply
        .nodes
        .iter()
        .map(|node| {
            let since = humantime::format_duration(Duration::from_secs(node.since_ms / 1_000)).to_string();
            let pid = node.pid.map_or_else(dash, |pid| pid.to_string());
            vec![node.name.clone(), node.state.clone(), pid, since, node.ended.clone()]
        })
        .collect();
    context.output.table(&document, "nodes", &["NODE", "PROCESS", "PID", "SINCE", "ENDED"], &rows);
    for link in reply.links.iter().filter(|link| link.rule != Rule::default()) {
        context.output.note(net::describe(link));
    }
    Ok(())
}

fn wait_until_free(dir: &Path) {
    let deadline = Instant::now() + RELEASE_LIMIT;
    while control::is_up(dir) && Instant::now() < deadline {
        std::thread::sleep(Duration::from_millis(10));
    }
}

pub(super) const DOCUMENTS: &[Schema] =
    &[TESTNET_NEW.schema(), TESTNET_STATUS.schema(), TESTNET_CHAOS.schema(), reopen::TESTNET_REOPEN.schema()];
