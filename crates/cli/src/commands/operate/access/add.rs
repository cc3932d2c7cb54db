//! `quorate client add`: registers one client, or all clients listed in a file.

use super::file::{List, some_of};
use super::taken_names::{self, Waiting};
use crate::context::Context;
use crate::escape::shell_word;
use crate::failure::{Failure, Result};
use crate::governance::council::{Council, proposed_already};
use crate::governance::progress::{AddedClients, More};
use crate::governance::words;
use crate::key_names::KeyNames;
use crate::lookalikes::look;
use crate::names::{check_new, word};
use crate::schema::Hash;
use quorate_client::{Access, ClientKey, KeyRights};
use quorate_crypto::public_key_to_text;
use quorate_types::roles::{DEFAULT, LedgerChange};
use quorate_types::{AccessChange, ErrorCode, NamedKey, PublicKey, Refusal, TransactionId, rules};
use std::collections::{BTreeMap, BTreeSet};

/// An upper bound on the size of a transaction in bytes, excluding its list of changes.
const TRANSACTION_OVERHEAD: usize = 256;
/// How many bytes a new client, or the gift of a role, adds to a transaction, excluding the name.
const CHANGE_OVERHEAD: usize = 35;
/// The command checks whether the ledger already knows the keys of the new clients. With up to
/// `FEW` new clients, it asks for a proof about each key. With more, it downloads the lists of all
/// current and former clients, and asks only about the keys that it finds there.
const FEW: usize = 8;

/// What the ledger knows about the key of a new client.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Known {
    /// The key belongs to a client, or did until that client replaced it. `first` identifies the client.
    Client { name: String, first: PublicKey, is_replaced: bool, is_frozen: bool },
    /// A pending proposal would register the key. The field is the proposal's id.
    Proposed(TransactionId),
    /// No client can ever register the key. The text says why.
    Never(String),
}

/// The clients of a list, sorted by what the ledger knows about them.
#[derive(Debug, Default, PartialEq, Eq)]
struct Sorted<'l> {
    /// Those that still need adding.
    new: Vec<NamedKey>,
    /// Those that are registered under a newer key, and not frozen.
    replaced: Vec<&'l NamedKey>,
    frozen: Vec<&'l NamedKey>,
    /// One of the pending proposals that add some of the others.
    waiting: Option<TransactionId>,
}

pub(super) async fn run(context: &Context, list: &List, roles: &[String], allow_same_name: bool) -> Result {
    roles.iter().try_for_each(|role| check_new(role))?;
    // Every key has the role `default`.
    let roles = &Vec::from_iter(BTreeSet::from_iter(
        roles.iter().map(String::as_str).filter(|role| *role != DEFAULT),
    ));
    list.notes().iter().for_each(|note| context.output.note(note));
    let council = Council::meet(context).await?;
    let waiting = council.waiting().await?;
    let registered = match list.clients.len() {
        ..=FEW if allow_same_name => Vec::new(),
        ..=FEW => taken_names::clients_like(context, council.access(), &list.clients).await?,
        _ => council.access().clients().await?,
    };
    let known = known(&council, &list.clients, &registered, &waiting).await?;
    let sorted = sort(list, &known)?;
    if !allow_same_name {
        taken_names::check_clients(list, &sorted.new, &registered, &waiting)?;
    }
    check_skipped(&council, list, &known, roles).await?;
    let (new, total) = (&sorted.new, list.clients.len());
    taken_names::warn_of_shared(context, new, council.operators.iter().map(|operator| &operator.name));
    let skipped = total - new.len();
    let names = |clients: &[&NamedKey]| clients.iter().map(|client| client.name.clone()).collect();
    let mut added = AddedClients {
        clients: new.len(),
        skipped,
        frozen: names(&sorted.frozen),
        replaced: names(&sorted.replaced),
        skipped_lines: list.skipped_lines(),
        proposals: Vec::new(),
        warnings: Vec::new(),
    };
    if list.is_from_file() {
        for (clients, why) in [
            (&sorted.replaced, "are registered under a newer key"),
            (&sorted.frozen, "are frozen, and cannot write before quorate client unfreeze NAME"),
        ] {
            if !clients.is_empty() {
                let told = some_of(clients.iter().map(|client| list.told(client)));
                context.output.note(format!("skipped clients that {why}: {told}"));
            }
        }
    }
    if new.is_empty() {
        return nothing_to_do(&council, &sorted, total, added);
    }
    // All new clients get the same rights.
    added.warnings = council.examine(&additions(&new[..1], roles)).await?.0;
    let chunks = chunks(new, roles, council.client.max_transaction_bytes());
    let (mut last, mut proposals) = (None, Vec::new());
    let mut done_before = skipped;
    for some in &chunks {
        let done =
            council.propose(additions(some, roles)).await.map_err(|failure| match done_before > skipped {
                true => unfinished(failure, done_before, total),
                false => failure,
            })?;
        done_before += some.len();
        proposals.push(done.verified.id);
        last = Some(done);
    }
    let done = last.expect("there is at least one chunk");
    let text = if proposals.len() == 1 {
        words::changes(&additions(new, roles), &KeyNames::default(), &[])
    } else {
        added.proposals = proposals.iter().map(Hash::of).collect();
        let given = roles.iter().map(|role| format!("; {}", words::given_to_new(new.len(), role)));
        format!("{} clients are registered{}", new.len(), given.collect::<String>())
    };
    council.report(&proposals, &done, &text, More::Clients(added)).await
}

fn additions(clients: &[NamedKey], roles: &[&str]) -> Vec<LedgerChange> {
    let gifts = roles.iter().flat_map(|role| {
        clients.iter().map(|client| LedgerChange::GiveRole { role: (*role).to_owned(), client: client.key })
    });
    clients.iter().map(|client| AccessChange::AddClient(client.clone()).into()).chain(gifts).collect()
}

/// Fails if a client of `list` that is registered already, and so is skipped, lacks one of `roles`.
async fn check_skipped(
    council: &Council,
    list: &List,
    known: &BTreeMap<PublicKey, Known>,
    roles: &[&str],
) -> Result {
    let skipped = Vec::from_iter(list.clients.iter().filter_map(|client| match known.get(&client.key)? {
        Known::Client { first, .. } => Some((client, first)),
        _ => None,
    }));
    for role in roles.iter().filter(|_| !skipped.is_empty()) {
        let holders =
            BTreeSet::from_iter(council.access().holders(role).await?.iter().map(|holder| holder.key));
        if let Some((client, _)) = skipped.iter().find(|(_, first)| !holders.contains(first)) {
            return Err(Failure::new(ErrorCode::ChangeRefused)
                .what(format!(
                    "client {} is registered already, without the role {}",
                    list.told(client),
                    word(role)
                ))
                .why("--role concerns only new clients")
                .fix(format!(
                    "give it the role: quorate role give {} {}",
                    shell_word(role.as_bytes()),
                    public_key_to_text(&client.key)
                )));
        }
    }
    Ok(())
}

/// Extends `failure` to say that only `done` of the `total` clients were added or proposed.
fn unfinished(failure: Failure, done: usize, total: usize) -> Failure {
    let is_full = failure.is_refusal(Refusal::TooManyOwnProposals);
    let failure = failure.what(format!("only {done} of {total} clients are added or proposed"));
    match is_full {
        true => failure
            .only_fix("let other operators approve the proposals: quorate proposal list")
            .fix("then run this command again: it goes on with the rest"),
        false if failure.code == quorate_types::ErrorCode::Unknown => {
            failure.only_fix("run this command again: it goes on with the rest")
        }
        false => failure.fix("then run this command again: it goes on with the rest"),
    }
}

/// Sorts the clients of `list`. Fails if one of them can never get its key.
fn sort<'l>(list: &'l List, known: &BTreeMap<PublicKey, Known>) -> Result<Sorted<'l>> {
    let mut sorted = Sorted::default();
    for client in &list.clients {
        let why = match known.get(&client.key) {
            None => {
                sorted.new.push(client.clone());
                continue;
            }
            Some(Known::Proposed(id)) => {
                sorted.waiting = Some(*id);
                continue;
            }
            // An open ledger can freeze a key that has no name.
            Some(Known::Client { name, is_replaced, is_frozen, .. })
                if look(name) == look(&client.name) || (name.is_empty() && *is_frozen) =>
            {
                if *is_frozen {
                    sorted.frozen.push(client);
                } else if *is_replaced {
                    sorted.replaced.push(client);
                }
                continue;
            }
            Some(Known::Client { name, is_replaced: false, .. }) => {
                format!("it belongs to client {}", word(name))
            }
            Some(Known::Client { name, .. }) => {
                format!(
                    "client {} has replaced this key, and a replaced key can never be registered again",
                    word(name)
                )
            }
            Some(Known::Never(why)) => why.clone(),
        };
        let key = public_key_to_text(&client.key);
        return Err(Failure::new(ErrorCode::ChangeRefused)
            .what(format!("{key} cannot become the key of client {}", list.told(client)))
            .why(why)
            .fix("leave this client out; or, if it is a new one, let it create its own key: quorate key new --out FILE"));
    }
    Ok(sorted)
}

/// Says why none of the `total` clients needs adding. `added` has the counts.
fn nothing_to_do(council: &Council, sorted: &Sorted<'_>, total: usize, added: AddedClients) -> Result {
    if let Some(id) = sorted.waiting {
        let what = if total == 1 {
            "the client is proposed already"
        } else {
            "all new clients are proposed already"
        };
        return Err(proposed_already(what, id));
    }
    let text = match (total, &sorted.frozen[..]) {
        (1, [client]) => {
            return Err(Failure::new(ErrorCode::ChangeRefused)
                .what(format!("client {} is frozen", word(&client.name)))
                .why("the ledger knows its key already, and adding it again would not let it write")
                .fix(format!(
                    "to let it write again: quorate client unfreeze {}",
                    public_key_to_text(&client.key)
                )));
        }
        (1, _) if sorted.replaced.is_empty() => "the client is registered already".to_owned(),
        (1, _) => format!(
            "the client has replaced this key, and may write with its newer one: quorate client show {}",
            shell_word(sorted.replaced[0].name.as_bytes())
        ),
        (_, []) => "all these clients are registered already".to_owned(),
        (_, frozen) => {
            format!("all these clients are registered already; frozen: {} of {total}", frozen.len())
        }
    };
    council.report_done(&text, More::Clients(added));
    Ok(())
}

/// Looks up what the ledger already knows about the keys of `clients`. If they are more than
/// [`FEW`], `registered` must be the list of all clients.
async fn known(
    council: &Council,
    clients: &[NamedKey],
    registered: &[ClientKey],
    waiting: &Waiting,
) -> Result<BTreeMap<PublicKey, Known>> {
    let access = council.access();
    let mut known = BTreeMap::new();
    for (id, changes) in waiting {
        let added = words::of_access(changes).filter_map(|change| match change {
            AccessChange::AddClient(client) => Some((client.key, Known::Proposed(*id))),
            _ => None,
        });
        known.extend(added);
    }
    let mut keys: Vec<PublicKey> = clients.iter().map(|client| client.key).collect();
    if keys.len() > FEW {
        // If the lists lack a key that is taken, the ledger refuses the proposal.
        let mut listed: BTreeSet<PublicKey> = council.operators.iter().map(|operator| operator.key).collect();
        listed.extend(access.former_clients("").await?.iter().map(|client| client.key));
        listed.extend(registered.iter().map(|client| client.key));
        keys.retain(|key| listed.contains(key));
    }
    let rights = access.rights_of(&keys).await?;
    let newest = newest_of(access, &rights).await?;
    for rights in &rights {
        let newest = rights.record.as_ref().and_then(|record| newest.get(&record.first));
        known.extend(by_rights(rights, newest.unwrap_or(rights)).map(|found| (rights.key, found)));
    }
    Ok(known)
}

/// For each client that has replaced one of the keys in `rights`, returns its first key and the
/// rights of its newest. Only the newest key's record is sure to show a freeze or a removal.
async fn newest_of(access: Access<'_>, rights: &[KeyRights]) -> Result<BTreeMap<PublicKey, KeyRights>> {
    let records = rights.iter().filter_map(|rights| rights.record.as_ref());
    let first: BTreeSet<PublicKey> =
        records.filter(|record| record.ends.is_some()).map(|record| record.first).collect();
    let first = access.rights_of(&Vec::from_iter(first)).await?;
    let newest: Vec<PublicKey> =
        first.iter().filter_map(|rights| Some(rights.record.as_ref()?.newest)).collect();
    let newest = access.rights_of(&newest).await?.into_iter();
    Ok(newest.filter_map(|rights| Some((rights.record.as_ref()?.first, rights))).collect())
}

fn is_of_operator(name: &str) -> String {
    format!("it is the key of operator {}, who may write without being a client", word(name))
}

/// Judges a key by its `rights`, and by those of its client's `newest` key, which may be the same.
fn by_rights(rights: &KeyRights, newest: &KeyRights) -> Option<Known> {
    let name = word(rights.name().unwrap_or_default());
    let record = newest.record.as_ref();
    let is_frozen = record.is_some_and(|record| record.frozen && !record.removed);
    if newest.client.is_some() || is_frozen {
        let name = newest.client.clone().unwrap_or_default();
        let first = record.map_or(rights.key, |record| record.first);
        return Some(Known::Client { name, first, is_replaced: rights.key != newest.key, is_frozen });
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

/// Splits `clients` into chunks that each fit into one transaction, with their `roles`. `most` is the ledger's maximum
/// transaction size in bytes.
fn chunks<'c>(clients: &'c [NamedKey], roles: &[&str], most: usize) -> Vec<&'c [NamedKey]> {
    let gifts: usize = roles.iter().map(|role| role.len() + CHANGE_OVERHEAD).sum();
    let rules = rules::newest().access.expect("the newest rules allow changes of clients");
    let (mut chunks, mut begin, mut bytes) = (Vec::new(), 0, TRANSACTION_OVERHEAD);
    for (at, client) in clients.iter().enumerate() {
        let size = client.name.len() + CHANGE_OVERHEAD + gifts;
        if at > begin && (bytes + size > most || (at - begin + 1) * (1 + roles.len()) > rules.max_changes) {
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
