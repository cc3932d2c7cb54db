//! Proposals to raise the rules. The nodes hold them beside the ledger, so a command hands them to
//! all members, unites what the members return, and believes only signatures of proven operators.

use super::climb::{PATIENT_TRIES, Raised, Step, climb, keys};
use super::reports::option_for;
use super::standing::{Standing, of_all_members};
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::outcome::with_progress;
use crate::output::time;
use quorate_client::Client;
use quorate_client::raises::{RaiseBoard, RaisePlan, RaiseProposal, RaiseRefusal};
use quorate_crypto::{Ed25519Signer, Signer};
use quorate_types::{ErrorCode, TransactionId, operation, raise, rules};

/// The proposals that the members hold, and what they depend on.
pub(crate) struct Raises {
    context: Context,
    pub(crate) client: Client,
    pub(crate) standing: Standing,
    board: RaiseBoard,
}

impl Raises {
    /// Reads through `client`, and through those members that it lacks.
    pub(crate) async fn of_all_members(context: &Context, client: Client) -> Result<Self> {
        Self::read(context, of_all_members(context, client).await).await
    }

    /// Like [`Raises::of_all_members`], but finds out cheaply that there are no proposals, as is
    /// usual. Returns `None` then.
    pub(crate) async fn if_any(context: &Context, client: &Client) -> Result<Option<Self>> {
        let answers: Vec<_> =
            client.raise_proposals().await.into_iter().filter_map(|(_, found)| found.ok()).collect();
        let trust = client.trust();
        // A few gateways could hide a proposal, but there is none to hide at the newest rules.
        let is_none = answers.iter().flatten().all(|answer| answer.proposals.is_empty())
            && (answers.len() >= trust.members().quorums().strong() + usize::from(trust.members().is_pair())
                || trust.genesis().app == operation::APP
                    && client.access().rules_version(raise::LEDGER).await? >= rules::NEWEST);
        if is_none { Ok(None) } else { Self::of_all_members(context, client.clone()).await.map(Some) }
    }

    pub(crate) async fn read(context: &Context, client: Client) -> Result<Self> {
        let (standing, answers) = tokio::join!(Standing::read(&client), client.raise_proposals());
        let (standing, mut board) = (standing?, RaiseBoard::new(client.trust().ledger()));
        let facts = standing.facts();
        for answer in answers.into_iter().filter_map(|(_, answer)| answer.ok().flatten()) {
            board.unite(&answer.proposals, &facts);
        }
        Ok(Self { context: context.clone(), client, standing, board })
    }

    /// The proposals that can still be carried out.
    pub(crate) fn open(&self) -> impl Iterator<Item = &RaiseProposal> {
        self.board.proposals().filter(|proposal| {
            let plan = proposal.plan();
            let report = self.standing.reports.get(&plan.application);
            !proposal.is_withdrawn()
                && report.is_some_and(|report| (plan.first - 1..plan.last).contains(&report.active))
        })
    }

    /// The proposal `id`, even if it is withdrawn or done.
    pub(crate) fn get(&self, id: TransactionId) -> Option<&RaiseProposal> {
        self.board.get(id)
    }

    /// How many operators have approved `proposal`.
    pub(crate) fn count(&self, proposal: &RaiseProposal) -> usize {
        self.standing.count(&proposal.approvers())
    }

    pub(crate) fn is_complete(&self, proposal: &RaiseProposal) -> bool {
        self.count(proposal) >= self.standing.needed
    }

    /// The result of `proposal`, if the ledger has reached its last version.
    pub(crate) fn reached(&self, proposal: &RaiseProposal) -> Result<Option<Raised>> {
        let raised = Raised::already(&self.standing, &proposal.plan().application)?;
        Ok((raised.version >= proposal.plan().last).then_some(raised))
    }

    /// Of the open proposals whose plan `fits`, the one with the most approvals.
    pub(crate) fn best(&self, fits: impl Fn(&RaisePlan) -> bool) -> Option<RaiseProposal> {
        let fitting = self.open().filter(|proposal| fits(proposal.plan()));
        fitting
            .max_by_key(|proposal| (self.count(proposal), proposal.plan().last, proposal.plan().until))
            .cloned()
    }

    /// Proposes `plan` with `key`, or joins a proposal of the same plan. Adds the approvals of those
    /// keys that have signed all of `steps`.
    pub(crate) fn draft(&self, plan: &RaisePlan, steps: &[Step], key: &Ed25519Signer) -> RaiseProposal {
        let new = || RaiseProposal::new(self.client.trust().ledger(), plan.clone(), key);
        let mut proposal = self.best(|other| other == plan).unwrap_or_else(new);
        for approver in steps.first().map_or_else(Vec::new, |(_, approvals)| keys(approvals)) {
            let signature =
                |(_, approvals): &Step| Some(approvals.iter().find(|one| one.key == approver)?.signature);
            if let Some(signatures) = steps.iter().map(signature).collect() {
                proposal.insert_approval(approver, signatures);
            }
        }
        proposal
    }

    /// Approves `proposal` with `key`, and hands it to all members. Returns it with all approvals
    /// that the members know, or `None` if their programs are too old to hold proposals.
    pub(crate) async fn approve(
        &mut self,
        mut proposal: RaiseProposal,
        key: &Ed25519Signer,
    ) -> Result<Option<RaiseProposal>> {
        self.standing.check_approver(&key.public_key())?;
        proposal.approve(key);
        match self.hand_in(&proposal).await? {
            Some(held) if held.is_withdrawn() => Err(withdrawn(held.id())),
            held => Ok(held),
        }
    }

    /// Withdraws the proposal `id`, which `key` must have made.
    ///
    /// # Panics
    /// If there is no such proposal.
    pub(crate) async fn withdraw(&mut self, id: TransactionId, key: &Ed25519Signer) -> Result {
        let mut proposal = self.get(id).expect("the proposal is among these").clone();
        if proposal.proposer() != key.public_key() {
            return Err(Failure::new(ErrorCode::ChangeRefused)
                .what("only the proposer can withdraw a proposal")
                .why(format!("{} has proposed this raise", self.standing.name(&proposal.proposer())))
                .fix("sign with the proposer's key, or let the proposal expire"));
        }
        proposal.withdraw(key);
        self.hand_in(&proposal).await?.ok_or_else(|| by_files(&proposal.plan().application))?;
        let until = time(proposal.plan().until.0);
        self.context
            .output
            .note(format!("the approvals that were given stay valid signatures until {until}"));
        Ok(())
    }

    async fn hand_in(&mut self, proposal: &RaiseProposal) -> Result<Option<RaiseProposal>> {
        let (facts, id) = (self.standing.facts(), proposal.id());
        self.board.add(&proposal.to_wire(), &facts).map_err(|refusal| {
            let fix = match refusal {
                RaiseRefusal::TooMany => "let another operator propose the raise",
                _ => "propose the raise again: quorate rules propose",
            };
            not_held(refusal.to_string()).fix(fix)
        })?;
        let (mut holders, mut old, mut errors) = (0, 0, Vec::new());
        for (endpoint, answer) in self.client.put_raise_proposal(proposal).await {
            match answer {
                Ok(Some(held)) => holders += usize::from(self.board.add(&held, &facts) == Ok(id)),
                Ok(None) => old += 1,
                Err(why) => errors.push(format!("{endpoint}: {why}")),
            }
        }
        if holders == 0 && old > 0 {
            return Ok(None);
        }
        if holders == 0 {
            // The members take no approval of a proposal that another operator has just carried out.
            self.standing = Standing::read(&self.client).await?;
            if self.reached(proposal)?.is_some() && !proposal.is_withdrawn() {
                return Ok(Some(proposal.clone()));
            }
            return Err(not_held(errors.join("; ")).fix("try again; to look for the cause: quorate status"));
        }
        let members = self.client.trust().members().quorums();
        if holders < members.weak() {
            self.context.output.note(format!(
                "warning: only {holders} of the members took this, so others may not see it; run this command \
                 again when more members answer"
            ));
        }
        Ok(self.board.get(id).cloned())
    }

    /// Carries out `steps`, which have enough approvals.
    pub(crate) async fn climb(&self, steps: &[Step]) -> Result<Raised> {
        with_progress(&self.context, async { Ok(climb(&self.client, steps, PATIENT_TRIES).await) }).await?
    }

    /// Carries out `proposal`, which has enough approvals.
    pub(crate) async fn carry_out(&self, proposal: &RaiseProposal) -> Result<Raised> {
        self.climb(&proposal.approved_steps().collect::<Vec<_>>()).await.map_err(|failure| match failure.code {
            ErrorCode::RulesNotRaised => failure.fix(format!(
                "the members keep the approvals; to try again, any operator runs: quorate proposal approve {}",
                proposal.id()
            )),
            _ => failure,
        })
    }
}

/// Names the change that `plan` makes.
pub(crate) fn in_words(plan: &RaisePlan) -> String {
    format!("raise the rules of {} to version {}", raise::subject(&plan.application), plan.last)
}

fn not_held(why: String) -> Failure {
    Failure::new(ErrorCode::RulesNotRaised).what("the members do not take the proposal").why(why)
}

pub(crate) fn withdrawn(id: TransactionId) -> Failure {
    Failure::new(ErrorCode::ChangeRefused)
        .what(format!("the proposal {id} was withdrawn"))
        .why("its proposer does not want the raise any more")
        .fix("to propose it again: quorate rules propose")
}

/// The failure for members that cannot hold proposals.
pub(crate) fn by_files(application: &str) -> Failure {
    Failure::new(ErrorCode::RulesNotRaised)
        .what("the members cannot hold a proposal to raise the rules")
        .why("their programs are too old for that")
        .fix(files_advice(application))
}

pub(crate) fn files_advice(application: &str) -> String {
    format!(
        "send the approvals as a file: quorate rules approve{} > first.txt; each further operator runs: quorate \
         rules approve first.txt > second.txt; the last one runs: quorate rules raise second.txt",
        option_for(application)
    )
}
