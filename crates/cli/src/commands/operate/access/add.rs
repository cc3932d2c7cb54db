//! `quorate client add`: registers one client, or all clients listed in a file.

use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::governance::council::{Council, proposed_already};
use crate::governance::words;
use crate::key_names::KeyNames;
use crate::names::word;
use quorate_client::KeyRights;
use quorate_crypto::public_key_to_text;
use quorate_types::{AccessChange, ErrorCode, NamedKey, PublicKey, Refusal, TransactionId, rules};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};

/// An upper bound on the size of a transaction in bytes, excluding its list of changes.
const TRANSACTION_OVERHEAD: usize = 256;
/// How many bytes each new client adds to a transaction, excluding the client's name.
const CHANGE_OVERHEAD: usize = 35;
/// The command checks whether the ledger already knows the keys of the new clients. With up to
/// `FEW` new clients, it asks for a proof about each key. With more, it downloads the lists of all
/// current and former clients, and asks only about the keys that it finds there.
const FEW: usize = 8;

/// What the ledger knows about the key of a new client.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Known {
    /// The key already belongs to a client. The field is the client's name.
    Client(String),
    /// A pending proposal would register the key. The field is the proposal's id.
    Proposed(TransactionId),
    /// No client can ever register the key. The text says why.
    Never(String),
}

pub(super) async fn run(context: &Context, clients: Vec<NamedKey>) -> Result {
    let council = Council::meet(context).await?;
    let known = known(&council, &clients).await?;
    let total = clients.len();
    let (new, waiting) = sort(clients, &known)?;
    let skipped = total - new.len();
    if new.is_empty() {
        return nothing_to_do(context, &council, total, waiting);
    }
    let most = council.client.trust().genesis().parameters.max_transaction_bytes as usize;
    let chunks = chunks(&new, most);
    let (mut last, mut proposals) = (None, Vec::new());
    let mut done_before = skipped;
    for some in &chunks {
        let changes: Vec<AccessChange> = some.iter().cloned().map(AccessChange::AddClient).collect();
        let done = council.propose(changes).await.map_err(|failure| match done_before > skipped {
            true => unfinished(failure, done_before, total),
            false => failure,
        })?;
        done_before += some.len();
        proposals.push(done.verified.id);
        last = Some(done);
    }
    let done = last.expect("there is at least one chunk");
    let mut more = json!({ "clients": new.len(), "skipped": skipped });
    let text = if proposals.len() == 1 {
        let changes: Vec<AccessChange> = new.iter().cloned().map(AccessChange::AddClient).collect();
        words::changes(&changes, &KeyNames::default(), &[])
    } else {
        more["proposals"] = proposals.iter().map(TransactionId::to_string).collect();
        format!("{} clients may write", new.len())
    };
    council.report(&proposals, &done, &text, more).await
}

/// Extends `failure` to say that only `done` of the `total` clients were added or proposed.
fn unfinished(failure: Failure, done: usize, total: usize) -> Failure {
    let is_full = failure.is_why(Refusal::TooManyOwnProposals);
    let failure = failure.what(format!("only {done} of {total} clients are added or proposed"));
    match is_full {
        true => failure
            .only_fix("let other operators approve the proposals: quorate operator list")
            .fix("then run this command again: it goes on with the rest"),
        false if failure.code == quorate_types::ErrorCode::Unknown => {
            failure.only_fix("run this command again: it goes on with the rest")
        }
        false => failure.fix("then run this command again: it goes on with the rest"),
    }
}

/// Returns the `clients` that still need adding. A client needs no adding if it is already
/// registered, or if a pending proposal would add it. If any client is waiting for a proposal, the
/// second return value is the id of one such proposal.
fn sort(
    clients: Vec<NamedKey>,
    known: &BTreeMap<PublicKey, Known>,
) -> Result<(Vec<NamedKey>, Option<TransactionId>)> {
    let (mut new, mut waiting) = (Vec::new(), None);
    for client in clients {
        let why = match known.get(&client.key) {
            None => {
                new.push(client);
                continue;
            }
            Some(Known::Client(name)) if *name == client.name => continue,
            Some(Known::Proposed(id)) => {
                waiting = Some(*id);
                continue;
            }
            Some(Known::Client(name)) => format!("it belongs to client {}", word(name)),
            Some(Known::Never(why)) => why.clone(),
        };
        let key = public_key_to_text(&client.key);
        return Err(Failure::new(ErrorCode::ChangeRefused)
            .what(format!("{key} cannot become the key of client {}", word(&client.name)))
            .why(why)
            .fix("let the client create another key: quorate key new --out FILE; or leave this client out"));
    }
    Ok((new, waiting))
}

fn nothing_to_do(
    context: &Context,
    council: &Council,
    total: usize,
    waiting: Option<TransactionId>,
) -> Result {
    if let Some(id) = waiting {
        let what = if total == 1 {
            "the client is proposed already"
        } else {
            "all new clients are proposed already"
        };
        return Err(proposed_already(what, id));
    }
    let text =
        if total == 1 { "the client may write already" } else { "all these clients may write already" };
    let document = json!({
        "schema": "quorate.access.change.v1", "proposal": null, "height": council.settings.height,
        "approvals": null, "approvals_needed": council.settings.approvals,
        "effective_from": council.settings.height + 1, "change": text, "clients": 0, "skipped": total,
    });
    context.output.data(&document, || text.to_owned());
    Ok(())
}

/// Looks up what the ledger already knows about the keys of `clients`.
async fn known(council: &Council, clients: &[NamedKey]) -> Result<BTreeMap<PublicKey, Known>> {
    let access = council.access();
    let mut known = BTreeMap::new();
    for (id, changes) in council.waiting().await? {
        let added = changes.into_iter().filter_map(|change| match change {
            AccessChange::AddClient(client) => Some((client.key, Known::Proposed(id))),
            _ => None,
        });
        known.extend(added);
    }
    let mut keys: Vec<PublicKey> = clients.iter().map(|client| client.key).collect();
    if keys.len() > FEW {
        // If the lists lack a key that is taken, the ledger refuses the proposal.
        let mut listed: BTreeSet<PublicKey> = council.operators.iter().map(|operator| operator.key).collect();
        listed.extend(access.former_clients("").await?.iter().map(|client| client.key));
        listed.extend(access.clients().await?.iter().map(|client| client.key));
        keys.retain(|key| listed.contains(key));
    }
    let rights = access.rights_of(&keys).await?;
    known.extend(rights.iter().filter_map(|rights| Some((rights.key, by_rights(rights)?))));
    Ok(known)
}

fn is_of_operator(name: &str) -> String {
    format!("it is the key of operator {}, who may write without being a client", word(name))
}

fn by_rights(rights: &KeyRights) -> Option<Known> {
    let name = word(rights.name().unwrap_or_default());
    let record = rights.record.as_ref();
    if let Some(client) = &rights.client {
        return Some(Known::Client(client.clone()));
    }
    if rights.operator.is_some() {
        return Some(Known::Never(is_of_operator(rights.name().unwrap_or_default())));
    }
    if let Some(removed) = record.filter(|record| record.removed) {
        let block = removed.changed;
        return Some(Known::Never(format!(
            "client {name} was removed in block {block}, and its keys can never be registered again"
        )));
    }
    if record.is_some_and(|record| !record.name.is_empty()) {
        return Some(Known::Never(format!(
            "client {name} has replaced this key, and a replaced key can never be registered again"
        )));
    }
    rights.operator_record.is_some().then(|| Known::Never(format!("it was the key of operator {name}")))
}

/// Splits `clients` into chunks that each fit into one transaction. `most` is the ledger's maximum
/// transaction size in bytes.
fn chunks(clients: &[NamedKey], most: usize) -> Vec<&[NamedKey]> {
    let rules = rules::newest().access.expect("the newest rules allow changes of clients");
    let (mut chunks, mut begin, mut bytes) = (Vec::new(), 0, TRANSACTION_OVERHEAD);
    for (at, client) in clients.iter().enumerate() {
        let size = client.name.len() + CHANGE_OVERHEAD;
        if at > begin && (bytes + size > most || at - begin == rules.max_changes) {
            chunks.push(&clients[begin..at]);
            (begin, bytes) = (at, TRANSACTION_OVERHEAD);
        }
        bytes += size;
    }
    chunks.push(&clients[begin..]);
    chunks
}

#[cfg(test)]
mod tests;
