//! The members of the ledger, and the proposals to change them.

use super::Access;
use super::survey::{agreed, ask_one, caught_up, faults, is_lie, survey, unreadable, unreadable_from};
use crate::error::ClientError;
use crate::gateways::{Api, Gateway};
use futures_util::future::BoxFuture;
use quorate_api::v1;
use quorate_types::{MemberSet, Pending, Seq, StateKey, TransactionId, rules};
use std::collections::BTreeSet;

/// How many proposals the client proves with one request.
const AT_ONCE: usize = 32;

/// What backs an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Evidence {
    /// A proof against a certified block.
    Proof,
    /// f + 1 gateways gave the same answer.
    Agreement,
    /// Only the word of a gateway. Sign nothing that depends on it.
    Hearsay,
}

/// The members, and the proposals to change them.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Membership {
    /// The epoch of the next block.
    pub epoch: u64,
    /// The block after which the ledger had these members.
    pub height: Seq,
    /// The members that vote on the next block.
    pub set: MemberSet,
    /// The members of the next epoch, if a change is about to take effect.
    pub next: Option<MemberSet>,
    /// How many operators must approve a change.
    pub approvals: u16,
    /// The proposals that still need approvals, sorted by id.
    pub proposals: Vec<(TransactionId, Pending)>,
    /// What backs this answer.
    pub evidence: Evidence,
    /// Whether members have signed the list of proposals.
    is_complete: bool,
}

impl Membership {
    /// What is only the word of gateways: `*` for all, or the `completeness` of the proposals if too few members
    /// could sign their list.
    pub fn unproven(&self) -> &'static [&'static str] {
        match self.evidence {
            Evidence::Proof if self.is_complete => &[],
            Evidence::Proof => &["completeness"],
            _ => &["*"],
        }
    }

    /// The members to which a pending change will apply. The ledger makes no change while another one
    /// waits for the end of the epoch.
    pub fn newest(&self) -> &MemberSet {
        self.next.as_ref().unwrap_or(&self.set)
    }
}

impl Access<'_> {
    /// Returns the members and the proposed changes, verified by proofs.
    ///
    /// The members are public, but a private ledger gives proofs only to those who may read it.
    /// Without a proof, the client compares the gateways' reports: see [`Membership::evidence`]. A
    /// handle from [`Access::since`] always demands the proof.
    ///
    /// # Errors
    /// If no gateway answers, a demanded proof is missing, or the only proof is false.
    pub async fn membership(&self) -> Result<Membership, ClientError> {
        self.membership_boxed().await
    }

    fn membership_boxed(&self) -> BoxFuture<'_, Result<Membership, ClientError>> {
        Box::pin(async move {
            let height = match self.floor().await {
                Ok(height) => height,
                Err(lie) if is_lie(&lie) => {
                    let reported = self.reported_membership().await.ok();
                    return reported.filter(|found| found.evidence == Evidence::Agreement).ok_or(lie);
                }
                Err(_) => return self.reported_membership().await,
            };
            let mut found = self.proven_members(height).await?;
            let signed = Access { is_local: false, ..self.since(found.height.get()).without_retries() };
            if let Ok(rows) = signed.rows(&[&StateKey::PROPOSALS]).await {
                for (id, leaf) in rows.under(&StateKey::PROPOSALS) {
                    let id = TransactionId(id.try_into().map_err(|_| unreadable())?);
                    let pending = Pending::from_bytes(leaf).map_err(|_| unreadable())?;
                    found.proposals.extend((rows.time <= pending.until).then_some((id, pending)));
                }
                return Ok(Membership { is_complete: true, ..found });
            }
            // Operators need the members most in an outage. So gateways name the proposals, and proofs confirm them.
            let pool = &self.client.pool;
            let gateways = pool.gateways();
            let asked = gateways.iter().map(|gateway| {
                caught_up(gateway, height, move || async move {
                    Ok(Some(reported(gateway).await?).filter(|found| found.height.get() >= height))
                })
            });
            let reports = self.client.in_time(survey(self.client, asked.collect(), faults(pool) + 1)).await?;
            let mut ids = BTreeSet::new();
            for report in reports {
                ids.extend(
                    report.proposals.into_iter().take(rules::newest().max_proposals).map(|(id, _)| id),
                );
            }
            for some in Vec::from_iter(ids).chunks(AT_ONCE) {
                found.proposals.extend(self.proven_proposals(some, found.height.get()).await?);
            }
            Ok(found)
        })
    }

    /// Returns the proposal `id` to change the members, verified by a proof. `None` means that no
    /// such proposal is awaiting approvals.
    ///
    /// # Errors
    /// Fails in the same cases as [`Access::newest`].
    pub async fn member_proposal(&self, id: TransactionId) -> Result<Option<Pending>, ClientError> {
        Ok(self.proven_proposals(&[id], self.floor().await?).await?.pop().map(|(_, pending)| pending))
    }

    async fn proven_proposals(
        &self,
        ids: &[TransactionId],
        height: u64,
    ) -> Result<Vec<(TransactionId, Pending)>, ClientError> {
        let keys: Vec<_> = ids.iter().map(|id| StateKey::Proposal(*id)).collect();
        let (read, mut found) = (self.leaves(&keys, height).await?, Vec::new());
        for (at, id) in ids.iter().enumerate() {
            let pending = read.decoded(at, |leaf| Pending::from_bytes(leaf).ok())?;
            found.extend(pending.filter(|pending| read.time <= pending.until).map(|pending| (*id, pending)));
        }
        Ok(found)
    }

    /// Reads the members without their proposals.
    async fn proven_members(&self, mut height: u64) -> Result<Membership, ClientError> {
        let trust = self.client.trust();
        let mut epoch = trust.members().epoch();
        loop {
            let keys = [StateKey::MemberSet(epoch), StateKey::MemberSet(epoch.next()), StateKey::Approvals];
            let read = self.leaves(&keys, height).await?;
            if read.epoch != epoch {
                // The height only grows, so no gateway can send the client back and forth.
                (epoch, height) = (read.epoch, read.height);
                continue;
            }
            let set = |at| read.decoded(at, |leaf| MemberSet::from_bytes(leaf).ok());
            let (epoch, set, next) = match (set(0)?.ok_or_else(unreadable)?, set(1)?) {
                (_, Some(next)) if next.after.get() <= read.height => (epoch.next(), next, None),
                (set, next) => (epoch, set, next),
            };
            return Ok(Membership {
                epoch: epoch.get(),
                height: Seq::new(read.height),
                set,
                next,
                approvals: read.approvals(2, trust.genesis())?,
                proposals: Vec::new(),
                evidence: Evidence::Proof,
                is_complete: false,
            });
        }
    }

    async fn reported_membership(&self) -> Result<Membership, ClientError> {
        let pool = &self.client.pool;
        let gateways = pool.gateways();
        let asked = survey(self.client, gateways.iter().map(reported).collect(), pool.quorum());
        let apart = |found: Membership| (found.height.get(), Membership { height: Seq::ZERO, ..found });
        let reports: Vec<_> = self.client.in_time(asked).await?.into_iter().map(apart).collect();
        let ((height, found), evidence) = match agreed(reports.clone(), faults(pool) + 1) {
            Some(found) => (found, Evidence::Agreement),
            None => (agreed(reports, 1).expect("a survey has an answer"), Evidence::Hearsay),
        };
        Ok(Membership { height: Seq::new(height), evidence, ..found })
    }
}

/// Asks one gateway for the members.
async fn reported(gateway: &Gateway) -> Result<Membership, ClientError> {
    let request = |mut api: Api| async move { api.get_members(v1::GetMembersRequest {}).await };
    let found = ask_one(gateway, request).await?;
    let unreadable = || unreadable_from(&gateway.url);
    let set = |bytes: &[u8]| MemberSet::from_bytes(bytes).map_err(|_| unreadable());
    let proposal = |wire: &v1::Proposal| {
        let id = wire.id[..].try_into().map_err(|_| unreadable())?;
        Ok((TransactionId(id), Pending::from_bytes(&wire.pending).map_err(|_| unreadable())?))
    };
    Ok(Membership {
        epoch: found.epoch,
        height: Seq::new(found.height),
        set: set(&found.members)?,
        next: (!found.next_members.is_empty()).then(|| set(&found.next_members)).transpose()?,
        approvals: found.approvals.try_into().map_err(|_| unreadable())?,
        proposals: found.proposals.iter().map(proposal).collect::<Result<_, ClientError>>()?,
        evidence: Evidence::Hearsay,
        is_complete: false,
    })
}
