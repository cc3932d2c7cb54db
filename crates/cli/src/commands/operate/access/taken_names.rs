//! Keeps a new client or operator from getting a name that is in use. The ledger allows that, but
//! people and commands could then not tell the two apart.

use super::file::List;
use crate::context::Context;
use crate::escape::shell_word;
use crate::failure::{Failure, Result};
use crate::governance::council::Council;
use crate::governance::words::of_access;
use crate::key_names::KeyNames;
use crate::lookalikes::{self, look};
use crate::names::word;
use quorate_client::{Access, ClientKey};
use quorate_crypto::public_key_to_text;
use quorate_types::roles::LedgerChange;
use quorate_types::{AccessChange, ErrorCode, NamedKey, PublicKey, TransactionId};
use std::collections::{BTreeMap, BTreeSet};

const INSIST: &str = "or choose another name, or insist: --allow-same-name";

/// Pending proposals, each with its id.
pub(super) type Waiting = [(TransactionId, Vec<LedgerChange>)];

/// Somebody who has a name, or would get it by a pending proposal.
struct Holder<'n> {
    name: &'n str,
    key: PublicKey,
    proposal: Option<TransactionId>,
}

impl Holder<'_> {
    /// Refuses the name of a new `kind`, such as "client". `new` describes that newcomer.
    fn refuse(&self, kind: &str, new: &str) -> Failure {
        let other = format!("{kind} {} ({})", word(self.name), public_key_to_text(&self.key));
        let failure = Failure::new(ErrorCode::ChangeRefused).what(format!("the name {new} is taken"));
        match self.proposal {
            None => failure.why(format!("{other} already has this name, or one that looks the same")),
            Some(id) => failure
                .why(format!("a pending proposal already adds {other}"))
                .fix(format!("if that key is wrong, its proposer runs: quorate proposal withdraw {id}")),
        }
    }
}

/// Returns the registered clients whose names look like one of `new`. That takes the list of all
/// clients.
pub(super) async fn clients_like(
    context: &Context,
    access: Access<'_>,
    new: &[NamedKey],
) -> Result<Vec<ClientKey>> {
    let mut all = access.clients().await.map_err(|error| {
        let timeout = context.global.timeout;
        Failure::from(error).with_default_fix().fix(format!(
            "the names of all clients are needed to find one that looks the same: give a --timeout above \
             {timeout:?}, or do without that: --allow-same-name"
        ))
    })?;
    let wanted: BTreeSet<String> = new.iter().map(|named| look(&named.name)).collect();
    all.retain(|client| wanted.contains(&look(&client.name)));
    Ok(all)
}

/// Refuses the `new` clients of `list` if one has the name of another, of one of the registered
/// `clients`, or of a proposed client. The name of a removed client is free.
pub(super) fn check_clients(
    list: &List,
    new: &[NamedKey],
    clients: &[ClientKey],
    waiting: &Waiting,
) -> Result {
    if let Some((first, second)) = lookalikes::pairs(new).next() {
        let why = format!("{} has the same name, or one that looks the same", list.told(first));
        return Err(Failure::input(format!("the name {} is in the list twice", list.told(second)), why)
            .fix("keep only the key that the client uses")
            .fix(INSIST));
    }
    let new: BTreeMap<String, &NamedKey> = new.iter().map(|client| (look(&client.name), client)).collect();
    let registered =
        clients.iter().map(|client| Holder { name: &client.name, key: client.key, proposal: None });
    let proposed = waiting.iter().flat_map(|(id, changes)| {
        of_access(changes).filter_map(|change| match change {
            AccessChange::AddClient(NamedKey { name, key }) => {
                Some(Holder { name, key: *key, proposal: Some(*id) })
            }
            _ => None,
        })
    });
    for holder in registered.chain(proposed) {
        let Some(client) = new.get(&look(holder.name)) else { continue };
        let mut failure = holder.refuse("client", &list.told(client));
        if holder.proposal.is_none() {
            failure = failure
                .fix("to replace its key, the client runs: quorate client rotate --to NEW.pem --key OLD.pem")
                .fix(format!(
                    "if its key is lost or stolen, first run: quorate client remove {}",
                    shell_word(holder.name.as_bytes())
                ));
        }
        return Err(failure.fix(INSIST));
    }
    Ok(())
}

/// Refuses the name of the `new` operator if another person has it. `spare_of` is a key of the
/// person who gets the new key.
pub(super) async fn check_operator(council: &Council, new: &NamedKey, spare_of: Option<PublicKey>) -> Result {
    let person_of = |key: PublicKey| {
        council.operators.iter().find(|operator| operator.key == key).map_or(key, |operator| operator.person)
    };
    // A person whose first key was removed is still known by that key's name.
    let persons = council.operators.iter().map(|operator| operator.person);
    let first_names = KeyNames::proven(&council.client.trust(), council.access(), persons).await?;
    let mut holders = Vec::new();
    for operator in &council.operators {
        for name in [Some(operator.name.as_str()), first_names.get(&operator.person)].into_iter().flatten() {
            holders.push((Holder { name, key: operator.key, proposal: None }, operator.person));
        }
    }
    let waiting = council.waiting().await?;
    for (id, changes) in &waiting {
        for change in of_access(changes) {
            if let AccessChange::AddOperator { operator: NamedKey { name, key }, spare_of } = change {
                let person = person_of(spare_of.unwrap_or(*key));
                holders.push((Holder { name, key: *key, proposal: Some(*id) }, person));
            }
        }
    }
    let (own, wanted) = (person_of(spare_of.unwrap_or(new.key)), look(&new.name));
    let is_other = |(holder, person): &&(Holder<'_>, PublicKey)| {
        *person != own && holder.key != new.key && look(holder.name) == wanted
    };
    let Some((holder, _)) = holders.iter().find(is_other) else { return Ok(()) };
    Err(holder
        .refuse("operator", &word(&new.name))
        .fix(format!(
            "so that one person does not count as two operators, add a further key with: --spare-of {}",
            public_key_to_text(&holder.key)
        ))
        .fix(INSIST))
}

/// Warns of the `new` names that look like one of `others`, which belong to the other role. That is
/// allowed, because an organisation often has a client and an operator under its own name.
pub(super) fn warn_of_shared<'n>(
    context: &Context,
    new: &[NamedKey],
    others: impl Iterator<Item = &'n String>,
) {
    let others: BTreeSet<String> = others.map(|name| look(name)).collect();
    let shared: Vec<String> = new
        .iter()
        .filter(|named| others.contains(&look(&named.name)))
        .map(|named| word(&named.name))
        .collect();
    if !shared.is_empty() {
        context.output.note(format!(
            "warning: a client and an operator have the same name, so histories show it for both: {}",
            shared.join(", ")
        ));
    }
}
