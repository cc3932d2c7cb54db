//! Shows the contracts of a ledger, from proven states.

use super::documents::{CONTRACT_LIST, CONTRACT_SHOW, ContractDocument, ContractList};
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::governance::contracts::{existing, refused};
use crate::governance::note_source;
use crate::pages::Consistency;
use crate::safe_files;
use crate::schema::Hash;
use quorate_types::contracts::ContractRecord;
use std::path::Path;

fn document(name: &str, ContractRecord { paused, deployed, module }: &ContractRecord) -> ContractDocument {
    ContractDocument {
        name: name.to_owned(),
        hash: Hash::of(module.hash),
        bytes: module.bytes,
        deployed: deployed.get(),
        paused: *paused,
    }
}

const fn state(record: &ContractRecord) -> &'static str {
    if record.paused { "paused" } else { "running" }
}

pub(super) async fn list(context: &Context, consistency: &Consistency) -> Result {
    let client = context.client(None).await?;
    let (all, height) = consistency
        .access(&client)
        .application_listing()
        .await
        .map_err(|error| consistency.failure(error))?;
    let contracts = Vec::from_iter(all.into_iter().filter_map(|(name, record)| Some((name, record?))));
    let row = |(name, record): &(String, ContractRecord)| {
        let ContractRecord { deployed, module, .. } = record;
        vec![
            name.clone(),
            state(record).to_owned(),
            deployed.to_string(),
            module.bytes.to_string(),
            module.hash.to_string(),
        ]
    };
    let entries = Vec::from_iter(contracts.iter().map(|(name, record)| document(name, record)));
    let document = CONTRACT_LIST.of(&ContractList {
        height,
        contracts: entries,
        unproven: note_source(context, consistency, height),
    });
    context.output.table(
        &document,
        "contracts",
        &["NAME", "STATE", "BLOCK", "BYTES", "SHA-256"],
        &Vec::from_iter(contracts.iter().map(row)),
    );
    Ok(())
}

pub(super) async fn one(context: &Context, name: &str, save: Option<&Path>) -> Result {
    let client = context.client(None).await?;
    let access = client.access().recent().await?;
    let record = existing(access, name).await?;
    if let Some(path) = save {
        let wasm = access.module(&record.module).await?.map_err(refused)?;
        safe_files::create(path, &wasm, safe_files::PUBLIC).map_err(|error| Failure::io(path, &error))?;
    }
    let ContractRecord { deployed, module, .. } = &record;
    context.output.data(&CONTRACT_SHOW.of(&document(name, &record)), || {
        format!(
            "{name}  {}\n  module {}\n  {} bytes, deployed in block {deployed}",
            state(&record),
            module.hash,
            module.bytes
        )
    });
    Ok(())
}
