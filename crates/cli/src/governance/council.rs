//! The steps that all operator commands share: checking that the ledger allows a change, proposing
//! the change, and finding out who else must approve it.

use super::progress::{ACCESS_CHANGE, AccessChanged, Approval, More};
use super::proposal::{Matter, Proposal};
use super::roles::outlook::{Outlook, listed};
use super::roles::{Step, steps};
use super::voters::Voters;
use super::{Stage, as_operator, current, outdated, settle, submit_call, verb, wait, what_next, words};
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::key_names::KeyNames;
use quorate_client::{Access, AccessSettings, Client, OperatorKey, ProvenOutcome};
use quorate_crypto::public_key_to_text;
use quorate_types::roles::LedgerChange;
use quorate_types::{AccessChange, ErrorCode, PublicKey, TransactionId, rules};

pub(crate) struct Council {
    context: Context,
    pub(crate) client: Client,
    pub(crate) settings: AccessSettings,
    pub(crate) operators: Vec<OperatorKey>,
}

/// The oldest rules under which the commands offer every change.
const OFFERED: u32 = 7;
/// The oldest rules that can execute a change of clients or addresses.
pub(crate) const POSSIBLE: u32 = 3;

/// Fails if the version `active` of the rules is older than `needed`.
pub(crate) fn need_rules(active: u32, needed: u32) -> Result {
    if active >= needed {
        return Ok(());
    }
    Err(Failure::new(ErrorCode::ChangeRefused)
        .what("the rules of this ledger are too old for this change")
        .why(format!("the ledger follows version {active} of its rules"))
        .fix("raise the rules first: quorate rules raise --key OPERATOR.pem"))
}

/// Whether this version of the rules has applications, roles and budgets.
pub(crate) fn has_roles(version: u32) -> bool {
    version >= rules::FIRST && rules::rules(version).is_none_or(|rules| rules.roles.is_some())
}

impl Council {
    /// Connects with an operator's key, and checks that this operator can propose changes.
    pub(crate) async fn meet(context: &Context) -> Result<Self> {
        Self::meet_under(context, OFFERED).await
    }

    /// Like [`Council::meet`], for a change that cannot wait for a raise. A raise needs every member, and a thief
    /// does not wait for one.
    pub(crate) async fn meet_urgently(context: &Context) -> Result<Self> {
        Self::meet_under(context, POSSIBLE).await
    }

    async fn meet_under(context: &Context, rules: u32) -> Result<Self> {
        let context = as_operator(context);
        let client = context.client(None).await?;
        crate::fences::check(&client).await?;
        let council = Self::of(&context, client.clone(), client.access().recent().await?).await?;
        need_rules(council.settings.rules, rules)?;
        check_operator(&council.operators, &context.own_key()?.public_key())?;
        Ok(council)
    }

    /// Reads the settings and the operators through `access`.
    pub(crate) async fn of(context: &Context, client: Client, access: Access<'_>) -> Result<Self> {
        let (settings, operators) = (access.settings().await?, access.operators().await?);
        Ok(Self { context: context.clone(), client, settings, operators })
    }

    /// Reads only proven states that are at least as new as the settings.
    pub(crate) fn access(&self) -> Access<'_> {
        self.client.access().since(self.settings.height)
    }

    async fn names_in(&self, changes: &[LedgerChange]) -> Result<KeyNames> {
        KeyNames::proven(&self.client.trust(), self.access(), words::keys_in(changes)).await
    }

    /// Proposes one change, and prints the outcome.
    pub(crate) async fn decide(&self, change: AccessChange) -> Result {
        self.decide_all(vec![change]).await
    }

    pub(crate) async fn decide_all(&self, changes: Vec<AccessChange>) -> Result {
        self.decide_with(changes.into_iter().map(Into::into).collect(), None).await
    }

    /// Proposes `changes` of applications, roles or budgets, unless the ledger would refuse them. Warns
    /// if they do less than they seem to.
    pub(crate) async fn decide_on_roles(&self, changes: Vec<LedgerChange>) -> Result {
        let (warnings, kept) = self.examine(&changes).await?;
        let words = self.words(&changes).await? + &kept;
        self.decide_as(changes, &words, Some(More::Roles { warnings })).await
    }

    /// Fails if the ledger would refuse `changes`. Otherwise prints the warnings about them, and returns these. Also
    /// returns an ending for their description, which says what the role `default` gives although they take it.
    pub(crate) async fn examine(&self, changes: &[LedgerChange]) -> Result<(Vec<String>, String)> {
        let (steps, names) = (steps(changes), self.names_in(changes).await?);
        let outlook = Outlook::read(&self.client, &self.settings, &steps).await?;
        let mut warnings = Vec::new();
        for (step, finding) in steps.iter().zip(outlook.findings(&steps, &names)) {
            if let Some(obstacle) = finding.obstacle {
                return Err(Failure::new(ErrorCode::ChangeRefused).why(obstacle).fix(match step {
                    Step::AddApplication(_) | Step::UpgradeApplication(_) | Step::Allow(..) => {
                        "list the applications: quorate app list"
                    }
                    Step::Contract(_) => "list the contracts: quorate contract list",
                    _ => "see a role, and who has it: quorate role show ROLE",
                }));
            }
            let new: Vec<_> = finding.warnings.into_iter().filter(|one| !warnings.contains(one)).collect();
            warnings.extend(new);
        }
        warnings.iter().for_each(|warning| self.context.output.note(format!("warning: {warning}")));
        let kept = outlook.kept_by_default(&steps);
        let ending = (!kept.is_empty())
            .then(|| format!(", but the role default still lets every key {}", listed(&kept)));
        Ok((warnings, ending.unwrap_or_default()))
    }

    async fn words(&self, changes: &[LedgerChange]) -> Result<String> {
        Ok(words::changes(changes, &self.names_in(changes).await?, &self.operators))
    }

    /// Proposes `changes`, and prints the outcome. `more` holds extra fields for the JSON output.
    pub(crate) async fn decide_with(&self, changes: Vec<LedgerChange>, more: Option<More>) -> Result {
        let words = self.words(&changes).await?;
        self.decide_as(changes, &words, more).await
    }

    /// Proposes `changes` of operators. Afterwards, a change needs `approvals`, or else what the client's rule gives.
    pub(crate) async fn decide_on_operators(
        &self,
        changes: Vec<AccessChange>,
        approvals: Option<u16>,
        more: Option<More>,
    ) -> Result {
        let changes =
            changes.into_iter().chain(approvals.map(AccessChange::SetApprovals)).map(Into::into).collect();
        let changes = current(&self.context, &self.client).await?.with_approvals(changes).await?;
        self.decide_with(changes, more).await
    }

    /// Prints that the ledger is as `words` say, so that nothing is left to propose.
    pub(crate) fn report_done(&self, words: &str, more: More) {
        let height = self.settings.height;
        let progress = Stage::From(height + 1).progress(words, height, self.settings.approvals);
        let document = ACCESS_CHANGE.of(&AccessChanged { proposal: None, progress, more: Some(more) });
        self.context.output.data(&document, || words.to_owned());
    }

    async fn decide_as(&self, changes: Vec<LedgerChange>, words: &str, more: Option<More>) -> Result {
        let waiting = self.waiting().await?;
        for (id, same) in waiting.into_iter().filter(|(_, waiting)| *waiting == changes) {
            if !outdated::is_refused(&self.client, self.settings.height, id, &Matter::Access(same)).await? {
                return Err(proposed_already(format!("this change is proposed already: {words}"), id));
            }
        }
        let leaves = self.settings.approvals <= 1 && self.removes_own_key(&changes);
        let done = self.propose(changes).await?;
        self.conclude(&[done.verified.id], &done, (words, more), leaves).await
    }

    /// Returns the proposals that still need approvals. Leaves out those that wait although they have
    /// enough, so that these can be proposed again. If the ledger requires only one approval, every
    /// proposal takes effect at once, so the list is empty.
    pub(crate) async fn waiting(&self) -> Result<Vec<(TransactionId, Vec<LedgerChange>)>> {
        if self.settings.approvals <= 1 {
            return Ok(Vec::new());
        }
        let voters = Voters::new(self.settings.approvals, self.operators.clone(), KeyNames::default());
        let found = self.access().proposals().await?.into_iter().map(Proposal::from);
        let waiting = found.filter(|found| !voters.is_stuck(found) && !found.has_expired(&self.client));
        let changes = |found: Proposal| match found.matter {
            Matter::Access(changes) => Some((found.id, changes)),
            _ => None,
        };
        Ok(waiting.filter_map(changes).collect())
    }

    pub(crate) async fn propose(&self, changes: Vec<LedgerChange>) -> Result<ProvenOutcome> {
        submit_call(&self.context, self.client.access().propose(changes)).await
    }

    fn removes_own_key(&self, changes: &[LedgerChange]) -> bool {
        self.client
            .public_key()
            .is_some_and(|own| changes.contains(&AccessChange::RemoveOperator(own).into()))
    }

    /// Approves `proposal`, and prints the outcome.
    pub(crate) async fn approve(self, proposal: &Proposal, voters: &Voters, approval: Approval) -> Result {
        let is_last = voters.count(proposal) + 1 >= usize::from(voters.need);
        let leaves = is_last && matches!(&proposal.matter, Matter::Access(all) if self.removes_own_key(all));
        let done = submit_call(&self.context, self.client.access().approve(proposal.id)).await?;
        // The change may have altered how many operators must approve. If the approver may no longer
        // read the ledger, the earlier number must do.
        let after = self.client.access().since(done.verified.height.get()).settings().await;
        let settings = after.unwrap_or(self.settings);
        let more = Some(More::Approval(approval));
        Self { settings, ..self }
            .conclude(&[proposal.id], &done, (&voters.words(proposal), more), leaves)
            .await
    }

    /// Prints that a change has taken effect or, if it still needs approvals, how the other
    /// operators can approve it. `proposals` has several entries if the change was too large for
    /// one proposal. `done` is the outcome of the last proposal. `more` holds extra fields for the
    /// JSON output. With `--wait`, returns once the change is in force.
    pub(crate) async fn report(
        &self,
        proposals: &[TransactionId],
        done: &ProvenOutcome,
        words: &str,
        more: More,
    ) -> Result {
        self.conclude(proposals, done, (words, Some(more)), false).await
    }

    /// Like [`Council::report`]. `leaves` says that `done` has removed the key that signed it, with
    /// which the command then cannot read a private ledger.
    async fn conclude(
        &self,
        proposals: &[TransactionId],
        done: &ProvenOutcome,
        (words, more): (&str, Option<More>),
        leaves: bool,
    ) -> Result {
        let Self { context, client, .. } = self;
        let (id, height) = (*proposals.last().expect("there must be a proposal"), done.verified.height.get());
        let print = |stage: &Stage| {
            let document = stage.progress(words, height, self.settings.approvals).of_access(id, more.clone());
            context.output.data(&document, || match (stage, proposals.len()) {
                (Stage::From(from), _) => format!("{words} (from block {from} on)"),
                (Stage::Pending(proposal, voters), 1) => {
                    format!("{} {id}: {words}{}", verb(id, done), what_next(proposals, proposal, voters))
                }
                (Stage::Pending(proposal, voters), parts) => {
                    format!("proposed in {parts} parts: {words}{}", what_next(proposals, proposal, voters))
                }
            });
        };
        let pending = match Stage::pending(client, id, height).await {
            Err(failure) if leaves && failure.code == ErrorCode::MayNotRead => None,
            pending => pending?,
        };
        match pending {
            None => {
                settle(context, client, height).await;
                print(&Stage::From(height + 1));
            }
            Some(stage) if context.global.waits => {
                if !context.output.is_json() {
                    print(&stage);
                }
                print(&Stage::From(wait::for_proposals(context, client, proposals, height).await?));
            }
            Some(stage) => print(&stage),
        }
        Ok(())
    }
}

/// Builds the error for a change that is already pending as `proposal`.
pub(crate) fn proposed_already(what: impl Into<String>, proposal: TransactionId) -> Failure {
    Failure::new(ErrorCode::ChangeRefused)
        .what(what)
        .why(format!("other operators have not approved the proposal {proposal} yet"))
        .fix(format!("let each of them run: quorate proposal approve {proposal}"))
        .fix(format!(
            "to see who has approved, and to wait for the others: quorate proposal show {proposal} --wait"
        ))
}

fn check_operator(operators: &[OperatorKey], own: &PublicKey) -> Result {
    if operators.iter().any(|operator| operator.key == *own) {
        return Ok(());
    }
    let failure = Failure::new(ErrorCode::ChangeRefused);
    Err(match operators.is_empty() {
        true => failure
            .what("the clients, operators and settings of this ledger can never change")
            .why("only operators can make such changes, and the genesis lists no operator")
            .fix("create another ledger, with the key of at least one operator: genesis new --operator"),
        false => failure
            .refusal(quorate_types::Refusal::NotAnOperator.code())
            .what("this key cannot change clients, operators or settings")
            .why(format!("{} is not an operator's key", public_key_to_text(own)))
            .fix("sign with the key of an operator: --key FILE; to see the operators: quorate operator list"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ledger_without_operators_says_what_that_means() {
        let refused = check_operator(&[], &PublicKey([1; 32])).unwrap_err();
        assert!(refused.sentence().contains("can never change"), "{}", refused.sentence());
    }
}
