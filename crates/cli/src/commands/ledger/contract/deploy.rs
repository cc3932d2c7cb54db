//! The commands that propose changes of contracts.

use super::documents::{CONTRACT_PRUNE, Pruned};
use super::project::Project;
use crate::commands::operate::access::keys::client_or_operator;
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::governance::contracts::{Wasm, check_name, existing, refused};
use crate::governance::council::Council;
use crate::governance::wait::Wait;
use crate::names;
use crate::outcome::committed;
use clap::{Args, Subcommand};
use quorate_client::Error;
use quorate_types::contracts::{ContractChange, ContractRefusal};
use quorate_types::roles::LedgerChange;
use std::path::PathBuf;

#[derive(Clone, Debug, Args)]
pub(crate) struct Deploy {
    /// Name of the contract
    name: String,
    /// Folder with the sources. By default the folder NAME, or the current one if its package is NAME
    #[arg(long, value_name = "FOLDER")]
    source: Option<PathBuf>,
    /// Deploy this finished module, from any language
    #[arg(long, value_name = "FILE", conflicts_with = "source")]
    wasm: Option<PathBuf>,
    /// In the same proposal, give the role NAME.ROLE to a client or operator; repeat for more
    #[arg(long, value_name = "ROLE=CLIENT", value_parser = role_and_client)]
    give: Vec<(String, String)>,
    #[command(flatten)]
    wait: Wait,
}

fn role_and_client(text: &str) -> Result<(String, String), &'static str> {
    let parts = text.split_once('=').filter(|(role, client)| !role.is_empty() && !client.is_empty());
    parts
        .map(|(role, client)| (role.to_owned(), client.to_owned()))
        .ok_or("write a role and a client, such as issuer=shop")
}

impl Deploy {
    /// Checks all that it can before the upload, because the ledger keeps parts until an operator prunes them.
    pub(super) async fn run(&self, context: &Context) -> Result {
        let (context, name) = (&self.wait.onto(context), &self.name);
        check_name(name).map_err(|failure| {
            if name.contains(['/', '.']) {
                failure.fix("name a folder with --source, or a module with --wasm")
            } else {
                failure
            }
        })?;
        let wasm = match (&self.wasm, &self.source) {
            (Some(file), _) => Wasm::read(file)?,
            (_, Some(folder)) => Project::at(context.output, folder)?.build()?.wasm,
            _ => Project::named(context.output, name)?.build()?.wasm,
        };
        wasm.warnings().for_each(|warning| context.output.note(warning));
        let council = Council::meet(context).await?;
        if *name == council.client.trust().genesis().app {
            return Err(refused(ContractRefusal::ReservedName));
        }
        let mut changes = self.roles(context, &council).await?;
        let replaces = council.access().contract(name).await?.map(|record| record.module.hash);
        let module = council.access().upload(&wasm.bytes).await.map_err(|error| {
            let what = "the module is not uploaded yet, and nothing is proposed";
            unfinished(error, what, "run the command again: the upload resumes")
        })?;
        changes.insert(0, ContractChange::Deploy { name: name.clone(), module, replaces }.into());
        council.decide_on_roles(changes).await
    }

    async fn roles(&self, context: &Context, council: &Council) -> Result<Vec<LedgerChange>> {
        let (prefix, mut changes) = (format!("{}.", self.name), Vec::new());
        for (role, client) in &self.give {
            let role = format!("{prefix}{}", role.strip_prefix(&prefix).unwrap_or(role));
            names::check_new(&role)?;
            let client = client_or_operator(context, council.access(), &council.operators, client).await?;
            changes.push(LedgerChange::GiveRole { role, client });
        }
        Ok(changes)
    }
}

/// Explains why one of several transactions has not committed.
fn unfinished(error: Error, what: &str, fix: &str) -> Failure {
    match error {
        Error::Client(error) => error.into(),
        Error::NotCommitted(error) if !error.may_still_commit() || error.denial().is_some() => {
            committed(error.into_outcome()).expect_err("the transaction has not committed")
        }
        other => Failure::new(other.code()).what(what).fix(fix),
    }
}

pub(super) async fn prune(context: &Context) -> Result {
    let council = Council::meet(context).await?;
    let parts = council
        .access()
        .prune_uploads()
        .await
        .map_err(|error| unfinished(error, "some unused uploads may be left", "run the command again"))?;
    context.output.data(&CONTRACT_PRUNE.of(&Pruned { parts }), || {
        format!("removed {parts} unused {} of modules", if parts == 1 { "part" } else { "parts" })
    });
    Ok(())
}

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Switch {
    /// Propose to pause a contract, so that its calls and queries fail
    ///
    /// You sign as an operator. The contract keeps its data, and can be upgraded meanwhile.
    Pause {
        /// Name of the contract
        name: String,
        #[command(flatten)]
        wait: Wait,
    },
    /// Propose to let a paused contract run again, with the module that it has now
    Resume {
        /// Name of the contract
        name: String,
        #[command(flatten)]
        wait: Wait,
    },
}

impl Switch {
    pub(crate) async fn run(self, context: &Context) -> Result {
        let (Self::Pause { name, wait } | Self::Resume { name, wait }) = &self;
        let council = Council::meet(&wait.onto(context)).await?;
        let hash = existing(council.access(), name).await?.module.hash;
        let change = match self {
            Self::Pause { name, .. } => ContractChange::Pause { name },
            Self::Resume { name, .. } => ContractChange::Resume { name, hash },
        };
        council.decide_on_roles(vec![change.into()]).await
    }
}
