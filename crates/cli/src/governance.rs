//! What the commands share that change members, clients, operators, settings or rules.
//!
//! - `obstacles` puts the errors of the client's module `governance` into words. That module has the steps.
//! - `council` proposes a change of access rights, and says who else must approve it.
//! - `words` describes such changes, and the rights of a key. `seats` describes members, and
//!   `roles` applications, roles and budgets. `rights` has the JSON of a key's rights.
//! - `contracts` checks modules, and describes the changes of contracts.
//! - `proposal` finds a proposal of any kind. `voters` counts its approvals, `details` compares it
//!   with the state, and `fate` says how it ended. `documents` has its JSON.
//! - `progress` has the JSON of a change that the user has just proposed or approved.
//! - `outdated` finds the later decisions that a proposal would undo, and `overrides` has the options
//!   that overrule such checks.
//! - `wait` waits until a change is in force.
//! - `raising` collects the signatures that raise the rules.
//! - `setup` waits for a testnet, and gives its application the newest rules.

pub(crate) mod addresses;
pub(crate) mod contracts;
pub(crate) mod council;
pub(crate) mod details;
pub(crate) mod documents;
pub(crate) mod fate;
pub(crate) mod obstacles;
pub(crate) mod outdated;
pub(crate) mod overrides;
pub(crate) mod progress;
pub(crate) mod proposal;
pub(crate) mod raising;
mod rights;
pub(crate) mod roles;
pub(crate) mod seats;
pub(crate) mod setup;
pub(crate) mod voters;
pub(crate) mod wait;
pub(crate) mod words;

pub(crate) use rights::Rights;

use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::names::word;
use crate::outcome::{committed, with_progress};
use crate::output::time;
use crate::pages::Consistency;
use crate::schema::Unproven;
use council::Council;
use progress::Progress;
use proposal::Proposal;
use quorate_client::{Access, Client, KeyRights, Membership, Outcome, ProvenOutcome};
use quorate_crypto::public_key_to_text;
use quorate_types::roles::RoleRefusal;
use quorate_types::{AccessChange, ErrorCode, Refusal, RegistryMode, TransactionId};
use voters::Voters;

/// Returns a copy of `context` that signs as an operator. The copy uses the key from the
/// command-line options, or else the operator key of the local testnet.
pub(crate) fn as_operator(context: &Context) -> Context {
    let mut context = context.clone();
    context.global.key = context.global.key.clone().or_else(|| context.local_key("operator.pem"));
    context
}

/// Says so if a list at block `height` is one gateway's word, and returns the value of its `unproven`.
pub(crate) fn note_source(context: &Context, consistency: &Consistency, height: u64) -> Option<Unproven> {
    if consistency.is_local() {
        context.output.note(format!(
            "local: one gateway's state at block {height}; not proven, and perhaps not current"
        ));
    }
    consistency.unproven()
}

/// The value of `unproven` for the members and their proposals.
pub(crate) fn unproven_of(known: &Membership) -> Option<Unproven> {
    Some(known.unproven()).filter(|fields| !fields.is_empty())
}

/// Like [`Access::current`], and tells the user if that takes long.
pub(crate) async fn current<'c>(context: &Context, client: &'c Client) -> Result<Access<'c>> {
    with_progress(context, client.access().current()).await
}

/// Waits for the outcome of a submitted governance transaction. If the ledger refuses the
/// transaction, returns an error that includes the ledger's reason.
pub(crate) async fn submit_call(
    context: &Context,
    submitted: impl Future<Output = Result<Outcome, impl Into<Failure>>>,
) -> Result<ProvenOutcome> {
    let outcome = with_progress(context, submitted).await?;
    if let Outcome::Failed(done) | Outcome::Committed(done) = &outcome
        && let Some(refusal) = done.refusal()
    {
        return Err(refused(refusal).txid(done.verified.id));
    }
    committed(outcome)
}

/// The failure for a change that the ledger refuses, or would refuse.
pub(crate) fn refused(refusal: Refusal) -> Failure {
    let failure = Failure::new(ErrorCode::ChangeRefused).why(refusal.to_string()).refusal(refusal.code());
    advice(refusal).iter().copied().fold(failure, Failure::fix)
}

/// What to do about `refusal`, where the general advice to look at the lists would not help.
fn advice(refusal: Refusal) -> &'static [&'static str] {
    match refusal {
        Refusal::TooManyProposals | Refusal::TooManyOwnProposals => &[
            "have a pending proposal approved: quorate proposal list",
            "or take one back: quorate proposal withdraw ID",
        ],
        Refusal::TooFewOperators => &[
            "first add an operator: quorate operator add NAME KEY",
            "or name a number that the operators can reach; to operator add and remove, add: --approvals NUMBER",
        ],
        Refusal::Role(
            RoleRefusal::NotBuiltIn | RoleRefusal::ApplicationExists | RoleRefusal::NoSuchApplication,
        ) => &["list the applications: quorate app list"],
        Refusal::Role(RoleRefusal::TooManyRoles | RoleRefusal::RoleNotHeld) => {
            &["see the client's roles: quorate client show CLIENT"]
        }
        Refusal::Role(_) => &["see the roles and their grants: quorate role list"],
        Refusal::Contract(refusal) => contracts::advice(refusal),
        _ => &[],
    }
}

/// Acts as an operator and proposes `change`, a change to the ledger's access rights.
pub(crate) async fn decide(context: &Context, change: AccessChange) -> Result {
    Council::meet(context).await?.decide(change).await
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
    rights_text_with(rights, None)
}

/// Like [`rights_text`], with the lines that describe the key's `roles`, if these matter.
pub(crate) fn rights_text_with(rights: &KeyRights, roles: Option<Vec<String>>) -> String {
    let roles =
        roles.filter(|_| rights.may_send() || rights.registry == RegistryMode::Private && rights.may_read());
    let roles = roles.map(|lines| format!(" as its roles allow\n{}", lines.join("\n"))).unwrap_or_default();
    let name = rights.name().map_or_else(String::new, |name| format!("{}  ", word(name)));
    format!(
        "{name}{}  {}  {}{roles}\n  proven by the state after block {}, {}",
        public_key_to_text(&rights.key),
        words::of_key(rights).text,
        words::rights(rights),
        rights.height,
        time(rights.time.0)
    )
}

/// Where a change stands after the transaction that proposed or approved it.
pub(crate) enum Stage {
    /// The proposal needs more approvals.
    Pending(Proposal, Voters),
    /// The change is decided, and in force from this block on.
    From(u64),
}

impl Stage {
    /// Looks the proposal `id` up after block `height`. Returns `None` if it is not pending.
    pub(crate) async fn pending(client: &Client, id: TransactionId, height: u64) -> Result<Option<Self>> {
        let now = proposal::look(client, id, height).await?;
        let Some(proposal) = now.stored else { return Ok(None) };
        let access = client.access().since(now.height);
        let voters = Voters::proven(client, access, std::slice::from_ref(&proposal)).await?;
        Ok(Some(Self::Pending(proposal, voters)))
    }

    /// How far the change `words` has come in block `height`. `need` approvals were needed before that
    /// block.
    pub(crate) fn progress(&self, words: &str, height: u64, need: u16) -> Progress {
        let (approvals, need, effective_from) = match self {
            Self::Pending(proposal, voters) => (Some(voters.count(proposal)), voters.need, None),
            Self::From(from) => (None, need, Some(*from)),
        };
        Progress {
            change: words.to_owned(),
            height,
            approvals,
            approvals_needed: need.into(),
            effective_from,
        }
    }
}

/// Says what the transaction `done` did to the proposal `id`.
pub(crate) fn verb(id: TransactionId, done: &ProvenOutcome) -> &'static str {
    if done.verified.id == id { "proposed" } else { "approved" }
}

/// Says how far each of `ids` has come, and who must do what next. These are the parts of one change,
/// and stand as `proposal` does. Each line begins with a line break.
pub(crate) fn what_next(ids: &[TransactionId], proposal: &Proposal, voters: &Voters) -> String {
    let steps = ids.iter().flat_map(|id| voters.next_steps(&Proposal { id: *id, ..proposal.clone() }));
    let steps: String = steps.map(|step| format!("\n  {step}")).collect();
    let it = if ids.len() == 1 { "it" } else { "each" };
    format!("\n  {it} has {}, and expires on {}{steps}", voters.progress(proposal), time(proposal.until.0))
}
