//! Proposals to raise the rules. The nodes hold them beside the ledger, so the client hands them to
//! all members, unites what the members return, and believes only signatures of proven operators.

use super::{ChangeError, PATIENT_TRIES, Raised, Result, Standing, Step, approving_keys};
use crate::raises::{RaiseBoard, RaisePlan, RaiseProposal};
use crate::signing::QueuedKey;
use crate::{Access, Client, ClientError};
use quorate_crypto::Signer;
use quorate_custody::{Signing, SigningKey};
use quorate_types::{TransactionId, operation, raise, rules};

/// How far [`Access::raise_rules`] has come.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum RaiseOutcome {
    /// The version is in force.
    Raised(Raised),
    /// The members hold the proposal until further operators approve it.
    Proposed(Box<Held>),
}

/// A proposal that the members hold.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Held {
    /// The proposal, with all approvals that the members know.
    pub proposal: RaiseProposal,
    /// How many members took it, if they are so few that other operators may not see it.
    pub only_by: Option<usize>,
}

impl Access<'_> {
    /// Approves, as an operator, a raise of the rules of `application` to version `to`, or else to the newest
    /// version that the members know. The empty name stands for the ledger's own rules.
    ///
    /// Each operator makes the same call, and the last one that is needed carries the raise out. The client
    /// must then reach every member.
    ///
    /// # Errors
    /// If the key is no operator's, or a member is away or lacks the version. The next call goes on from there.
    pub async fn raise_rules(&self, application: &str, to: Option<u32>) -> Result<RaiseOutcome> {
        let key = self.client.key.as_ref().ok_or(ClientError::NoKey)?;
        let mut raises = Raises::read(self.client.clone()).await?;
        let Some(plan) = raises.standing.plan(application, to, raises.standing.usual_time())? else {
            return Raised::already(&raises.standing, application).map(RaiseOutcome::Raised);
        };
        let open = raises.best(|open| open.application == application && open.last == plan.last);
        let ledger = self.client.trust().ledger();
        let proposal = match open {
            Some(open) => open,
            None => {
                key.lend(move |key| RaiseProposal::new(ledger, plan, key)).await.map_err(ClientError::from)?
            }
        };
        let held = raises.approve(proposal, &**key).await?;
        Ok(match raises.reached(&held.proposal)? {
            Some(raised) => RaiseOutcome::Raised(raised),
            None if raises.is_complete(&held.proposal) => {
                RaiseOutcome::Raised(raises.carry_out(&held.proposal).await?)
            }
            None => RaiseOutcome::Proposed(Box::new(held)),
        })
    }
}

/// The proposals that the members hold, and what they depend on.
#[derive(Debug)]
#[non_exhaustive]
pub struct Raises {
    /// The client that has read them.
    pub client: Client,
    /// What they were checked against.
    pub standing: Standing,
    board: RaiseBoard,
}

impl Raises {
    /// Finds out cheaply that there are no proposals. If the answer is `false`, there may be some.
    pub async fn are_none(client: &Client) -> Result<bool> {
        let answers: Vec<_> =
            client.raise_proposals().await.into_iter().filter_map(|(_, found)| found.ok()).collect();
        let trust = client.trust();
        // A few gateways could hide a proposal, but there is none to hide at the newest rules.
        let is_none = answers.iter().all(|answer| answer.proposals.is_empty())
            && (answers.len() >= trust.members().quorums().strong() + usize::from(trust.members().is_pair())
                || trust.genesis().app == operation::APP
                    && client.access().rules_version(raise::LEDGER).await? >= rules::NEWEST);
        Ok(is_none)
    }

    /// Asks the gateways of `client`. Fails in the same cases as [`Standing::read`].
    pub async fn read(client: Client) -> Result<Self> {
        let (standing, answers) = tokio::join!(Standing::read(&client), client.raise_proposals());
        let (standing, mut board) = (standing?, RaiseBoard::new(client.trust().ledger()));
        let facts = standing.facts();
        for answer in answers.into_iter().filter_map(|(_, answer)| answer.ok()) {
            board.unite(&answer.proposals, &facts);
        }
        Ok(Self { client, standing, board })
    }

    /// The proposals that can still be carried out.
    pub fn open(&self) -> impl Iterator<Item = &RaiseProposal> {
        self.board.proposals().filter(|proposal| {
            let plan = proposal.plan();
            let report = self.standing.reports.get(&plan.application);
            !proposal.is_withdrawn()
                && report.is_some_and(|report| (plan.first - 1..plan.last).contains(&report.active))
        })
    }

    /// The proposal `id`, even if it is withdrawn or done.
    pub fn get(&self, id: TransactionId) -> Option<&RaiseProposal> {
        self.board.get(id)
    }

    /// How many operators have approved `proposal`.
    pub fn count(&self, proposal: &RaiseProposal) -> usize {
        self.standing.count(&proposal.approvers())
    }

    /// Whether enough operators have approved `proposal`.
    pub fn is_complete(&self, proposal: &RaiseProposal) -> bool {
        self.count(proposal) >= self.standing.needed
    }

    /// The result of `proposal`, if the ledger has reached its last version.
    pub fn reached(&self, proposal: &RaiseProposal) -> Result<Option<Raised>> {
        let raised = Raised::already(&self.standing, &proposal.plan().application)?;
        Ok((raised.version >= proposal.plan().last).then_some(raised))
    }

    /// Of the open proposals whose plan `fits`, the one with the most approvals.
    pub fn best(&self, fits: impl Fn(&RaisePlan) -> bool) -> Option<RaiseProposal> {
        let fitting = self.open().filter(|proposal| fits(proposal.plan()));
        fitting
            .max_by_key(|proposal| (self.count(proposal), proposal.plan().last, proposal.plan().until))
            .cloned()
    }

    /// Proposes `plan` with `key`, or joins a proposal of the same plan. Adds the approvals of those
    /// keys that have signed all of `steps`.
    pub fn draft(&self, plan: &RaisePlan, steps: &[Step], key: &impl Signer) -> RaiseProposal {
        let new = || RaiseProposal::new(self.client.trust().ledger(), plan.clone(), key);
        let mut proposal = self.best(|other| other == plan).unwrap_or_else(new);
        for approver in steps.first().map_or_else(Vec::new, |(_, approvals)| approving_keys(approvals)) {
            let signature =
                |(_, approvals): &Step| Some(approvals.iter().find(|one| one.key == approver)?.signature);
            if let Some(signatures) = steps.iter().map(signature).collect() {
                proposal.insert_approval(approver, signatures);
            }
        }
        proposal
    }

    /// Approves `proposal` with `key`, and hands it to all members.
    ///
    /// # Errors
    /// If the key is no operator's, no member takes the proposal, or it was withdrawn.
    pub async fn approve(&mut self, proposal: RaiseProposal, key: impl Into<SigningKey>) -> Result<Held> {
        let key = QueuedKey::new(key);
        self.standing.check_approver(&key.public_key())?;
        let proposal = signed(proposal, &key, |proposal, key| proposal.approve(key)).await?;
        let held = self.hand_in(&proposal).await?;
        if held.proposal.is_withdrawn() { Err(ChangeError::Withdrawn(proposal.id())) } else { Ok(held) }
    }

    /// Withdraws `proposal`. Its approvals stay valid signatures until its deadline.
    ///
    /// # Errors
    /// If `key` is not the proposer's, or no member takes the withdrawal.
    pub async fn withdraw(&mut self, proposal: RaiseProposal, key: impl Into<SigningKey>) -> Result<Held> {
        let key = QueuedKey::new(key);
        if proposal.proposer() != key.public_key() {
            return Err(ChangeError::NotTheProposer(proposal.proposer()));
        }
        let proposal = signed(proposal, &key, |proposal, key| proposal.withdraw(key)).await?;
        self.hand_in(&proposal).await
    }

    async fn hand_in(&mut self, proposal: &RaiseProposal) -> Result<Held> {
        let (facts, id) = (self.standing.facts(), proposal.id());
        self.board.add(&proposal.to_wire(), &facts).map_err(ChangeError::BadProposal)?;
        let (mut holders, mut errors) = (0, Vec::new());
        for (endpoint, answer) in self.client.put_raise_proposal(proposal).await {
            match answer {
                Ok(held) => holders += usize::from(self.board.add(&held, &facts) == Ok(id)),
                Err(why) => errors.push(format!("{endpoint}: {why}")),
            }
        }
        if holders == 0 {
            // The members take no approval of a proposal that another operator has just carried out.
            self.standing = Standing::read(&self.client).await?;
            if self.reached(proposal)?.is_some() && !proposal.is_withdrawn() {
                return Ok(Held { proposal: proposal.clone(), only_by: None });
            }
            return Err(ChangeError::NotHeld(errors.join("; ")));
        }
        let only_by = (holders < self.client.trust().members().quorums().weak()).then_some(holders);
        Ok(Held { proposal: self.board.get(id).unwrap_or(proposal).clone(), only_by })
    }

    /// Carries out `proposal`, which has enough approvals. Fails in the same cases as [`Access::climb`].
    pub async fn carry_out(&self, proposal: &RaiseProposal) -> Result<Raised> {
        let steps = Vec::from_iter(proposal.approved_steps());
        self.client.access().climb(&steps, PATIENT_TRIES).await
    }
}

/// `proposal`, after `key` has added its signatures by `sign`.
async fn signed(
    mut proposal: RaiseProposal,
    key: &QueuedKey,
    sign: fn(&mut RaiseProposal, &Signing<'_>),
) -> Result<RaiseProposal> {
    let work = move |key: &Signing<'_>| {
        sign(&mut proposal, key);
        proposal
    };
    Ok(key.lend(work).await.map_err(ClientError::from)?)
}
