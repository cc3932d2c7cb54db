//! What the commands share that change members, clients, operators, settings or rules.
//!
//! - `recent` decides how new a proven state must be before a command signs something that depends
//!   on it.
//! - `council` proposes a change of access rights, and says who else must approve it.
//! - `words` describes such changes, and the rights of a key.
//! - `raising` collects the signatures that raise the rules.

pub(crate) mod council;
pub(crate) mod raising;
pub(crate) mod recent;
pub(crate) mod words;

use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::names::word;
use crate::outcome::{committed, with_progress};
use crate::output::time;
use council::Council;
use quorate_client::{Client, ClientError, KeyRights, Outcome, ProvenOutcome};
use quorate_crypto::public_key_to_text;
use quorate_types::{AccessChange, ErrorCode, PublicKey, TransactionId};
use serde_json::{Value, json};

/// Returns a copy of `context` that signs as an operator. The copy uses the key from the
/// command-line options, or else the operator key of the local testnet.
pub(crate) fn as_operator(context: &Context) -> Context {
    let mut context = context.clone();
    context.global.key = context.global.key.clone().or_else(|| context.local_key("operator.pem"));
    context
}

/// Waits for the outcome of a submitted governance transaction. If the ledger refuses the
/// transaction, returns an error that includes the ledger's reason.
pub(crate) async fn submit_call(
    context: &Context,
    submitted: impl Future<Output = std::result::Result<Outcome, ClientError>>,
) -> Result<ProvenOutcome> {
    let outcome = with_progress(context, submitted).await?;
    if let Outcome::Failed(done) = &outcome
        && let Some(refusal) = done.refusal()
    {
        return Err(Failure::new(ErrorCode::ChangeRefused).why(refusal.to_string()).txid(done.verified.id));
    }
    committed(outcome)
}

/// Acts as an operator and proposes `change`, a change to the ledger's access rights.
pub(crate) async fn decide(context: &Context, change: AccessChange) -> Result {
    Council::meet(context).await?.decide(change).await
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

/// Waits until every reachable gateway has executed the block at `height`. The user's next command
/// then sees the access change made in that block.
pub(crate) async fn settle(context: &Context, client: &Client, height: u64) {
    let late = client.access().settle(height).await;
    if !late.is_empty() {
        context.output.note(format!(
            "warning: {} has not executed block {height}, so it does not see the change yet",
            late.join(", ")
        ));
    }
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
pub(crate) fn outcome(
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
