//! The arguments of `quorate testnet`.

use super::values::{NewLedger, duration, percent, replica};
use clap::{Args, Subcommand};
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Testnet {
    /// Create the keys, the genesis and the configuration of a network
    New(NewTestnet),
    /// Run the replicas, and stop them when this command ends
    Up(UpTestnet),
    /// Stop the replicas
    Down {
        /// Directory of the testnet
        #[arg(default_value = ".")]
        dir: PathBuf,
    },
    /// Show which replicas are running, and which of their links are cut or disturbed
    Status {
        /// Directory of the testnet
        #[arg(default_value = ".")]
        dir: PathBuf,
    },
    /// Print the last log lines of replicas
    Logs {
        /// Which replicas, by number; by default all
        #[arg(value_parser = replica)]
        nodes: Vec<usize>,
        /// Directory of the testnet
        #[arg(long, default_value = ".")]
        dir: PathBuf,
        /// Number of lines to print for each replica
        #[arg(short, long, default_value_t = 20)]
        lines: usize,
    },
    /// Send a signal to a replica
    Kill {
        /// Number of the replica
        #[arg(value_parser = replica)]
        node: usize,
        /// The signal
        #[arg(long, default_value = "KILL", value_parser = ["KILL", "TERM", "INT", "STOP", "CONT"])]
        signal: String,
        /// Directory of the testnet
        #[arg(long, default_value = ".")]
        dir: PathBuf,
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
        /// Largest number of bytes per second; 0 means no limit
        #[arg(long, default_value_t = 0, value_name = "BYTES")]
        rate: u64,
        /// Directory of the testnet
        #[arg(long, default_value = ".")]
        dir: PathBuf,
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
        #[arg(long = "for", value_parser = duration, value_name = "TIME")]
        time: Option<Duration>,
        /// Directory of the testnet
        #[arg(long, default_value = ".")]
        dir: PathBuf,
    },
    /// Let all links work normally again, after `testnet net` or `testnet partition`
    Heal {
        /// Directory of the testnet
        #[arg(default_value = ".")]
        dir: PathBuf,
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
        #[arg(long = "for", value_parser = duration, default_value = "60s", value_name = "TIME")]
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
        /// Directory of the testnet
        #[arg(long, default_value = ".")]
        dir: PathBuf,
    },
}

#[derive(Clone, Debug, Args)]
pub(crate) struct NewTestnet {
    /// Directory of the testnet; must be empty or not exist
    pub(crate) dir: PathBuf,
    /// Number of replicas
    #[arg(short, default_value_t = 4)]
    pub(crate) n: u16,
    /// Port of the first replica; each further replica uses the next port. 0 chooses free ports
    #[arg(long, alias = "port", default_value_t = 7238)]
    pub(crate) base_port: u16,
    /// Name of the ledger; by default the name of the directory
    #[arg(long, value_name = "NAME")]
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
}

#[derive(Clone, Debug, Args)]
pub(crate) struct UpTestnet {
    /// Directory of the testnet
    #[arg(default_value = ".")]
    pub(crate) dir: PathBuf,
    /// Run in the background, until `testnet down`
    #[arg(short, long)]
    pub(crate) detach: bool,
    /// How long to wait for the first transaction to commit
    #[arg(long, value_parser = duration, default_value = "30s")]
    pub(crate) wait: Duration,
    /// Start only these replicas, such as 0,1,2
    #[arg(long, value_delimiter = ',', value_parser = replica)]
    pub(crate) only: Vec<usize>,
    /// Simulate the links between replicas, so that `testnet net`, `testnet partition` and
    /// `testnet chaos` can disturb them
    #[arg(long)]
    pub(crate) links: bool,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct OneNode {
    /// Number of the replica
    #[arg(value_parser = replica)]
    pub(crate) node: usize,
    /// Directory of the testnet
    #[arg(long, default_value = ".")]
    pub(crate) dir: PathBuf,
}
