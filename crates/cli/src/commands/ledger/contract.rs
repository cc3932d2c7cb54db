//! `quorate contract`: from a new project to a deployed contract and its calls.
//!
//! `project` makes and builds a project with cargo, by the settings of `recipe`. `replay` repeats its
//! tests in the sandbox, on the ledger of `stand_in`. `deploy` proposes changes, `call` sends and watches calls, and `show` lists
//! what runs. `documents` has their JSON. The SDK and the templates are in this crate's folder `contract`.

mod call;
mod deploy;
mod documents;
mod project;
mod recipe;
mod replay;
mod show;
mod stand_in;

pub(super) use deploy::Switch;

use crate::context::Context;
use crate::failure::Result;
use crate::outcome::Write;
use crate::pages::Consistency;
use crate::runtime::online;
use crate::schema::Schema;
use crate::watch::{EventId, Source, Watch};
use call::Request;
use clap::Subcommand;
use project::Template;
use std::ffi::OsString;
use std::path::PathBuf;

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Contract {
    /// Make a folder with a contract in Rust, its tests and the SDK
    #[command(after_help = "Example:\n  quorate contract new tokens")]
    New {
        /// Name of the contract and of the folder
        name: String,
        /// The contract to start from
        #[arg(long, value_enum, default_value = "token")]
        template: Template,
    },
    /// Compile a contract, check the module, and print its SHA-256
    ///
    /// The same sources, Cargo.lock and compiler give the same hash in any folder.
    Build {
        /// Folder of the contract
        #[arg(default_value = ".")]
        folder: PathBuf,
    },
    /// Run a contract's tests, repeat their calls in the real sandbox, and print the fuel
    Test {
        /// Folder of the contract
        #[arg(default_value = ".")]
        folder: PathBuf,
        /// Arguments for `cargo test`, such as the name of a test
        #[arg(last = true)]
        arguments: Vec<OsString>,
    },
    /// Build and upload a contract, and propose to deploy or upgrade it
    ///
    /// You sign as an operator. The module runs from the block after the last approval. An upgrade
    /// keeps the contract's data.
    #[command(
        after_help = "Examples:\n  quorate contract deploy tokens --give issuer=client\n  quorate contract \
                            deploy tokens --wasm tokens.wasm --key operator.pem"
    )]
    Deploy(deploy::Deploy),
    /// Call a contract in a transaction, and print its proven output
    #[command(after_help = "Example:\n  quorate contract call tokens '{\"issue\":{\"amount\":100}}'")]
    Call {
        #[command(flatten)]
        request: Request,
        /// Sign and print the transaction without sending it
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        write: Write,
    },
    /// Ask what a call would return, without a transaction
    ///
    /// The call runs with your key as its sender. Only a private ledger demands a key, which must have the right
    /// to call the contract, or to read all its keys. With --consistency local, the JSON also has the fuel.
    #[command(after_help = "Example:\n  quorate contract query tokens '{\"balance\":{}}'")]
    Query {
        #[command(flatten)]
        request: Request,
        #[command(flatten)]
        consistency: Consistency,
        /// Let a quorum of members sign the answer, and write it to this file; `receipt verify` checks it
        #[arg(long, value_name = "FILE")]
        receipt: Option<PathBuf>,
    },
    /// Print each committed call of a contract with its output
    ///
    /// The watch shows only the contract that a transaction calls, and no messages between contracts. It needs the
    /// right to read all keys of the contract.
    Watch {
        /// Name of the contract
        #[arg(required_unless_present = "command")]
        name: Option<String>,
        /// Print failed calls too, which needs the right to read everything
        #[arg(long)]
        failed: bool,
        #[command(flatten)]
        watch: Watch,
        #[command(flatten)]
        source: Source,
    },
    /// Remove uploads that no contract and no waiting proposal uses
    ///
    /// You sign as an operator, and need no approval. The ledger must follow version 7 of the rules.
    Prune,
    /// List the contracts
    List(Consistency),
    /// Show a contract's module, and whether it is paused
    Show {
        /// Name of the contract
        name: String,
        /// Write the module to this file, which must not exist
        #[arg(long, value_name = "FILE")]
        save: Option<PathBuf>,
    },
    #[command(flatten)]
    Switch(Switch),
}

pub(super) fn run(context: &Context, command: Contract) -> Result {
    match command {
        Contract::New { name, template } => project::create(context.output, &name, template),
        Contract::Build { folder } => project::build(context.output, &folder),
        Contract::Test { folder, arguments } => replay::test(context.output, &folder, &arguments),
        Contract::Deploy(asked) => online(asked.run(context)),
        Contract::Call { request, dry_run, write } => online(call::call(context, request, dry_run, &write)),
        Contract::Query { request, consistency, receipt } => {
            online(call::query(context, request, &consistency, receipt.as_deref()))
        }
        Contract::Watch { name, failed, mut watch, source } => {
            online(call::watch(context, &watch.name(name, "contract")?, failed, (&watch, &source)))
        }
        Contract::Prune => online(deploy::prune(context)),
        Contract::List(consistency) => online(show::list(context, &consistency)),
        Contract::Show { name, save } => online(show::one(context, &name, save.as_deref())),
        Contract::Switch(switch) => online(switch.run(context)),
    }
}

pub(super) const DOCUMENTS: &[Schema] = &[
    documents::CONTRACT_NEW.schema(),
    documents::CONTRACT_BUILD.schema(),
    documents::CONTRACT_TEST.schema(),
    documents::CONTRACT_CALL.schema(),
    documents::CONTRACT_QUERY.schema(),
    documents::CONTRACT_WATCH.schema_with::<EventId>(),
    documents::CONTRACT_PRUNE.schema(),
    documents::CONTRACT_LIST.schema(),
    documents::CONTRACT_SHOW.schema(),
];
