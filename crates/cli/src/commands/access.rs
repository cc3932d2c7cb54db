//! `quorate client` and `quorate operator`: show and change who may do what.

mod add;
mod council;
mod file;
mod keys;
mod show;
mod words;

use crate::args::{Access, Operators, Settings};
use crate::clock::millis;
use crate::commands::member::{self, submit_call};
use crate::commands::recent;
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::names::word;
use crate::output::time;
use council::Council;
pub(crate) use council::persons_of;
use quorate_client::{Client, KeyRights, ProvenOutcome};
use quorate_crypto::{Signer, public_key_to_text};
use quorate_types::{AccessChange, ErrorCode, NamedKey, PublicKey, TransactionId};
use serde_json::{Value, json};
use std::path::Path;

pub(crate) async fn run(context: &Context, command: Access) -> Result {
    match command {
        Access::Add { name, public, file } => {
            let clients = match (name, public, file) {
                (Some(name), Some(public), _) => vec![named_key(context, name, &public)?],
                (_, _, Some(file)) => file::read(&file)?,
                _ => unreachable!("clap requires a name with a key, or a file"),
            };
            add::run(context, clients).await
        }
        Access::Remove { client } => change_client(context, &client, AccessChange::RemoveClient).await,
        Access::Freeze { client } => change_client(context, &client, AccessChange::FreezeClient).await,
        Access::Unfreeze { client } => change_client(context, &client, AccessChange::UnfreezeClient).await,
        Access::Rotate { to, at_once } => rotate(context, &to, at_once).await,
        Access::List { former } => show::clients(context, former).await,
        Access::Show { client, receipt } => show::client(context, &client, receipt.as_deref()).await,
    }
}

pub(crate) async fn run_operators(context: &Context, command: Operators) -> Result {
    let change = match command {
        Operators::List => return show::operators(context).await,
        Operators::Approve { id } => return member::approve(context, &id, None).await,
        Operators::Withdraw { id } => return member::withdraw(context, &id).await,
        Operators::Add { name, public, spare_of } => {
            let operator = named_key(context, name, &public)?;
            let council = Council::meet(context).await?;
            let other = spare_of.map(|other| keys::operator(context, &council.operators, &other));
            let change = AccessChange::AddOperator { operator, spare_of: other.transpose()? };
            return council.decide(change).await;
        }
        Operators::Remove { operator, all_keys } => {
            return remove_operator(context, &operator, all_keys).await;
        }
        Operators::Approvals { number } => AccessChange::SetApprovals(number),
        Operators::Set(settings) => return set(context, &settings).await,
    };
    decide(context, change).await
}

/// Acts as an operator and proposes `change`, a change to the ledger's access rights.
pub(crate) async fn decide(context: &Context, change: AccessChange) -> Result {
    Council::meet(context).await?.decide(change).await
}

/// Removes the key that `operator` names or, with `all_keys`, every key of that person.
async fn remove_operator(context: &Context, operator: &str, all_keys: bool) -> Result {
    let council = Council::meet(context).await?;
    if all_keys {
        let keys = keys::of_person(context, &council, operator).await?;
        return council.decide_all(keys.into_iter().map(AccessChange::RemoveOperator).collect()).await;
    }
    let key = keys::operator(context, &council.operators, operator)?;
    let changes = vec![AccessChange::RemoveOperator(key)];
    let remaining = words::remaining(&key, &changes, &council.operators);
    let remaining: Vec<String> = remaining.iter().map(|other| public_key_to_text(&other.key)).collect();
    council.decide_with(changes, json!({ "remaining_keys": remaining })).await?;
    if let Some(other) = remaining.first() {
        context.output.note(format!("to remove the person: quorate operator remove {other} --all-keys"));
    }
    Ok(())
}

async fn set(context: &Context, settings: &Settings) -> Result {
    let council = Council::meet(context).await?;
    let mut changes = Vec::new();
    changes.extend(settings.registry.map(|mode| AccessChange::SetRegistry(mode.into())));
    let (first, longest) = (settings.view_timeout.map(millis), settings.view_timeout_max.map(millis));
    if first.is_some() || longest.is_some() {
        let now = match first.and(longest) {
            Some(_) => council.settings.view_timeouts,
            None => recent::current(context, &council.client).await?.settings().await?.view_timeouts,
        };
        changes.push(AccessChange::SetViewTimeouts {
            first_ms: first.unwrap_or(now.first_ms),
            longest_ms: longest.unwrap_or(now.longest_ms),
        });
    }
    council.decide_all(changes).await
}

fn named_key(context: &Context, name: String, public: &str) -> Result<NamedKey> {
    file::check_name(&name).map_err(|why| {
        Failure::input(why, "other people must be able to read and type the name").fix("choose another name")
    })?;
    Ok(NamedKey { name, key: keys::public_key(context, public)? })
}

async fn change_client(
    context: &Context,
    name: &str,
    change: impl FnOnce(PublicKey) -> AccessChange,
) -> Result {
    let council = Council::meet(context).await?;
    let key = keys::client(context, council.access(), name).await?;
    let record = council.access().rights_of(&[key]).await?.pop().and_then(|rights| rights.record);
    if let Some(record) = record.filter(|record| record.removed) {
        return Err(Failure::new(ErrorCode::ChangeRefused)
            .what(format!("client {} was removed in block {}", word(&record.name), record.changed))
            .why("removal is permanent, and none of the client's keys can write")
            .fix(
                "to let the same user write again, add a client with another key: quorate client add NAME \
                 KEY",
            ));
    }
    council.decide(change(key)).await
}

async fn rotate(context: &Context, to: &Path, at_once: bool) -> Result {
    let client = context.client(None).await?;
    council::need_rules(client.access().settings().await?.rules)?;
    let next = context.read_key(to).map_err(|failure| match to.exists() {
        true => failure,
        false => failure.fix("create the next key first: quorate key new --out FILE"),
    })?;
    let (old, new) = (context.own_key()?.public_key(), next.public_key());
    if old == new {
        return Err(Failure::input(
            format!("{} holds the key that is already in use", to.display()),
            "the next key must differ from the current key",
        )
        .fix("create the next key: quorate key new --out FILE"));
    }
    let done = submit_call(context, client.access().rotate(&next, at_once)).await?;
    let height = done.verified.height;
    settle(context, &client, height.get()).await;
    let document = json!({
        "schema": "quorate.client.rotate.v1", "key": public_key_to_text(&new), "height": height.get(),
        "replaced": public_key_to_text(&old),
    });
    context.output.data(&document, || {
        let old = if at_once { "the old key is revoked" } else { "the old key expires in an hour" };
        format!("sign with {} from now on; {old}", to.display())
    });
    Ok(())
}

/// Waits until every reachable gateway has executed the block at `height`. The user's next command
/// then sees the access change made in that block.
async fn settle(context: &Context, client: &Client, height: u64) {
    let late = client.access().settle(height).await;
    if !late.is_empty() {
        context.output.note(format!(
            "warning: {} has not executed block {height}, so it does not see the change yet",
            late.join(", ")
        ));
    }
}

/// Approves a change of clients, operators or settings. `member approve` and `operator approve`
/// call this function if `proposal` is not a membership change.
pub(crate) async fn approve(
    context: &Context,
    access: quorate_client::Access<'_>,
    client: &Client,
    proposal: TransactionId,
) -> Result {
    let council = Council::of(context, client.clone(), access).await?;
    let pending = match council.settings.height {
        0 => None,
        height => client.access().proposal(proposal, height).await?,
    };
    let pending = pending.ok_or_else(|| {
        Failure::new(ErrorCode::ChangeRefused)
            .what(format!("there is no proposal {proposal}"))
            .why("the proposal has taken effect, was withdrawn, has expired, or was never made")
            .fix("list the proposals: quorate operator list, or quorate member list")
    })?;
    let words = council.words(&pending.changes).await?;
    let done = submit_call(context, client.access().approve(proposal)).await?;
    // The change may have altered the operators, and how many of them must approve. If the approver
    // may no longer read the ledger, the earlier numbers must do.
    let after = Council::of(context, client.clone(), client.access().since(done.verified.height.get())).await;
    after.unwrap_or(council).report(&[proposal], &done, &words, json!({})).await
}

/// Formats a key's rights as text, followed by a line that names the block whose state proves them.
pub(crate) fn rights_text(rights: &KeyRights) -> String {
    let name = rights.name().map_or_else(String::new, |name| format!("{}  ", word(name)));
    format!(
        "{name}{}  {}  {}\n  proven by the state after block {}, {}",
        public_key_to_text(&rights.key),
        words::of_key(rights).text,
        words::rights(rights),
        rights.height,
        time(rights.time.0)
    )
}

/// Builds the JSON document that describes what a key may do.
pub(crate) fn rights_document(schema: &str, rights: &KeyRights) -> Value {
    let record = rights.record.as_ref();
    let key = |key: PublicKey| public_key_to_text(&key);
    json!({
        "schema": schema, "key": key(rights.key), "name": rights.name(),
        "state": words::of_key(rights).state, "may_write": rights.may_send(), "may_read": rights.may_read(),
        "changed": record.map(|record| record.changed.get()),
        "ends": record.and_then(|record| record.ends).map(|ends| time(ends.0)),
        "first": record.map(|record| key(record.first)), "newest": record.map(|record| key(record.newest)),
        "registry": rights.registry.name(), "height": rights.height.get(), "block_time": time(rights.time.0),
    })
}

/// Builds the JSON fields that say whether `proposal` has taken effect or still needs approvals.
fn outcome(
    schema: &str,
    (proposal, done): (TransactionId, &ProvenOutcome),
    (have, need): (Option<usize>, u16),
) -> Value {
    let height = done.verified.height;
    json!({
        "schema": schema, "proposal": proposal.to_string(), "height": height.get(),
        "approvals": have, "approvals_needed": need,
        "effective_from": have.is_none().then(|| height.next().get()),
    })
}
