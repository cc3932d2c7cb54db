//! Proposals to raise the rules.
//!
//! The first version of the rules cannot store such a proposal in the ledger's state, and published
//! rules never change. So each node holds the proposals beside the ledger. Everything in a proposal
//! is signed by operators. Nodes and clients apply the same checks, those of [`RaiseBoard::add`].

use crate::v1;
use quorate_crypto::{Claim, Ed25519Verifier, Rule, Signer, Verifier, sha256};
use quorate_types::layout::Writer;
use quorate_types::{
    Approval, LedgerId, LedgerTime, PublicKey, RaiseTarget, Signature, TransactionId, raise, rules,
};
use std::collections::{BTreeMap, BTreeSet};

/// How many versions one approval can cover.
pub const MAX_STEPS: u32 = 64;
/// How many proposals of one operator's key a node holds. A withdrawn proposal counts until its
/// deadline: if the node forgot it, anybody could hand it in again.
pub const MAX_PROPOSALS_EACH: usize = 16;
/// How far the proposer's clock may be ahead of the reader's.
const CLOCK_TOLERANCE_MS: u64 = 60_000;

const PROPOSAL_TAG: &str = "quorate/rules-proposal/v1";
const WITHDRAWAL_TAG: &str = "quorate/rules-withdrawal/v1";

/// Consecutive raises of the same rules, with one deadline.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RaisePlan {
    /// The name of an application, or [`raise::LEDGER`].
    pub application: String,
    /// The version that the first step reaches.
    pub first: u32,
    /// The version that the last step reaches.
    pub last: u32,
    /// The deadline of all steps.
    pub until: LedgerTime,
}

impl RaisePlan {
    /// Returns `None` unless `first..=last` are 1 to [`MAX_STEPS`] versions above the first one.
    pub fn new(application: &str, first: u32, last: u32, until: LedgerTime) -> Option<Self> {
        let is_valid = first > rules::FIRST && last.checked_sub(first)? < MAX_STEPS;
        is_valid.then(|| Self { application: application.to_owned(), first, last, until })
    }

    /// The single raises, in order.
    pub fn steps(&self) -> impl Iterator<Item = RaiseTarget> {
        let step =
            |version| RaiseTarget { application: self.application.clone(), version, until: self.until };
        (self.first..=self.last).map(step)
    }

    /// The bytes that a proposer signs: tag ‖ ledger ‖ plan ‖ proposer.
    fn signed_bytes(&self, tag: &str, ledger: &LedgerId, proposer: &PublicKey) -> Vec<u8> {
        let mut writer = Writer::tagged(tag);
        writer.fixed(&ledger.0).short(self.application.as_bytes()).u32(self.first).u32(self.last);
        writer.u64(self.until.0).fixed(&proposer.0).finish()
    }
}

/// A plan that an operator has proposed, with its approvals.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaiseProposal {
    ledger: LedgerId,
    plan: RaisePlan,
    proposer: PublicKey,
    signature: Signature,
    /// One signature of each approver for each step.
    approvals: BTreeMap<PublicKey, Vec<Signature>>,
    withdrawal: Option<Signature>,
}

impl RaiseProposal {
    /// Proposes `plan` with `key`, and approves it.
    pub fn new(ledger: LedgerId, plan: RaisePlan, key: &impl Signer) -> Self {
        let proposer = key.public_key();
        let signature = key.sign(&plan.signed_bytes(PROPOSAL_TAG, &ledger, &proposer));
        let mut made =
            Self { ledger, plan, proposer, signature, approvals: BTreeMap::new(), withdrawal: None };
        made.approve(key);
        made
    }

    /// The hash of the ledger's id, the plan and the proposer. It has the type of the ids of other
    /// proposals, although no transaction has it.
    pub fn id(&self) -> TransactionId {
        TransactionId(sha256(&self.signed_bytes(PROPOSAL_TAG)).0)
    }

    /// What is proposed.
    pub fn plan(&self) -> &RaisePlan {
        &self.plan
    }

    /// The key of the operator who has proposed it.
    pub fn proposer(&self) -> PublicKey {
        self.proposer
    }

    /// The keys that have approved.
    pub fn approvers(&self) -> Vec<PublicKey> {
        self.approvals.keys().copied().collect()
    }

    /// Whether the proposer has withdrawn it.
    pub fn is_withdrawn(&self) -> bool {
        self.withdrawal.is_some()
    }

    /// Signs all steps with `key`.
    pub fn approve(&mut self, key: &impl Signer) {
        let signatures = self.plan.steps().map(|step| key.sign(&step.approved_bytes(&self.ledger))).collect();
        self.approvals.insert(key.public_key(), signatures);
    }

    /// Adds an approval that `key` has signed elsewhere, with one signature for each step.
    pub fn insert_approval(&mut self, key: PublicKey, signatures: Vec<Signature>) {
        self.approvals.insert(key, signatures);
    }

    /// Signs the withdrawal. It is valid only if `key` is the proposer's.
    pub fn withdraw(&mut self, key: &impl Signer) {
        self.withdrawal = Some(key.sign(&self.signed_bytes(WITHDRAWAL_TAG)));
        self.approvals.clear();
    }

    /// Each step with its approvals.
    pub fn approved_steps(&self) -> impl Iterator<Item = (RaiseTarget, Vec<Approval>)> {
        self.plan.steps().enumerate().map(|(at, step)| {
            let approval = |(key, signatures): (&PublicKey, &Vec<Signature>)| {
                Some(Approval { key: *key, signature: *signatures.get(at)? })
            };
            (step, self.approvals.iter().filter_map(approval).collect())
        })
    }

    /// The message for the API.
    pub fn to_wire(&self) -> v1::RaiseProposal {
        let approval = |(key, signatures): (&PublicKey, &Vec<Signature>)| v1::RaiseApproval {
            key: key.0.to_vec(),
            signatures: signatures.iter().map(|signature| signature.0.to_vec()).collect(),
        };
        v1::RaiseProposal {
            application: self.plan.application.clone(),
            first_version: self.plan.first,
            last_version: self.plan.last,
            until_ms: self.plan.until.0,
            proposer: self.proposer.0.to_vec(),
            signature: self.signature.0.to_vec(),
            approvals: self.approvals.iter().map(approval).collect(),
            withdrawal: self.withdrawal.map_or_else(Vec::new, |signature| signature.0.to_vec()),
        }
    }

    /// Checks the form of `wire`, but no signature.
    fn from_wire(ledger: LedgerId, wire: &v1::RaiseProposal) -> Option<Self> {
        let key = |bytes: &[u8]| bytes.try_into().ok().map(PublicKey);
        let signature = |bytes: &Vec<u8>| bytes[..].try_into().ok().map(Signature);
        if wire.application.len() > quorate_types::limits::MAX_APP_BYTES {
            return None;
        }
        let until = LedgerTime(wire.until_ms);
        let plan = RaisePlan::new(&wire.application, wire.first_version, wire.last_version, until)?;
        let approval = |wire: &v1::RaiseApproval| {
            let signatures: Vec<Signature> = wire.signatures.iter().map(signature).collect::<Option<_>>()?;
            (signatures.len() == (plan.first..=plan.last).count()).then_some((key(&wire.key)?, signatures))
        };
        Some(Self {
            ledger,
            proposer: key(&wire.proposer)?,
            signature: signature(&wire.signature)?,
            approvals: wire.approvals.iter().map(approval).collect::<Option<_>>()?,
            withdrawal: if wire.withdrawal.is_empty() { None } else { Some(signature(&wire.withdrawal)?) },
            plan,
        })
    }

    fn signed_bytes(&self, tag: &str) -> Vec<u8> {
        self.plan.signed_bytes(tag, &self.ledger, &self.proposer)
    }
}

/// The facts against which proposals are checked.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct RaiseFacts {
    /// The present time.
    pub now: LedgerTime,
    /// The keys of the present operators.
    pub operators: BTreeSet<PublicKey>,
    /// The version in force for [`raise::LEDGER`], and for each application with rules of its own.
    pub active: BTreeMap<String, u32>,
}

impl RaiseFacts {
    /// Puts the facts together.
    pub fn new(now: LedgerTime, operators: BTreeSet<PublicKey>, active: BTreeMap<String, u32>) -> Self {
        Self { now, operators, active }
    }

    fn check(&self, plan: &RaisePlan) -> Result<(), RaiseRefusal> {
        match self.active.get(&plan.application) {
            None => Err(RaiseRefusal::NoSuchRules),
            Some(_) if plan.until <= self.now => Err(RaiseRefusal::Expired),
            Some(_) => Ok(()),
        }
    }

    /// Whether the last version of `plan` is in force.
    fn is_done(&self, plan: &RaisePlan) -> bool {
        self.active.get(&plan.application).is_some_and(|active| *active >= plan.last)
    }
}

/// Why a proposal is not accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RaiseRefusal {
    /// A field has the wrong length, or the versions are no range.
    #[error("the proposal is malformed")]
    Malformed,
    /// The ledger has no such application.
    #[error("the ledger has no such application with rules of its own")]
    NoSuchRules,
    /// The last version is in force.
    #[error("the ledger has reached this version already")]
    Done,
    /// The deadline has passed.
    #[error("the deadline of the proposal has passed")]
    Expired,
    /// The deadline is too far away.
    #[error("the deadline of the proposal is more than a day away")]
    TooLong,
    /// The proposer is no operator.
    #[error("the proposer is not an operator")]
    NotAnOperator,
    /// The proposer has [`MAX_PROPOSALS_EACH`] proposals.
    #[error("this operator has made {MAX_PROPOSALS_EACH} proposals whose deadlines have not passed")]
    TooMany,
    /// A signature does not verify.
    #[error("a signature is false")]
    FalseSignature,
}

/// Verified proposals for one ledger. Nothing that is added can remove or displace anything, except
/// that a withdrawal ends its own proposal. So the order in which messages arrive does not matter,
/// and replaying one changes nothing.
#[derive(Clone, Debug)]
pub struct RaiseBoard {
    ledger: LedgerId,
    proposals: BTreeMap<TransactionId, RaiseProposal>,
    changes: u64,
}

impl RaiseBoard {
    /// An empty board.
    pub fn new(ledger: LedgerId) -> Self {
        Self { ledger, proposals: BTreeMap::new(), changes: 0 }
    }

    /// Reads what [`RaiseBoard::to_wire`] has returned, **without verifying it**.
    pub fn restored(ledger: LedgerId, wire: &v1::RaiseProposals) -> Self {
        let proposals = wire.proposals.iter().filter_map(|wire| RaiseProposal::from_wire(ledger, wire));
        Self { proposals: proposals.map(|proposal| (proposal.id(), proposal)).collect(), ..Self::new(ledger) }
    }

    /// All proposals, for storing them.
    pub fn to_wire(&self) -> v1::RaiseProposals {
        v1::RaiseProposals { proposals: self.proposals.values().map(RaiseProposal::to_wire).collect() }
    }

    /// A number that grows whenever the content changes.
    pub fn changes(&self) -> u64 {
        self.changes
    }

    /// Adds what is new in `wire`, and returns the proposal's id. Ignores approvals by keys that are
    /// not operators'. Verifies only new signatures, and stops at the first false one, so a sender
    /// without an operator's key cannot cause much work.
    ///
    /// # Errors
    /// If the proposal is not acceptable, or a signature is false. What was verified before a false
    /// signature stays.
    pub fn add(
        &mut self,
        wire: &v1::RaiseProposal,
        facts: &RaiseFacts,
    ) -> Result<TransactionId, RaiseRefusal> {
        let given = RaiseProposal::from_wire(self.ledger, wire).ok_or(RaiseRefusal::Malformed)?;
        if facts.is_done(&given.plan) { Err(RaiseRefusal::Done) } else { self.merge(given, facts) }
    }

    /// Like [`RaiseBoard::add`], but also takes a proposal that is done.
    fn merge(&mut self, mut given: RaiseProposal, facts: &RaiseFacts) -> Result<TransactionId, RaiseRefusal> {
        facts.check(&given.plan)?;
        if given.plan.until > facts.now.plus_millis(raise::LONGEST_MS + CLOCK_TOLERANCE_MS) {
            return Err(RaiseRefusal::TooLong);
        }
        if !facts.operators.contains(&given.proposer) {
            return Err(RaiseRefusal::NotAnOperator);
        }
        let (id, proposer) = (given.id(), given.proposer);
        let (approvals, withdrawal) = (std::mem::take(&mut given.approvals), given.withdrawal.take());
        if !self.proposals.contains_key(&id) {
            if self.proposals.values().filter(|held| held.proposer == proposer).count() >= MAX_PROPOSALS_EACH
            {
                return Err(RaiseRefusal::TooMany);
            }
            verify(proposer, given.signed_bytes(PROPOSAL_TAG), given.signature)?;
            self.changes += 1;
        }
        let held = self.proposals.entry(id).or_insert(given);
        if held.is_withdrawn() {
            return Ok(id);
        }
        if let Some(signature) = withdrawal {
            verify(proposer, held.signed_bytes(WITHDRAWAL_TAG), signature)?;
            (held.withdrawal, held.approvals) = (withdrawal, BTreeMap::new());
            self.changes += 1;
            return Ok(id);
        }
        for (key, signatures) in approvals {
            if facts.operators.contains(&key) && !held.approvals.contains_key(&key) {
                for (step, signature) in held.plan.steps().zip(&signatures) {
                    verify(key, step.approved_bytes(&self.ledger), *signature)?;
                }
                held.approvals.insert(key, signatures);
                self.changes += 1;
            }
        }
        Ok(id)
    }

    /// Adds a gateway's answer. An honest node sends no false signature, so the first one ends the
    /// answer.
    pub fn unite(&mut self, answer: &[v1::RaiseProposal], facts: &RaiseFacts) {
        let ledger = self.ledger;
        let mut given = answer.iter().filter_map(|wire| RaiseProposal::from_wire(ledger, wire));
        let _ = given.any(|given| self.merge(given, facts) == Err(RaiseRefusal::FalseSignature));
    }

    /// Drops the proposals that have expired. One that is done stays until then, so that an operator who
    /// asks for it learns what became of it.
    pub fn prune(&mut self, facts: &RaiseFacts) {
        let before = self.proposals.len();
        self.proposals.retain(|_, held| facts.check(&held.plan).is_ok());
        self.changes += u64::from(self.proposals.len() < before);
    }

    /// The proposal `id`.
    pub fn get(&self, id: TransactionId) -> Option<&RaiseProposal> {
        self.proposals.get(&id)
    }

    /// All proposals, withdrawn ones included, sorted by id.
    pub fn proposals(&self) -> impl Iterator<Item = &RaiseProposal> {
        self.proposals.values()
    }
}

fn verify(key: PublicKey, message: Vec<u8>, signature: Signature) -> Result<(), RaiseRefusal> {
    let holds = Ed25519Verifier.verify(&[Claim::new(key, message, signature, Rule::Strict)]) == [true];
    holds.then_some(()).ok_or(RaiseRefusal::FalseSignature)
}

#[cfg(test)]
mod tests;
