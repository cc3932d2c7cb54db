//! `quorate node`: sets up, runs and recovers one node.

pub(super) mod check;
pub(super) mod history;

use super::member;
use super::reopened_stores::check_replaceable;
use crate::context::{Context, config_as_written, load_config, read_genesis};
use crate::diagnosis::survey::Survey;
use crate::failure::{Failure, Result};
use crate::governance::wait::Wait;
use crate::guarded::reap_orphans;
use crate::options::NodeFile;
use crate::owner;
use crate::parent::die_with;
use crate::schema::{Document, Schema};
use clap::Subcommand;
use nix::errno::Errno;
use quorate_node::FileConfig;
use quorate_storage::directory::has_running_node;
use quorate_types::ErrorCode;
use serde::Serialize;
use std::io::IsTerminal;
use std::net::SocketAddr;
use std::num::NonZeroU64;
use std::path::PathBuf;
use utoipa::ToSchema;

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Node {
    /// Create the data directory of a new member
    Init {
        #[command(flatten)]
        file: NodeFile,
        /// Prepare a node that is not listed in the genesis; `member request` then asks the operators
        /// to admit it
        #[arg(long)]
        join: bool,
    },
    /// Check a node's configuration, genesis, keys, certificates, data directory and ports
    #[command(after_help = "The command starts nothing and changes nothing, so it also works beside a \
                            running node. If a check fails, the exit code is that of its error.")]
    Check {
        #[command(flatten)]
        file: NodeFile,
    },
    /// Run a node until SIGTERM
    Run {
        #[command(flatten)]
        file: NodeFile,
        /// TCP address of the client API; by default the api.listen setting, or 127.0.0.1:7239 if the
        /// data directory is sealed
        #[arg(long)]
        listen: Option<SocketAddr>,
        /// UDP address on which to listen for other members; by default the peer.listen setting
        #[arg(long)]
        peer_listen: Option<SocketAddr>,
        /// Die when the process with this pid dies
        #[arg(long, hide = true)]
        with_parent: Option<u32>,
    },
    /// Replace the lost disk of a member
    #[command(after_help = "Run this command twice on the machine that lost its disk:\n  1. While the node \
                            is stopped. The command creates an empty data directory. The node can then \
                            run, but does not vote yet.\n  2. Once the node runs and follows the ledger. \
                            Pass the key of a client or operator with --key. The command asks the members \
                            to admit the data directory. Then the node votes again.")]
    Recover {
        #[command(flatten)]
        file: NodeFile,
        #[command(flatten)]
        wait: Wait,
    },
    /// Empty the data directory of a stopped node, so that it can be restored or recovered
    ///
    /// The files move into a folder inside the data directory, which may be a mount point or a link.
    /// Nothing is deleted.
    SetAside {
        #[command(flatten)]
        file: NodeFile,
    },
    /// Give a node old blocks that no member has, from a backup or another node's directory
    ///
    /// The node may be running. It verifies the blocks and takes them in the background, and then passes
    /// them on to the other members. The source is only read.
    Supply {
        /// A backup, or the directory of another node of this ledger, such as a removed member
        source: PathBuf,
        #[command(flatten)]
        file: NodeFile,
    },
    /// Let a node do without old blocks that nobody has any more
    ///
    /// The node may be running. It ends its alarm, and tells clients that these blocks were removed. Nothing is
    /// deleted, and the node still takes the blocks if it ever gets them.
    GiveUp {
        /// The last block to give up, which `quorate why` names
        #[arg(long, value_name = "BLOCK")]
        up_to: NonZeroU64,
        #[command(flatten)]
        file: NodeFile,
    },
    /// Show the state of one node
    Status {
        #[command(flatten)]
        file: NodeFile,
    },
}

/// Loads a node's configuration. The option `--passphrase-file` overrides the configured passphrase
/// file.
fn config_of(context: &Context, file: &NodeFile) -> Result<FileConfig> {
    let mut config = load_config(file)?;
    if context.global.has_passphrase_option {
        config.node.key_passphrase_file = context.global.passphrase_file.clone();
    }
    Ok(config)
}

pub(crate) fn init(context: &Context, file: &NodeFile, join: bool) -> Result {
    let config = config_of(context, file)?;
    check_replaceable(&config.node.dir)?;
    if !join {
        super::reopen::check_may_begin_empty(context, &config)?;
        super::backup::check_never_used(&config)?;
    }
    let store = if join { quorate_node::init_recovered(&config)? } else { quorate_node::init(&config)? };
    let dir = config.node.dir.display().to_string();
    let document = NODE_INIT.of(&Initialised { dir: dir.clone(), store: store.to_string() });
    context.output.data(&document, || format!("created {dir}"));
    Ok(())
}

pub(crate) fn check(context: &Context, file: &NodeFile) -> Result {
    check::run(context, &file.path(), &config_of(context, file)?)
}

fn bad_log_level(why: String) -> Failure {
    Failure::new(ErrorCode::BadConfig)
        .what("log.level is not valid")
        .why(why)
        .fix("correct log.level in the configuration file, or QUORATE_LOG__LEVEL")
}

/// Restores a member that has lost its disk (L2). The user runs the command twice. The first run
/// creates a new data directory. The node can then follow the ledger, but cannot vote. The second
/// run asks the members to admit the new directory, so that the node can vote again.
pub(crate) async fn recover(context: &Context, file: &NodeFile) -> Result {
    let config = context.config_with_keys(file)?;
    check_replaceable(&config.node.dir)?;
    let dir = config.node.dir.display().to_string();
    if !quorate_node::is_initialised(&config.node.dir) {
        let store = quorate_node::init_recovered(&config)?;
        let document =
            NODE_RECOVER.of(&Recovery::Created { step: "store", store: store.to_string(), dir: dir.clone() });
        context.output.data(&document, || {
            format!(
                "created {dir}: with this data directory the node follows the ledger, \
                 but does not vote yet"
            )
        });
        context.output.note(
            "next: start the node, and once it follows the ledger, run this command again with the key of a \
             client or operator: --key FILE",
        );
        if read_genesis(&config.node.genesis)?.genesis().standby {
            context.output.note(
                "warning: this cannot bring back the primary of a pair; without its disk, see: quorate reopen --help",
            );
        }
        return Ok(());
    }
    member::recovery::recover(&context.near(&config, true)?, &config).await
}

/// Runs a node until a signal stops it.
pub(crate) fn run(
    context: &Context,
    file: &NodeFile,
    (listen, peer_listen): (Option<SocketAddr>, Option<SocketAddr>),
    with_parent: Option<u32>,
) -> Result {
    if let Some(parent) = with_parent {
        die_with(parent)?;
    }
    let damaged_store_exit = damaged_store_exit()?;
    let mut config = config_of(context, file)?;
    if let Some(listen) = listen {
        // An archive that others can reach needs its certificate.
        config.api = config_as_written(file)?.api;
        config.api.listen = listen;
    }
    config.peer.listen = peer_listen.unwrap_or(config.peer.listen);
    let (is_terminal, colour) = (std::io::stderr().is_terminal(), context.output.colours_stderr());
    quorate_node::init_logging_with_colour(&config, is_terminal, colour).map_err(bad_log_level)?;
    // A refused access would pass for a lost disk, or for a failed one.
    let refusal = |config: &FileConfig| owner::check(&file.path(), config).err();
    if !quorate_node::is_initialised(&config.node.dir) {
        return Err(refusal(&config).unwrap_or_else(|| super::backup::not_initialised(&config.node.dir)));
    }
    crate::panics::report_to(&config.node.dir);
    if config.storage.cache_mib < FileConfig::default().storage.cache_mib {
        // Huge pages speed up a large cache, but cost up to 40 MiB. Whoever reduces the cache probably values
        // low and steady memory use over speed.
        quorate_system::avoid_huge_pages();
    }
    crate::runtime::run(crate::runtime::new(config.threads.runtime)?, async move {
        if std::process::id() == 1 {
            // As PID 1 of a container, the node inherits all orphaned processes. It must reap them,
            // or they remain zombies.
            tokio::spawn(reap_orphans(None));
        }
        let stop = quorate_node::stop_signal(std::io::stderr().is_terminal());
        let stop = stop.map_err(|error| Failure::new(ErrorCode::Io).what(error.to_string()))?;
        quorate_node::run(config.clone(), |_| {}, stop).await.map_err(|error| {
            let is_refused = error.to_string().contains(&std::io::Error::from(Errno::EACCES).to_string());
            if let Some(refusal) = is_refused.then(|| refusal(&config)).flatten() {
                return refusal;
            }
            let failure = Failure::from(error);
            match damaged_store_exit.filter(|_| failure.code == ErrorCode::StoreCorrupt) {
                Some(exit) => failure.exiting(exit),
                None => failure,
            }
        })
    })
}

/// The exit code that the service manager wants after a damaged store. By default, that error
/// shares its code with a failed disk, although only the latter is worth another start. This is no
/// option or configuration key, because older programs would refuse a unit file that sets one.
fn damaged_store_exit() -> Result<Option<u8>> {
    const NAME: &str = "QUORATE_DAMAGED_STORE_EXIT";
    let Some(value) = std::env::var_os(NAME).filter(|value| !value.is_empty()) else { return Ok(None) };
    let exit = value.to_str().and_then(|text| text.parse::<std::num::NonZeroU8>().ok());
    exit.map(|exit| Some(exit.get())).ok_or_else(|| {
        Failure::new(ErrorCode::BadConfig)
            .what(format!("{NAME} is not valid"))
            .why(format!("{value:?} is not an exit code from 1 to 255"))
            .fix("set it to such a number, or remove it")
    })
}

/// Shows the status of the node that `file` configures. Options override the node's address and
/// genesis. Variables do not, because they name the whole ledger for all other commands.
pub(crate) async fn status(context: &Context, file: &NodeFile) -> Result {
    let config = context.config_with_keys(file)?;
    if quorate_node::waiting_at(&config.node.dir).is_some() && has_running_node(&config.node.dir) {
        return Err(member::ready::why_waiting(context, &config).await);
    }
    let mut own = context.clone();
    own.global.ask_node(&config);
    if context.global.has_endpoint_option {
        own.global.endpoint.clone_from(&context.global.endpoint);
    }
    if !context.global.has_genesis_option {
        own.global.genesis = Some(config.node.genesis.display().to_string());
    }
    let survey = Survey::take(&own).await.map_err(|failure| {
        if !failure.is_silence() {
            return failure;
        }
        failure.what("the node does not answer").only_fix(match has_running_node(&config.node.dir) {
            true => "the node runs: look at its log, and check the address".to_owned(),
            false => format!("start it: quorate node run --dir {}", file.dir.display()),
        })
    })?;
    super::status::show(&own, &survey);
    Ok(())
}

#[derive(Serialize, ToSchema)]
struct Initialised {
    dir: String,
    store: String,
}

/// `step` is `store` once the data directory exists, and `named` once the members admit it.
#[derive(Serialize, ToSchema)]
#[serde(untagged)]
pub(super) enum Recovery {
    Created { step: &'static str, store: String, dir: String },
    Scheduled { step: &'static str, store: String, height: u64, effective_from: u64 },
    Admitted { step: &'static str, store: String, epoch: u64 },
}

const NODE_INIT: Document<Initialised> = Document::new("node.init");
pub(super) const NODE_RECOVER: Document<Recovery> = Document::new("node.recover");

pub(super) const DOCUMENTS: &[Schema] = &[
    NODE_INIT.schema(),
    check::NODE_CHECK.schema(),
    NODE_RECOVER.schema(),
    history::NODE_SUPPLY.schema(),
    history::NODE_GIVE_UP.schema(),
];
