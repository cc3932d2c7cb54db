//! The arguments of the commands that use the ledger: `tx`, `kv`, `topic`, `block` and `lease`.

use super::values::{duration, fence, size};
use clap::{Args, Subcommand};
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

#[derive(Clone, Debug, Args)]
pub(crate) struct Write {
    /// How long the transaction stays valid, measured by the ledger's clock
    #[arg(long, value_parser = duration, default_value = "60s", value_name = "TIME")]
    pub(crate) valid_for: Duration,
    /// Write the proof of the answer, such as a receipt, to this file; `receipt verify` checks it
    #[arg(long, value_name = "FILE")]
    pub(crate) receipt: Option<PathBuf>,
}

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Tx {
    /// Submit operations as one transaction: either all take effect or none
    #[command(
        after_help = "Example file: {\"operations\":[{\"put\":{\"key\":\"a\",\"value\":\"1\"}}]}\nFor the \
                      full format, run: quorate schema transaction"
    )]
    Submit {
        /// JSON file with the operations; - for stdin
        #[arg(long, value_name = "FILE", required_unless_present_any = ["hex", "payload", "payload_file"])]
        file: Option<PathBuf>,
        /// Payload for the ledger's application
        #[arg(long, value_name = "TEXT", conflicts_with_all = ["file", "hex"], allow_hyphen_values = true)]
        payload: Option<OsString>,
        /// File that holds the payload, byte for byte; - for stdin
        #[arg(long, value_name = "FILE", conflicts_with_all = ["file", "hex", "payload"])]
        payload_file: Option<PathBuf>,
        /// Signed transaction in hex, as --dry-run prints it; - for stdin
        #[arg(long, conflicts_with = "file")]
        hex: Option<String>,
        /// Write only what the transaction returns, byte for byte: the application's output, or the
        /// values that `get` operations read
        #[arg(long, conflicts_with = "dry_run")]
        raw: bool,
        /// Sign and print the transaction without sending it
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        write: Write,
    },
    /// Look up the outcome of a transaction
    Status {
        /// Transaction id (64 hex digits)
        txid: String,
        /// Wait up to --timeout for the outcome. If this machine signed the transaction and still
        /// has a copy, also resend it
        #[arg(long)]
        wait: bool,
        /// Write the receipt to this file
        #[arg(long, value_name = "FILE")]
        receipt: Option<PathBuf>,
    },
    /// Show a transaction, its result and its place in the ledger
    Show {
        /// Transaction id (64 hex digits)
        txid: String,
    },
    /// Prevent a transaction from taking effect
    ///
    /// The command submits an empty transaction with the same session and number as the original.
    /// The ledger executes whichever of the two it orders first. If the original comes first, the
    /// command fails and reports the original's block.
    Cancel {
        /// The transaction to cancel: its SESSION and NUMBER, or its id if this machine submitted
        /// it
        #[arg(required = true, num_args = 1..=2)]
        target: Vec<String>,
    },
    /// Measure throughput and latency, from signing to verified receipt
    Bench(Bench),
}

#[derive(Clone, Debug, Args)]
pub(crate) struct Bench {
    /// Number of clients. Each client has one transaction in flight at a time, unless --rate is
    /// given
    #[arg(short, long, default_value_t = 32)]
    pub(crate) clients: usize,
    /// Transactions per second, sent on schedule even if earlier ones have no outcome yet (open
    /// loop)
    #[arg(short, long)]
    pub(crate) rate: Option<u64>,
    /// How long to measure
    #[arg(short, long, value_parser = duration, default_value = "10s")]
    pub(crate) duration: Duration,
    /// Size of each value in bytes
    #[arg(long, value_parser = size, default_value = "128")]
    pub(crate) size: usize,
    /// Append this many values to a topic in each transaction, instead of putting one key
    #[arg(long, value_name = "COUNT")]
    pub(crate) appends: Option<usize>,
    /// Send this payload in each transaction. Use this if the ledger's application is not `kv`
    #[arg(long, value_name = "TEXT", conflicts_with_all = ["appends", "reads"], allow_hyphen_values = true)]
    pub(crate) payload: Option<OsString>,
    /// Measure reads at this consistency level, instead of writes. With `current`, the client
    /// combines concurrent reads into shared requests to the replicas
    #[arg(long, value_parser = ["current", "proven", "local"], conflicts_with = "appends", value_name = "CONSISTENCY")]
    pub(crate) reads: Option<String>,
    /// Number of signing keys. To use more than one, the ledger must have been created with --open
    #[arg(long, default_value_t = 1)]
    pub(crate) keys: usize,
    /// How long to send transactions or reads before measuring starts
    #[arg(long, value_parser = duration, default_value = "1s")]
    pub(crate) warmup: Duration,
    /// Also measure this machine's hardware limits: signature verifications per second on one core,
    /// and disk syncs per second
    #[arg(long)]
    pub(crate) floor: bool,
    /// Write the distribution of latencies to this file. Each line has the form
    /// `percentile milliseconds`
    #[arg(long, value_name = "FILE")]
    pub(crate) hdr: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, Args)]
#[group(skip)]
pub(crate) struct Watch {
    /// Start at the block with this height (1 or more); by default, start at the next new block
    #[arg(long, value_name = "HEIGHT")]
    pub(crate) from: Option<u64>,
    /// End after the first result
    #[arg(long)]
    pub(crate) once: bool,
}

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Kv {
    /// Set a key
    Put {
        /// Key
        name: OsString,
        /// Value
        #[arg(required_unless_present = "file", allow_hyphen_values = true)]
        value: Option<OsString>,
        /// File that holds the value, byte for byte; - for stdin
        #[arg(long, value_name = "FILE", conflicts_with = "value")]
        file: Option<PathBuf>,
        /// Fail if the key is already set
        #[arg(long)]
        if_absent: bool,
        /// Remove the key after TIME, measured by the ledger's clock. On an idle ledger, the key
        /// can stay up to 25% longer than TIME
        #[arg(long, value_name = "TIME", value_parser = duration)]
        ttl: Option<Duration>,
        /// Fail unless the lock NAME is still held with this fencing token
        #[arg(long, value_name = "NAME:TOKEN", value_parser = fence)]
        fence: Option<(String, u64)>,
        #[command(flatten)]
        write: Write,
    },
    /// Read a key
    ///
    /// By default, the read is a transaction, ordered with all writes and proven by a receipt.
    ///
    /// If stdout is a file or a pipe, the command writes exactly the bytes of the value, without
    /// adding a newline. On a terminal, a newline follows the value, and a value that is not text
    /// appears in hex.
    Get {
        /// Key
        name: OsString,
        /// What the answer guarantees
        ///
        /// `ordered`: the read is a transaction, ordered with all writes.
        ///
        /// `current`: the answer includes everything that was committed before the read began. It
        /// is proven and needs no transaction, but a quorum of replicas must answer.
        ///
        /// `proven`: the answer is the value at a block that a quorum signed. There may be newer
        /// blocks.
        ///
        /// `local`: the answer comes from a single replica and has no proof.
        #[arg(long, value_parser = ["ordered", "current", "proven", "local"], default_value = "ordered")]
        consistency: String,
        /// Maximum age of the state for a `proven` read. If every replica's state is older, the
        /// command falls back to a `current` read
        #[arg(long, value_name = "TIME", value_parser = duration)]
        max_age: Option<Duration>,
        /// Minimum block height for a `proven` read
        #[arg(long, value_name = "HEIGHT", default_value_t = 0)]
        at_least: u64,
        #[command(flatten)]
        write: Write,
    },
    /// Set a key if it has the expected value (compare-and-set)
    Cas {
        /// Key
        name: OsString,
        /// New value
        #[arg(required_unless_present = "file", allow_hyphen_values = true)]
        value: Option<OsString>,
        /// File that holds the new value, byte for byte; - for stdin
        #[arg(long, value_name = "FILE", conflicts_with = "value")]
        file: Option<PathBuf>,
        /// Set the key only if it currently has this value
        #[arg(long, required_unless_present_any = ["expect_absent", "expect_file"],
            conflicts_with = "expect_absent", allow_hyphen_values = true)]
        expect: Option<OsString>,
        /// File that holds the expected value; - for stdin
        #[arg(long, value_name = "FILE", conflicts_with_all = ["expect", "expect_absent"])]
        expect_file: Option<PathBuf>,
        /// Set the key only if it does not exist yet
        #[arg(long)]
        expect_absent: bool,
        #[command(flatten)]
        write: Write,
    },
    /// Remove a key
    Delete {
        /// Key
        name: OsString,
        #[command(flatten)]
        write: Write,
    },
    /// Print changes of keys as they are committed
    ///
    /// Verifies a proof for each change, and never skips a change.
    #[command(after_help = "To read a key and then every later change, without a gap:\n  quorate kv get \
                            config          # the answer names its block, here 41\n  quorate kv watch \
                            config --from 42\n\nA command after -- runs once for each change; the runs \
                            never overlap. The command gets the environment variables QUORATE_WATCH_EVENT \
                            (put, delete or expire), QUORATE_WATCH_KEY, _VALUE, _HEIGHT and _REV. A \
                            value does not fit into an environment variable if it contains a zero byte or \
                            has 128 KiB or more. To handle such values, pass --stdin: the command then \
                            reads each value from its standard input.")]
    Watch {
        /// Key
        #[arg(required_unless_present = "prefix", conflicts_with = "prefix")]
        name: Option<OsString>,
        /// Watch all keys with this prefix
        #[arg(long)]
        prefix: Option<OsString>,
        #[command(flatten)]
        watch: Watch,
        /// Write only the new values, byte for byte, with nothing between them
        #[arg(long)]
        raw: bool,
        /// Pass each value to COMMAND on standard input instead of in QUORATE_WATCH_VALUE
        #[arg(long, requires = "command")]
        stdin: bool,
        /// Command to run for each change
        #[arg(last = true, value_name = "COMMAND")]
        command: Vec<String>,
    },
    /// List keys in order, as one replica reports them, without a proof
    List {
        /// List only keys with this prefix
        #[arg(default_value = "")]
        prefix: OsString,
        /// List only keys that come after this one, in byte order
        #[arg(long, value_name = "KEY")]
        after: Option<OsString>,
        /// List at most this many keys; without this option, all are listed
        #[arg(long)]
        limit: Option<u32>,
        /// List only the keys, without values
        #[arg(long)]
        keys_only: bool,
    },
}

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Topic {
    /// Append an entry, and print its index
    Append {
        /// Name of the topic
        topic: OsString,
        /// The entry
        #[arg(required_unless_present = "file", allow_hyphen_values = true)]
        entry: Option<OsString>,
        /// File that holds the entry, byte for byte; - for stdin
        #[arg(long, conflicts_with = "entry")]
        file: Option<PathBuf>,
        #[command(flatten)]
        write: Write,
    },
    /// List entries in order, as one replica reports them, without a proof
    Read {
        /// Name of the topic
        topic: OsString,
        /// Start at the entry with this index
        #[arg(long, default_value_t = 0)]
        from: u64,
        /// List at most this many entries; without this option, all are listed
        #[arg(long)]
        limit: Option<u32>,
        /// Write only the entries, byte for byte, with nothing between them
        #[arg(long)]
        raw: bool,
    },
    /// Print entries as they are committed
    ///
    /// The command verifies a proof for each entry, and never skips an entry.
    Watch {
        /// Name of the topic
        topic: OsString,
        #[command(flatten)]
        watch: Watch,
        /// Write only the entries, byte for byte, with nothing between them
        #[arg(long)]
        raw: bool,
    },
    /// List topics, as one replica reports them, without a proof
    List {
        /// List only topics with this prefix
        #[arg(default_value = "")]
        prefix: OsString,
        /// List only topics that come after this one, in byte order
        #[arg(long, value_name = "TOPIC")]
        after: Option<OsString>,
        /// List at most this many topics; without this option, all are listed
        #[arg(long)]
        limit: Option<u32>,
    },
}

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Block {
    /// Verify a block, trusting only the genesis, and show it
    Show {
        /// Height of the block, or `latest`
        #[arg(default_value = "latest")]
        height: String,
    },
    /// Print blocks as they are committed
    ///
    /// The command verifies each block, trusting only the genesis, and never skips a block.
    Watch {
        #[command(flatten)]
        watch: Watch,
    },
    /// List blocks, oldest first
    List {
        /// Height of the first block; by default the newest blocks are listed
        #[arg(long)]
        from: Option<u64>,
        /// List at most this many blocks
        #[arg(long, default_value_t = 10)]
        limit: u64,
    },
}

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Lease {
    /// Revoke a lock, whichever client holds it. Requires an operator's key
    ///
    /// The former holder may keep writing to the protected resource until it notices that it has
    /// lost the lock. The resource must check the fencing token to reject those writes.
    End {
        /// Name of the lock
        name: String,
    },
    /// Show who holds a lock now, and until when
    ///
    /// The answer is up to date and comes with a proof.
    Show {
        /// Name of the lock
        name: String,
        /// Write the proof to this file; `receipt verify` checks it
        #[arg(long, value_name = "FILE")]
        receipt: Option<PathBuf>,
    },
}
