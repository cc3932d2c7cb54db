//! Shows clients, operators and settings.

use super::documents::{
    CLIENT_LIST, CLIENT_SHOW, ClientEntry, ClientList, ClientShown, OPERATOR_LIST, OperatorEntry,
    OperatorList,
};
use super::keys;
use crate::commands::operate::role::show::{ClientRoles, of_client};
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::governance::council::has_roles;
use crate::governance::documents::ProposalEntry;
use crate::governance::proposal::{Matter, Proposal, with_other_kinds};
use crate::governance::roles::steps;
use crate::governance::voters::Voters;
use crate::governance::{Rights, note_source, rights_text_with, unproven_of, words};
use crate::key_names::KeyNames;
use crate::lookalikes::look;
use crate::names::word;
use crate::pages::Consistency;
use crate::safe_files;
use crate::schema::Time;
use quorate_client::governance::Seating;
use quorate_client::{AccessSettings, ClientKey, OperatorKey};
use quorate_crypto::public_key_to_text;
use quorate_system::wall_ms;
use quorate_types::{ErrorCode, LedgerTime, RegistryMode, raise};
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::Path;

pub(super) async fn clients(context: &Context, former: bool, consistency: &Consistency) -> Result {
    let client = context.client(None).await?;
    let access = consistency.access(&client);
    let (mut clients, height) =
        access.client_listing(former).await.map_err(|error| consistency.failure(error))?;
    let settings = access.since(height).settings().await?;
    clients.sort_by_cached_key(|client| look(&client.name));
    let unproven = note_source(context, consistency, height);
    let now = LedgerTime(wall_ms());
    let entry = |client: &ClientKey| {
        let record = client.record.as_ref();
        ClientEntry {
            name: client.name.clone(),
            key: public_key_to_text(&client.key),
            state: words::of_client(client, now).state,
            changed: record.map(|record| record.changed.get()),
            ends: record.and_then(|record| record.ends).map(|ends| Time::of(ends.0)),
        }
    };
    // A ledger can have very many clients. To save memory, build either the JSON document or the
    // table rows, never both.
    let (mut document, mut rows) = (Value::Null, Vec::new());
    if context.output.is_json() {
        document = CLIENT_LIST.of(&ClientList {
            height,
            registry: settings.registry.name(),
            clients: clients.iter().map(entry).collect(),
            unproven,
        });
    } else {
        let row = |client: &ClientKey| {
            vec![word(&client.name), public_key_to_text(&client.key), words::of_client(client, now).text]
        };
        rows = clients.iter().map(row).collect();
    }
    context.output.table(&document, "clients", &["NAME", "KEY", "STATE"], &rows);
    if settings.registry == RegistryMode::Open && !former {
        context.output.note("the ledger is open: keys that are not in this list may write too");
    }
    Ok(())
}

pub(super) async fn client(context: &Context, name: &str, receipt: Option<&Path>) -> Result {
    let client = context.client(None).await?;
    let key = match keys::client(context, client.access(), name).await {
        Err(failure) if failure.code == ErrorCode::BadInput => {
            let operators = client.access().operators().await.unwrap_or_default();
            match operators.iter().any(|operator| operator.name == name) {
                true => keys::client_or_operator(context, client.access(), &operators, name).await?,
                false => return Err(failure),
            }
        }
        key => key?,
    };
    let proof = client.access().proof(key).await?;
    let (rights, signers) = proof
        .verify(&client.trust())
        .map_err(|error| Failure::new(ErrorCode::AnswerInvalid).why(error.to_string()))?;
    if let Some(path) = receipt {
        safe_files::write(path, proof.to_json()).map_err(|error| Failure::io(path, &error))?;
    }
    let access = client.access().since(rights.height.get());
    let held = match has_roles(access.rules_version(raise::LEDGER).await?) {
        true => Some(access.client_rights(key).await?),
        false => None,
    };
    let document = CLIENT_SHOW.of(&ClientShown {
        rights: Rights::of(&rights),
        signers: signers.iter().map(|signer| signer.get()).collect(),
        roles: held.as_ref().map(ClientRoles::of),
    });
    let roles = held.as_ref().and_then(of_client);
    let first = rights.record.as_ref().map(|record| record.first).filter(|first| *first != rights.key);
    let first =
        first.map(|first| format!("\n  first key, which contracts see: {}", public_key_to_text(&first)));
    context.output.data(&document, || rights_text_with(&rights, roles) + &first.unwrap_or_default());
    Ok(())
}

pub(super) async fn operators(context: &Context, consistency: &Consistency) -> Result {
    let client = context.client(None).await?;
    let access = consistency.access(&client);
    let (mut operators, height) =
        access.operator_listing().await.map_err(|error| consistency.failure(error))?;
    operators.sort_by_cached_key(|operator| look(&operator.name));
    let access = access.since(height);
    let (settings, of_access, known) =
        tokio::try_join!(access.settings(), access.proposals(), access.membership())?;
    let mut proposals = with_other_kinds(context, (&client, access), of_access, &known).await?;
    let is_other = |proposal: &Proposal| !matches!(proposal.matter, Matter::Access(_));
    proposals.sort_by_key(is_other);
    let (own, others) = proposals.split_at(proposals.partition_point(|proposal| !is_other(proposal)));
    let keys = proposals.iter().flat_map(Proposal::keys);
    let spares = operators.iter().filter(|operator| operator.person != operator.key);
    let keys = keys.chain(spares.map(|operator| operator.person));
    let names = KeyNames::through(&client, access, keys).await?;
    let voters = Voters::new(settings.approvals, operators, names);
    let timeouts = settings.view_timeouts;
    let document = OPERATOR_LIST.of(&OperatorList {
        height,
        approvals_needed: settings.approvals,
        registry: settings.registry.name(),
        view_timeout_ms: timeouts.first_ms,
        view_timeout_max_ms: timeouts.longest_ms,
        operators: voters.operators.iter().map(|one| operator_document(one, &voters.names)).collect(),
        proposals: own.iter().map(|one| proposal_document(one, &voters)).collect(),
        other_proposals: others.iter().map(|one| voters.describe(one)).collect(),
        unproven: note_source(context, consistency, height).or(unproven_of(&known)),
    });
    let members = Some(Seating::new(&client, known.newest()));
    context.output.data(&document, || text(&settings, &voters, &proposals, members));
    Ok(())
}

fn operator_document(operator: &OperatorKey, names: &KeyNames) -> OperatorEntry {
    let is_spare = operator.person != operator.key;
    OperatorEntry {
        name: operator.name.clone(),
        key: public_key_to_text(&operator.key),
        person: public_key_to_text(&operator.person),
        spare_of: names.get(&operator.person).filter(|_| is_spare).map(str::to_owned),
    }
}

fn proposal_document(proposal: &Proposal, voters: &Voters) -> ProposalEntry {
    let all = if let Matter::Access(all) = &proposal.matter { &all[..] } else { &[] };
    let change = |one: &_| words::one_of(one, all, &voters.names, &voters.operators);
    ProposalEntry { changes: Some(steps(all).iter().map(change).collect()), ..voters.describe(proposal) }
}

fn text(
    settings: &AccessSettings,
    voters: &Voters,
    proposals: &[Proposal],
    members: Option<Seating<'_>>,
) -> String {
    let Voters { operators, names, .. } = voters;
    if operators.is_empty() {
        return "there are no operators, so clients, members and settings can never change".to_owned();
    }
    let persons: BTreeSet<_> = operators.iter().map(|operator| operator.person).collect();
    let (need, timeouts) = (settings.approvals, settings.view_timeouts);
    let mut lines = vec![
        format!("{need} of {} operators must approve a change", persons.len()),
        format!("the ledger is {}: {}", settings.registry.name(), words::meaning(settings.registry)),
        format!(
            "members replace a primary after {} ms; each failed attempt doubles this time, up to {} ms",
            timeouts.first_ms, timeouts.longest_ms
        ),
    ];
    for operator in operators {
        let spare = match operator.person {
            person if person == operator.key => String::new(),
            person if operators.iter().any(|other| other.key == person) => {
                format!("  spare key of {}", names.author(&person))
            }
            person => format!("  spare key of {}, whose first key was removed", names.author(&person)),
        };
        lines.push(format!("{:<12} {}{spare}", word(&operator.name), public_key_to_text(&operator.key)));
    }
    lines.extend(proposals.iter().map(|proposal| voters.entry(proposal, members)));
    lines.join("\n")
}
